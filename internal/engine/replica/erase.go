package replica

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"dunlin/internal/base/packed"
	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
)

// erasing is a removed message whose bytes still exist somewhere. Each checkpoint lists all of them, so that the
// erasure continues after a crash.
type erasing struct {
	index  uint64 // of the command that removed it
	body   []byte // nil after a restart: then only the mark identifies it
	mark   stream.Mark
	rounds int  // how many checkpoints were written for it
	inLog  bool // it has left the stream's files, and the log is being changed
	done   func(*jsapi.Error)
	// unknown stands for the messages that were erased while the replica was away. Any in its log may be one of them.
	unknown bool
}

// is reports whether this may be a message with that body.
func (e *erasing) is(body []byte) bool {
	if e.unknown {
		return true
	}
	if e.body != nil {
		return bytes.Equal(e.body, body)
	}
	return uint64(len(body)) == e.mark.Size && stream.MarkOf(body) == e.mark
}

// unerased implements store.Part.
type unerased Replica

func (u *unerased) Save(dst []byte, _ bool) []byte {
	for _, e := range u.erasing {
		dst = e.mark.AppendTo(binary.AppendUvarint(dst, e.index))
	}
	return dst
}

func (u *unerased) load(saved []byte) error {
	r := packed.NewReader(saved)
	u.erasing = nil
	for r.Len() > 0 {
		u.erasing = append(u.erasing, erasing{index: r.Uint(), mark: stream.ReadMark(&r)})
	}
	return r.Err()
}

// EraseOn continues the erasures that a crash has interrupted.
func (r *Replica) EraseOn() {
	if len(r.erasing) > 0 {
		r.unsaved = max(r.unsaved, 1)
		r.Checkpoint()
	}
}

// Erasing reports whether an erasure is in progress, or was interrupted by a crash.
func (r *Replica) Erasing() bool { return len(r.erasing) > 0 }

// erasingRounds is how many checkpoints a message may need: one to leave it out of a compressed segment, from which
// another one was being created, and one to remove both.
const erasingRounds = 10

// beingErased reports whether a message is being overwritten in the log, which will be followed by another checkpoint.
func (r *Replica) beingErased() bool {
	return slices.ContainsFunc(r.erasing, func(e erasing) bool { return e.inLog })
}

var errErasing = errors.New("the message is removed, and will be overwritten on the disk later")

// EraseLast overwrites the message that the last command has removed. It calls done once the message is gone from the
// disk. It returns false if the command removed none.
func (r *Replica) EraseLast(body []byte, done func(*jsapi.Error)) bool {
	last := len(r.erasing) - 1
	if last < 0 || r.erasing[last].index != r.applied.Index {
		return false
	}
	r.erasing[last].body, r.erasing[last].done = body, done
	r.Checkpoint()
	return true
}

// noteErased records that a command has removed a message that has to be erased.
func (r *Replica) noteErased(index uint64, command []byte, out *stream.Outcome) {
	if mark, ok := stream.Erases(command); ok && r.Durable() && out.Results[0].Err == nil {
		r.erasing = append(r.erasing, erasing{index: index, mark: mark})
		r.erasures++
		r.wiped.add(index, out.Results[0].Seq)
	}
}

// scrub continues erasing after a checkpoint: first the message's segment has to change, then the journal, which a
// restart would need until then.
func (r *Replica) scrub(upTo uint64) {
	var ready []erasing
	inFiles, again := r.Store.Erasing(), false
	for i := range r.erasing {
		e := &r.erasing[i]
		switch {
		case e.inLog:
			continue
		case e.index <= upTo && !inFiles:
			e.inLog = true
			ready = append(ready, *e)
			continue
		}
		if e.rounds++; e.rounds == erasingRounds {
			e.answer(errErasing)
		}
		again = again || e.rounds < erasingRounds
		r.unsaved = max(r.unsaved, 1)
	}
	if again {
		r.Checkpoint()
	}
	if len(ready) == 0 {
		return
	}
	log, host := r.Log, r.host // the replica may be reopened in the meantime
	r.o.Tasks.Go("erase", func(context.Context) {
		err := log.Erase(upTo, func(command []byte) bool {
			return stream.Holds(command, func(body []byte) bool {
				return slices.ContainsFunc(ready, func(e erasing) bool { return e.is(body) })
			})
		})
		host.Do(func() { r.erased(ready, err) })
	})
}

// erased ends erasures once the log no longer contains the messages, or returns the reason why it still may.
func (r *Replica) erased(ready []erasing, err error) {
	left := r.erasing[:0]
	for _, e := range r.erasing {
		if slices.ContainsFunc(ready, func(done erasing) bool { return done.index == e.index }) {
			e.answer(err)
			if err == nil {
				continue
			}
			e.inLog = false
		}
		left = append(left, e)
	}
	clear(r.erasing[len(left):])
	r.erasing = left
	r.unsaved = max(r.unsaved, 1) // the last checkpoint still lists them
}

// answer answers the waiting client, once.
func (e *erasing) answer(err error) {
	switch done := e.done; {
	case done == nil:
	case err != nil:
		done(jsapi.ErrStreamMsgDeleteFailed.With(err))
	default:
		done(nil)
	}
	e.done = nil
}

// DelayErasing answers the clients that are waiting for an erasure with an error. The erasure will be completed by a
// later checkpoint.
func (r *Replica) DelayErasing(err error) {
	for i := range r.erasing {
		r.erasing[i].answer(fmt.Errorf("%w: %w", errErasing, err))
	}
}

// erasedMax is how many sequences of erased messages a replica remembers.
const erasedMax = 256

// wiped are the most recent messages that had to be overwritten, by the commands that removed them. A replica that was
// away still has them in its files.
type wiped struct {
	from uint64 // it lists those of all commands after this one
	list []struct{ index, seq uint64 }
}

func (e *wiped) add(index, seq uint64) {
	if len(e.list) == erasedMax {
		e.from = e.list[0].index
		e.list = slices.Delete(e.list, 0, 1)
	}
	e.list = append(e.list, struct{ index, seq uint64 }{index, seq})
}

// knows reports whether all messages that were removed after a command are listed.
func (e *wiped) knows(index uint64) bool { return index >= e.from }

// since returns the sequences of the messages that were removed after a command.
func (e *wiped) since(index uint64) (list []byte) {
	for _, m := range e.list {
		if m.index > index {
			list = binary.AppendUvarint(list, m.seq)
		}
	}
	return list
}

func (e *wiped) append(dst []byte) []byte {
	dst = binary.AppendUvarint(binary.AppendUvarint(dst, e.from), uint64(len(e.list)))
	for _, m := range e.list {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, m.index), m.seq)
	}
	return dst
}

func (e *wiped) read(r *packed.Reader) {
	e.from = r.Uint()
	for range r.Count(2) {
		e.list = append(e.list, struct{ index, seq uint64 }{r.Uint(), r.Uint()})
	}
}
