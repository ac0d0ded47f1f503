package replica

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"dunlin/internal/base/packed"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/stream"
	"dunlin/internal/core/sublist"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// Consumer is the replicated part of a consumer: what every server with a replica of the stream knows about it.
type Consumer struct {
	Name  string
	Saved SavedConsumer
	State consumer.State
	Led   Led // the other part, on the stream's leader; otherwise nil

	changed bool // since the last checkpoint
	filters []*sublist.Sub
}

// Led is the part of a consumer that delivers. The replica calls it when the log has changed the consumer.
type Led interface {
	// Configured: the consumer has a new configuration.
	Configured(now int64)
	// Paused: it stops delivering until a time, or resumes.
	Paused(until int64)
	// Reset: its positions have changed.
	Reset(now int64)
	// Removed: it was deleted.
	Removed()
}

// SavedConsumer is what the log contains about a consumer in addition to its state.
type SavedConsumer struct {
	Created time.Time             `json:"created"`
	Unnamed bool                  `json:"unnamed,omitempty"` // the server has chosen the name: responses omit it in the configuration
	Config  *jsapi.ConsumerConfig `json:"config"`
}

// Consumers are the consumers of one stream.
type Consumers struct {
	ByName map[string]*Consumer
	// Made is called for a new consumer on the stream's leader.
	Made func(now int64, c *Consumer)
	// Aged is called before a message is removed because of its age; it may be nil.
	Aged func(seq uint64)
	// Counts has the consumers that users can see.
	Counts jsapi.ConsumerCounts

	replica  *Replica
	gone     []string    // since the last checkpoint
	all      []*Consumer // those without filters
	filtered *filtered   // nil until there is one
	visible  int         // how many are not Direct
	// restoring: a checkpoint is being read. Its messages are the final ones, so none of them may be removed because of
	// a consumer that was deleted in the meantime.
	restoring bool
}

// filtered are the consumers with filters.
type filtered struct {
	sublist.Table
	matches sublist.Cache
}

// The parts of a command for consumers: a kind, the consumer's name, and the contents for that kind, preceded by their
// length. Numbers are never reused.
const (
	partSet    = 1 // SavedConsumer as JSON
	partDelete = 2
	partState  = 3 // a command of core/consumer
	partWhole  = 4 // its state, in a checkpoint, after a partSet
)

func appendPart(command []byte, kind byte, name string, body []byte) []byte {
	return packed.AppendBytes(packed.AppendBytes(append(command, kind), name), body)
}

// ConsumerCommand begins a command for consumers.
func ConsumerCommand(now int64) []byte { return stream.Begin(nil, stream.KindConsumer, now) }

// AppendSet adds the creation of a consumer, or its new configuration.
func AppendSet(command []byte, name string, saved *SavedConsumer) []byte {
	text, err := json.Marshal(saved)
	if err != nil {
		panic(err) // cannot happen: all its types can be encoded
	}
	return appendPart(command, partSet, name, text)
}

// AppendDelete adds the deletion of a consumer.
func AppendDelete(command []byte, name string) []byte {
	return appendPart(command, partDelete, name, nil)
}

// AppendRelease adds the removal of the messages that match filters and that no consumer of an interest stream needs.
// It creates a hidden consumer and deletes it again, because replicas of every version then remove the same messages.
func AppendRelease(command []byte, filters []string) []byte {
	const name = ".release" // no user can choose it
	config := &jsapi.ConsumerConfig{Name: name, Direct: true, DeliverPolicy: jsapi.DeliverNew, FilterSubjects: filters, Replicas: 1}
	return AppendDelete(AppendSet(command, name, &SavedConsumer{Config: config}), name)
}

// AppendState adds a command of core/consumer.
func AppendState(command []byte, name string, body []byte) []byte {
	return appendPart(command, partState, name, body)
}

var errPart = errors.New("a command for consumers is of a kind that this version does not know; start a newer version of dunlin")

