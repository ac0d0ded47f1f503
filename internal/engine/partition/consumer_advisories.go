package partition

import (
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/proto/jsapi"
)

// Note publishes an event about a consumer or one of its messages.
func (o *outlet) Note(e consumer.Event) {
	c := (*Consumer)(o)
	p := c.p
	of, domain := p.Name+"."+c.Name, p.env.Domain
	publish := func(subject string, v any) { p.Tenant.Client.Publish(subject+of, "", nil, jsapi.Encode(v)) }
	group := ""
	if groups := c.Saved.Config.PriorityGroups; len(groups) > 0 {
		group = groups[0]
	}
	refused := jsapi.MsgRefused{
		Stream: p.Name, Consumer: c.Name, ConsumerSeq: e.ConsumerSeq, StreamSeq: e.StreamSeq, Deliveries: e.Count, Reason: e.Text, Domain: domain,
	}
	switch e.Kind {
	case consumer.Acked:
		publish(jsapi.SubjectConsumerAcks, &jsapi.ConsumerAckMetric{
			Event: NewEvent(jsapi.TypeConsumerAckMetric), Stream: p.Name, Consumer: c.Name, ConsumerSeq: e.ConsumerSeq, StreamSeq: e.StreamSeq,
			Delay: time.Duration(e.Delay), Deliveries: e.Count, Domain: domain,
		})
	case consumer.Refused:
		refused.Event = NewEvent(jsapi.TypeNak)
		publish(jsapi.SubjectNak, &refused)
	case consumer.Terminated:
		refused.Event = NewEvent(jsapi.TypeTerminated)
		publish(jsapi.SubjectTerminated, &refused)
	case consumer.Exhausted:
		publish(jsapi.SubjectMaxDeliver, &jsapi.MaxDeliver{
			Event: NewEvent(jsapi.TypeMaxDeliver), Stream: p.Name, Consumer: c.Name, StreamSeq: e.StreamSeq, Deliveries: e.Count, Domain: domain,
		})
	case consumer.DeadLetter:
		p.leader.publishDeadLetter(c, e.StreamSeq, e.Count, e.Text)
	case consumer.Pinned:
		publish(jsapi.SubjectPinned, &jsapi.Pinned{
			Event: NewEvent(jsapi.TypePinned), Account: p.Tenant.Account.Name, Stream: p.Name, Consumer: c.Name, Domain: domain, Group: group, PinnedID: e.Text,
		})
	case consumer.Unpinned:
		publish(jsapi.SubjectUnpinned, &jsapi.Unpinned{
			Event: NewEvent(jsapi.TypeUnpinned), Account: p.Tenant.Account.Name, Stream: p.Name, Consumer: c.Name, Domain: domain, Group: group, Reason: e.Text,
		})
	case consumer.Inactive:
		p.leader.inactive = append(p.leader.inactive, c)
	}
}

func (t *Tenant) adviseConsumer(action string, c *Consumer) {
	prefix := jsapi.SubjectConsumerCreated
	if action == "delete" {
		prefix = jsapi.SubjectConsumerDeleted
	}
	t.Client.Publish(prefix+c.p.Name+"."+c.Name, "", nil, jsapi.Encode(&jsapi.ConsumerActionEvent{
		Event: NewEvent(jsapi.TypeConsumerAction), Stream: c.p.Name, Consumer: c.Name, Action: action, Domain: t.Env.Domain,
	}))
}

// advisePause publishes that the consumer has been paused or resumed.
func (c *Consumer) advisePause(paused bool, until time.Time) {
	p := c.p
	p.Tenant.Client.Publish(jsapi.SubjectConsumerPause+p.Name+"."+c.Name, "", nil, jsapi.Encode(&jsapi.ConsumerPause{
		Event: NewEvent(jsapi.TypeConsumerPause), Stream: p.Name, Consumer: c.Name, Paused: paused, PauseUntil: until, Domain: p.env.Domain,
	}))
}
