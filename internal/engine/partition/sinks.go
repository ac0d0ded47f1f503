package partition

import (
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/broker"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

// AckSink receives acknowledgements.
type AckSink Tenant

func (a *AckSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		to, ok := jsapi.ParseAckAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*Tenant)(a).Partition(to.Stream); p != nil && p.inbox.addInput(ackInput, to.Delivery, to.Consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// FlowSink receives answers to flow control.
type FlowSink Tenant

func (f *FlowSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		stream, consumer, ok := jsapi.ParseFlowAddress(run[i].Subject)
		if !ok {
			continue
		}
		if p := (*Tenant)(f).Partition(stream); p != nil && p.inbox.addInput(flowInput, jsapi.Delivery{}, consumer, &run[i], b) {
			taken++
		}
	}
	return taken
}

// pullSink receives requests for messages.
type pullSink Tenant

func (s *pullSink) Deliver(run []wire.Msg, _ *sublist.Sub, b *sublist.Batch) (taken int) {
	for i := range run {
		to, ok := jsapi.ParseAddress(string(run[i].Subject))
		if ok && (*Tenant)(s).Pull(&to, &run[i], b) {
			taken++
		} else if _, client := b.Origin.(broker.Sender); (b.Link != nil || !client) && len(run[i].Reply) > 0 {
			// The client's own connection cannot report this. An ordered consumer ends with its leader, and its client
			// creates another one when there are no responders.
			s.Client.Publish(string(run[i].Reply), "", statusHeader("503"), nil)
		}
	}
	return taken
}

// Pull passes a request for messages to its consumer. It returns false if this server does not lead that consumer.
func (t *Tenant) Pull(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	p := t.Partition([]byte(to.Stream))
	return p != nil && p.inbox.addInput(pullInput, jsapi.Delivery{}, []byte(to.Consumer), m, b)
}

// DirectGet passes a direct get to the stream that answers it. It returns false if there is none, or if too many gets
// are waiting.
func (t *Tenant) DirectGet(to *jsapi.Address, m *wire.Msg, b *sublist.Batch) bool {
	p := t.directGetTarget(to.Stream)
	return p != nil && p.directGets.getDirect(to, b.Origin, m)
}

// directGetTarget returns the stream that answers direct gets for a name: the stream itself, or its mirror if the stream is on
// other servers.
func (t *Tenant) directGetTarget(name string) *Partition {
	if p := t.Partition([]byte(name)); p != nil {
		if p.Assignment().Config.AllowDirect {
			return p
		}
		return nil
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, a := range t.index.Copiers(name) {
		if c := a.Config; c.MirrorDirect && c.Mirror != nil && c.Mirror.Name == name && t.partitions[c.Name].directGets.mirrored.Load() {
			return t.partitions[c.Name]
		}
	}
	return nil
}

// GetLast answers m at once if it is a direct get for the last message of a subject, and the stream's loop is free.
func (t *Tenant) GetLast(m *wire.Msg, b *sublist.Batch) bool {
	name, subj, ok := jsapi.ParseDirectLast(m.Subject)
	if !ok || len(m.Body) != m.Header {
		return false
	}
	p := t.Partition(name)
	return p != nil && p.directGets.getLast(subj, m, b)
}