// Apply implements stream.Consumers.
func (cs *Consumers) Apply(now int64, command []byte) error {
	r := packed.NewReader(command)
	for r.Len() > 0 {
		kind, name, body := r.Byte(), string(r.Bytes()), r.Bytes()
		if r.Err() != nil {
			return r.Err()
		}
		if err := cs.apply(now, kind, name, body); err != nil {
			return err
		}
	}
	return nil
}

func (cs *Consumers) apply(now int64, kind byte, name string, body []byte) error {
	c := cs.ByName[name]
	switch kind {
	case partSet:
		return cs.set(now, name, body)
	case partDelete:
		if c != nil {
			return cs.remove(c)
		}
	case partState, partWhole:
		if c == nil {
			return nil // it was deleted in the meantime
		}
		c.changed = true
		if kind == partWhole {
			return c.adopt(now, body)
		}
		return cs.change(c, now, body)
	default:
		return errPart
	}
	return nil
}

// AppendWhole adds the complete state of a consumer.
func AppendWhole(command []byte, name string, state *consumer.State) []byte {
	return appendPart(command, partWhole, name, state.AppendTo(nil))
}

// adopt replaces the whole state of a consumer.
func (c *Consumer) adopt(now int64, body []byte) error {
	state, err := consumer.ReadState(body)
	if err != nil {
		return err
	}
	if c.State = state; c.Led != nil {
		c.Led.Reset(now)
	}
	return nil
}

// change applies a command to the state of a consumer.
func (cs *Consumers) change(c *Consumer, now int64, body []byte) error {
	paused := c.State.PausedUntil
	done, err := c.State.Apply(now, body)
	if err != nil {
		return err
	}
	c.State.Join(c.Saved.Config, cs.replica.Store)
	if until := c.State.PausedUntil; until != paused {
		c.Saved.Config = c.Saved.Config.PausedUntil(jsapi.TimeOf(until))
		if c.Led != nil {
			c.Led.Paused(until)
		}
	}
	if done.Reset && c.Led != nil {
		c.Led.Reset(now)
	}
	if len(done.Acked) > 0 && cs.replica.Machine.Config().Retention != jsapi.RetainLimits {
		return cs.release(done.Acked)
	}
	return nil
}

// set creates a consumer, or changes its configuration.
func (cs *Consumers) set(now int64, name string, body []byte) error {
	var saved SavedConsumer
	if err := json.Unmarshal(body, &saved); err != nil {
		return err
	}
	c := cs.ByName[name]
	if c == nil {
		c = &Consumer{Name: name, Saved: saved, State: consumer.Start(saved.Config, cs.replica.Store)}
		cs.ByName[name] = c
		cs.index(c)
		if cs.Made != nil {
			cs.Made(now, c)
		}
	} else {
		cs.unindex(c)
		c.Saved = saved
		cs.index(c)
		if c.Led != nil {
			c.Led.Configured(now)
		}
	}
	c.changed = true
	return nil
}

// Count is how many consumers users can see.
func (cs *Consumers) Count() int { return cs.visible }

func (cs *Consumers) remove(c *Consumer) error {
	delete(cs.ByName, c.Name)
	cs.unindex(c)
	if cs.replica.Durable() { // otherwise there are no checkpoints
		cs.gone = append(cs.gone, c.Name)
	}
	if c.Led != nil {
		c.Led.Removed()
	}
	if cs.restoring {
		return nil
	}
	switch retention := cs.replica.Machine.Config().Retention; {
	case retention == jsapi.RetainInterest, retention == jsapi.RetainWork && c.Saved.Config.Copies():
		return cs.releaseAll(c.Saved.Config.Filters())
	}
	return nil
}

// Save implements store.Part.
func (cs *Consumers) Save(dst []byte, whole bool) []byte {
	if !whole {
		for _, name := range cs.gone {
			dst = AppendDelete(dst, name)
		}
	}
	cs.gone = nil
	for name, c := range cs.ByName {
		if !whole && !c.changed {
			continue
		}
		c.changed = false
		dst = AppendWhole(AppendSet(dst, name, &c.Saved), name, &c.State)
	}
	return dst
}

// Wants implements stream.Consumers.
func (cs *Consumers) Wants(subject []byte) bool {
	return len(cs.all) > 0 || len(cs.taking(subject)) > 0
}

