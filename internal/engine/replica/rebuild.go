package replica

import (
	"errors"
	"fmt"

	"dunlin/internal/base/invariant"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/store"
)

// rebuild opens the store again, as after a restart, if a sync of its files has failed because the disk is full: the
// data that it should have written is lost, even if it is still readable, but the log has it. Consumers and waiting
// clients notice nothing.
func (r *Replica) rebuild(why error) error {
	if r.dropCopy(); r.copying != nil { // files next to the store's would be removed; and they will replace it
		return why
	}
	if r.recalled { // some of the commands are in a file that only a start reads
		return why
	}
	wantMsgs, wantBytes := r.Store.Held()
	if err := r.Store.Close(); err != nil {
		return err
	}
	st, saved, err := store.Open(r.storeOptions())
	if err != nil {
		return err
	}
	// The same commands lead to the same state. The consumers keep their own; a copy of them replays what they did to
	// the messages.
	fresh := &Replica{o: r.o, Store: st}
	fresh.Consumers = Consumers{replica: fresh, ByName: map[string]*Consumer{}}
	fresh.Machine = stream.New(st, &fresh.Consumers)
	if err = fresh.restore(saved); err == nil {
		err = r.Log.Replay(saved.Applied, r.applied.Index, func(body []byte) error {
			_, err := fresh.Machine.Apply(body)
			return err
		})
	}
	if err != nil {
		return errors.Join(err, st.Close())
	}
	msgs, bytes := st.Held()
	invariant.Check(msgs == wantMsgs && bytes == wantBytes, "stream %q had %d messages, and has %d after the same commands", r.o.Name, wantMsgs, msgs)
	r.Store, r.Machine = st, stream.New(st, &r.Consumers)
	if err := r.Machine.Load(fresh.Machine.Save(nil, true)); err != nil {
		return err
	}
	r.o.Log.Warn(fmt.Sprintf("Stream %q has replayed the journal since its last checkpoint: %v", r.o.Name, why))
	r.unsaved, r.postponed = max(r.unsaved, 1), why
	r.host.Postponed(why, true)
	r.DelayErasing(why)
	return nil
}
