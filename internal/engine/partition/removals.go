package partition

import (
	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
)

// removeMsgs is roughly the limit of messages that one command removes. That takes a few milliseconds.
const removeMsgs = 1 << 14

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

// configure proposes the settings of the assignment that wanted returns. If lower limits would remove many messages,
// they are lowered in steps, and publishers are served in between.
func (l *leader) configure(kind journal.Kind, wanted func() *meta.Assignment, then func(stream.Result)) error {
	a := wanted()
	now, config := l.p.now(), *a.Config
	more := l.replica.Machine.SettingsStep(&config, now, l.p.env.RemoveMsgs)
	command, err := stream.RevisedSettings(now, &config, a.SettingsRevision())
	if err != nil {
		return err
	}
	return l.proposeAs(kind, command, func(r stream.Result) {
		if more && r.Err == nil {
			err := l.configure(kind, wanted, then)
			if err == nil {
				return
			}
			r.Err = l.p.env.storeError(err)
		}
		then(r)
	})
}