// Expiring implements stream.Consumers.
func (cs *Consumers) Expiring(seq uint64) {
	if cs.Aged != nil {
		cs.Aged(seq)
	}
}

// taking returns the consumers whose filters match a subject. Consumers without filters are in all.
func (cs *Consumers) taking(subject []byte) []*sublist.Sub {
	if cs.filtered == nil || cs.filtered.Count() == 0 {
		return nil
	}
	return cs.filtered.matches.Lookup(&cs.filtered.Table, subject).Plain
}

// Added calls visit for the consumers that may want a message after last, possibly more than once.
func (cs *Consumers) Added(last uint64, visit func(*Consumer)) {
	st := cs.replica.Store
	if st.Last() == last {
		return
	}
	for _, c := range cs.all {
		visit(c)
	}
	if cs.filtered == nil || cs.filtered.Count() == 0 {
		return
	}
	for seq := last + 1; ; seq++ {
		m, ok := st.Next(nil, seq)
		if !ok {
			return
		}
		seq = m.Seq
		for _, sub := range cs.taking([]byte(m.Subject)) {
			visit(sub.Sink.(*Consumer))
		}
	}
}

// index adds a consumer to the index by which messages find it.
func (cs *Consumers) index(c *Consumer) {
	if !c.Saved.Config.Direct {
		cs.visible++
		cs.Counts.Add(c.Saved.Config, 1)
	}
	filters := c.Saved.Config.Filters()
	if len(filters) == 0 {
		cs.all = append(cs.all, c)
	}
	for _, f := range filters {
		sub := sublist.NewSub(c, []byte(f), nil, nil)
		c.filters = append(c.filters, sub)
		if cs.filtered == nil {
			cs.filtered = &filtered{}
		}
		cs.filtered.Insert(sub)
	}
}

func (cs *Consumers) unindex(c *Consumer) {
	if !c.Saved.Config.Direct {
		cs.visible--
		cs.Counts.Add(c.Saved.Config, -1)
	}
	if i := slices.Index(cs.all, c); i >= 0 {
		cs.all = slices.Delete(cs.all, i, i+1)
	}
	for _, sub := range c.filters {
		cs.filtered.Remove(sub)
	}
	c.filters = nil
}

// Deliver implements sublist.Sink for the table of filters. It is never called.
func (c *Consumer) Deliver([]wire.Msg, *sublist.Sub, *sublist.Batch) int { return 0 }

// release removes messages that were acknowledged, and that no other consumer needs.
func (cs *Consumers) release(acked []consumer.Range) error {
	st := cs.replica.Store
	for _, r := range acked {
		for seq := r.First; seq <= r.Last; seq++ {
			m, ok := st.Next(nil, seq)
			if !ok || m.Seq > r.Last {
				break
			}
			if seq = m.Seq; cs.needed(&m) {
				continue
			}
			if _, err := st.Remove(seq); err != nil {
				return err
			}
		}
	}
	return nil
}

func (cs *Consumers) needed(m *stream.Meta) bool {
	for _, c := range cs.all {
		if c.State.Needs(m.Seq) {
			return true
		}
	}
	return slices.ContainsFunc(cs.taking([]byte(m.Subject)), func(sub *sublist.Sub) bool { return sub.Sink.(*Consumer).State.Needs(m.Seq) })
}

// Release implements stream.Consumers.
func (cs *Consumers) Release() error { return cs.releaseAll(nil) }

// releaseAll removes the messages that match filters and that no consumer needs, for example after the consumer that
// kept them was deleted. Jobs in a work queue stay until it has its first worker.
func (cs *Consumers) releaseAll(filters []string) error {
	st, queue := cs.replica.Store, cs.replica.Machine.Config().Retention == jsapi.RetainWork
	for seq := uint64(0); ; seq++ {
		m, ok := st.Next(filters, seq)
		if !ok {
			return st.Err()
		}
		if seq = m.Seq; cs.needed(&m) || queue && !cs.Wants([]byte(m.Subject)) {
			continue
		}
		if _, err := st.Remove(seq); err != nil {
			return err
		}
	}
}
