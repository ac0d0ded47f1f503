package replica

import (
	"errors"
	"fmt"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/store"
	"dunlin/internal/proto/jsapi"
)

// Restoration fills a new replica with a stream from elsewhere. The replica must not be used in the meantime. Its only
// checkpoint is written last: before that, [Open] would find nothing. It belongs to one goroutine.
type Restoration struct {
	*Replica
	now   int64
	over  bool
	leaps int // see leapsMax
}

// restoredAt is the command index in the checkpoint. The log continues after it.
const restoredAt = 1

// leapsMax limits how often the sequences of an archive may pass a multiple of 2^32. A segment spans no more, so one small
// message after each leap would cost a file.
const leapsMax = 1024

var errSequence = fmt.Errorf("a sequence is out of range; expected at most %d", uint64(stream.LastSeqMax))

// Restore begins restoring a stream in an empty folder.
func Restore(o Options, now int64) (*Restoration, error) {
	r := &Replica{o: o, applied: journal.Position{Index: restoredAt}}
	options := r.storeOptions()
	st, err := store.Beside(options)
	if err != nil {
		return nil, err
	}
	r.Store = st
	r.Consumers = Consumers{replica: r, ByName: map[string]*Consumer{}, restoring: true}
	r.Machine = stream.New(st, &r.Consumers)
	begin := *o.Config
	begin.FirstSeq = 0 // the first message determines it
	s := &Restoration{Replica: r, now: now}
	if err := s.configure(&begin); err != nil {
		return nil, errors.Join(err, s.Discard())
	}
	return s, nil
}

func (s *Restoration) configure(config *jsapi.StreamConfig) error {
	command, err := stream.Settings(s.now, config)
	if err != nil {
		return err
	}
	out, err := s.Machine.Apply(command)
	if err != nil {
		return err
	}
	if refused := out.Results[0].Err; refused != nil {
		return refused
	}
	return nil
}

// Add stores the next message.
func (s *Restoration) Add(m *stream.Message) error {
	if m.Seq>>32 != s.Store.Last()>>32 {
		s.leaps++
	}
	switch {
	case m.Seq > stream.LastSeqMax:
		return errSequence
	case s.leaps > leapsMax:
		return fmt.Errorf("the sequences have more than %d gaps of billions of messages", leapsMax)
	}
	if err := s.Machine.Adopt(m); err != nil {
		return err
	}
	return s.Store.Written()
}

// Remove removes messages that were added; both ends of the range are included.
func (s *Restoration) Remove(first, last uint64) error {
	for m, ok := s.Store.Next(nil, first); ok && m.Seq <= last; m, ok = s.Store.Next(nil, m.Seq+1) {
		if _, err := s.Store.Remove(m.Seq); err != nil {
			return err
		}
	}
	return s.Store.Err()
}

// AddConsumer creates a consumer that continues from positions.
func (s *Restoration) AddConsumer(name string, saved *SavedConsumer, at *consumer.Positions) error {
	until := int64(0)
	if p := saved.Config.PauseUntil; p != nil {
		until = jsapi.Nanos(*p)
	}
	state := consumer.At(at, until)
	command := AppendWhole(AppendSet(nil, name, saved), name, &state)
	return s.Consumers.Apply(s.now, command)
}

// Finish completes the restored stream with the state that it had. From then on, its limits apply.
func (s *Restoration) Finish(first, last uint64, lastTime int64) error {
	if last > stream.LastSeqMax {
		return errSequence
	}
	if err := s.Remove(0, max(first, 1)-1); err != nil {
		return err
	}
	s.Store.Skip(lastTime, last)
	if err := s.configure(s.o.Config); err != nil {
		return err
	}
	if !s.Durable() {
		s.over = true
		return nil
	}
	saved, err := s.checkpoint()
	if err != nil {
		return err
	}
	if err := s.Store.Finish(saved, saved.Write()); err != nil {
		return fmt.Errorf("its checkpoint: %w", err)
	}
	s.over = true
	return s.Store.Close()
}

// saved is the content that a checkpoint would have apart from the messages, for a stream in memory.
func (s *Restoration) saved() *store.Saved {
	saved := new(store.Saved)
	for _, p := range s.parts() {
		saved.Parts = append(saved.Parts, [][]byte{p.Save(nil, true)})
	}
	return saved
}

// Discard removes everything, unless Finish has succeeded.
func (s *Restoration) Discard() error {
	if s.over {
		return nil
	}
	s.over = true
	err := s.Store.Discard()
	if s.Durable() {
		err = errors.Join(err, RemoveAll(s.o.FS, s.o.Dir))
	}
	return err
}
