package partition

import (
	"bytes"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
)

// removeMsgs is roughly the limit of messages that one command removes. That takes a few milliseconds.
const removeMsgs = 1 << 14

// removeMsg removes one message. With erase, it calls done once the message has been overwritten on the disk.
func (l *leader) removeMsg(seq uint64, erase bool, done func(*jsapi.Error)) {
	r, now := l.replica, l.p.now()
	command, body := stream.Remove(now, seq), []byte(nil)
	if erase && r.Durable() {
		if m, ok, err := r.Store.Load(seq); ok && err == nil {
			command, body = stream.Erase(now, seq, m.Body), bytes.Clone(m.Body)
		}
	}
	err := l.propose(command, func(result stream.Result) {
		if result.Err != nil || !r.EraseLast(body, done) {
			done(result.Err)
		}
	})
	if err != nil {
		done(l.p.env.storeError(err))
	}
}

// purgeRun is a purge that a client is waiting for. If it removes many messages, it takes several commands, and
// publishers are served in between. If the server crashes or the leader changes, it ends early, and the client gets an
// error or no answer.
type purgeRun struct {
	jsapi.PurgeRequest
	from   uint64 // everything before this sequence is done
	purged uint64
	then   func(stream.Result)
}

// purge proposes the next command. If it returns an error, there will be none.
func (l *leader) purge(run *purgeRun) error {
	before, more := l.purgeStep(run)
	if !more {
		return l.propose(stream.Purge(l.p.now(), run.Filter, run.Seq, run.Keep), func(r stream.Result) {
			r.Purged += run.purged
			run.then(r)
		})
	}
	return l.propose(stream.Purge(l.p.now(), run.Filter, before, 0), func(r stream.Result) {
		run.from, run.purged = before, run.purged+r.Purged
		if r.Err == nil {
			err := l.purge(run)
			if err == nil {
				return
			}
			r.Err = l.p.env.storeError(err)
		}
		run.then(r)
	})
}

// purgeStep is the sequence before which the next command should stop. more is false if one command can do the rest.
func (l *leader) purgeStep(run *purgeRun) (before uint64, more bool) {
	st, filters, step := l.replica.Store, []string{run.Filter}, l.replica.Machine.PurgeStep(l.p.env.RemoveMsgs)
	if all := run.Filter == "" || run.Filter == ">"; all && run.Keep == 0 && (run.Seq == 0 || run.Seq > st.Last()) {
		return 0, false // it removes whole files
	}
	if left := st.Pending(filters, 0); left <= step || left-step <= run.Keep {
		return 0, false
	}
	if run.Seq == 0 && run.Keep == 0 {
		run.Seq = st.Last() + 1 // messages that are published from now on stay
	}
	for before = run.from; step > 0; step-- {
		m, ok := st.Next(filters, before)
		if !ok || run.Seq > 0 && m.Seq >= run.Seq {
			return 0, false
		}
		before = m.Seq + 1
	}
	return before, true
}
