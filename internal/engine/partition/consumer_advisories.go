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
	switch e.Kind {
	case consumer.DeadLetter:
		p.leader.publishDeadLetter(c, e.StreamSeq, e.Count, e.Text)
	case consumer.Inactive:
		p.leader.inactive = append(p.leader.inactive, c)
	case consumer.Resumed:
		c.advisePause(false, jsapi.TimeOf(c.State.PausedUntil))
	default:
		from := consumer.Origin{Account: p.Tenant.Account.Name, Domain: p.env.Domain, Stream: p.Name, Consumer: c.Name, Groups: c.Saved.Config.PriorityGroups}
		prefix, advisory := e.Advisory(&from, NewEvent)
		p.Tenant.Client.Publish(prefix+p.Name+"."+c.Name, "", nil, jsapi.Encode(advisory))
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
