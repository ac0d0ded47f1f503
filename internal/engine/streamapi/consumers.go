package streamapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dunlin/internal/engine/archive"
	"dunlin/internal/engine/partition"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

func (r *request) createConsumer() {
	p := r.svc.Partition([]byte(r.to.Stream))
	var q jsapi.CreateConsumerRequest
	if !r.decode(&q) {
		return
	}
	if err := jsapi.NameConsumer(r.to, &q); err != nil {
		r.fail(err)
		return
	}
	if p == nil {
		r.fail(jsapi.ErrStreamNotFound)
		return
	}
	unnamed := q.Config.Name == "" && q.Config.Durable == ""
	if unnamed {
		q.Config.Name = partition.NewID()[:8]
	}
	r.on(p, func(h partition.Handle) {
		h.InTurn(q.Config.Name, func() { r.setConsumer(h, &q, unnamed) }, r.fail)
	})
}

// setConsumer creates or changes a consumer. It runs in the loop.
func (r *request) setConsumer(h partition.Handle, q *jsapi.CreateConsumerRequest, unnamed bool) {
	c := &q.Config
	identity := jsapi.Identity(r.loop.Assignment().Created)
	if want := wire.Field(r.msg.Header, jsapi.HdrStreamIdentity); len(want) > 0 && string(want) != identity {
		r.fail(jsapi.ErrConsumerStreamIdentityMismatch.With(identity))
		return
	}
	if c.Direct && c.Sourcing {
		adaptForSourcing(h.Config(), c)
	}
	old := h.Consumer(c.Name)
	again := old != nil && c.Sourcing && c.Durable != "" // a sourcing stream continues on another subject
	scope := h.ConsumerScope(c, q.Pedantic)
	var refused *jsapi.Error
	switch {
	case again:
		before := old.Saved.Config
		c.DeliverPolicy, c.OptStartSeq, c.OptStartTime = before.DeliverPolicy, before.OptStartSeq, before.OptStartTime
		refused = jsapi.CheckConsumerUpdate(c, before, scope)
	case old == nil && q.Action == jsapi.UpdateOnly:
		refused = jsapi.ErrConsumerDoesNotExist
	case old == nil:
		refused = jsapi.CheckConsumer(c, scope)
	case q.Action == jsapi.CreateOnly:
		refused = jsapi.CheckConsumerAgain(c, old.Saved.Config, scope)
	default:
		scope.Bound = old.Bound()
		refused = jsapi.CheckConsumerUpdate(c, old.Saved.Config, scope)
	}
	if refused == nil {
		refused = r.checkConsumerDestinations(c, old)
	}
	switch {
	case refused != nil:
		r.fail(refused)
	case old != nil && jsapi.SameConsumer(c, old.Saved.Config):
		r.answerConsumer(old)
	default:
		h.PutConsumer(c, unnamed, again, r.answerConsumer, r.fail)
	}
}

// adaptForSourcing adapts a consumer for a stream that mirrors or sources this one. If messages are kept until they are
// acknowledged, that stream has to acknowledge them, otherwise those that it has not received yet would be lost.
func adaptForSourcing(origin *jsapi.StreamConfig, c *jsapi.ConsumerConfig) {
	if origin.Retention == jsapi.RetainLimits {
		c.Name += "-" + partition.NewID()[:8] // the previous one may still exist
		return
	}
	c.Direct, c.Durable, c.InactiveThreshold = false, c.Name, 0
	c.AckPolicy, c.AckWait, c.MaxDeliver = jsapi.AckFlowControl, 0, -1
}

func (r *request) answerConsumer(c *partition.Consumer) {
	r.identify()
	r.answer(&jsapi.ConsumerResponse{Response: r.head(nil), ConsumerInfo: c.Info(true)})
}

// identify adds the identity of the stream to the response, if the request asks for it.
func (r *request) identify() {
	if bytes.Contains(r.msg.Header, []byte(jsapi.HdrStreamIdentity)) {
		r.header = fmt.Appendf(nil, "NATS/1.0\r\n%s: %s\r\n\r\n", jsapi.HdrStreamIdentity, jsapi.Identity(r.loop.Assignment().Created))
	}
}

func (r *request) consumerInfo() {
	if !r.requireEmpty() {
		return
	}
	r.withConsumer(func(_ partition.Handle, c *partition.Consumer) {
		r.answer(&jsapi.ConsumerResponse{Response: r.head(nil), ConsumerInfo: c.Info(true)})
	})
}

func (r *request) consumerNames() {
	var q jsapi.Paging
	if !r.decode(&q) {
		return
	}
	p := r.partition()
	if p == nil {
		return
	}
	r.on(p, func(h partition.Handle) {
		var names []string
		for _, c := range h.Consumers() {
			names = append(names, c.Name)
		}
		names, page := jsapi.PageOf(names, q.Offset, jsapi.NamesPageMax)
		r.answer(&jsapi.ConsumerNamesResponse{Response: r.head(nil), Page: page, Consumers: names})
	})
}

func (r *request) listConsumers() {
	var q jsapi.Paging
	if !r.decode(&q) {
		return
	}
	p := r.partition()
	if p == nil {
		return
	}
	r.on(p, func(h partition.Handle) {
		list, page := jsapi.PageOf(h.Consumers(), q.Offset, jsapi.ListPageMax)
		answer := &jsapi.ConsumerListResponse{Response: r.head(nil), Page: page, Consumers: []*jsapi.ConsumerInfo{}}
		for _, c := range list {
			answer.Consumers = append(answer.Consumers, c.Info(false))
		}
		r.answer(answer)
	})
}

func (r *request) deleteConsumer() {
	if r.requireEmpty() {
		r.withConsumer(func(_ partition.Handle, c *partition.Consumer) { c.Delete(r.success, r.fail) })
	}
}

func (r *request) pauseConsumer() {
	var q jsapi.PauseRequest
	if !r.decode(&q) {
		return
	}
	r.withConsumer(func(_ partition.Handle, c *partition.Consumer) {
		c.Pause(q.PauseUntil, func(remaining time.Duration) {
			r.answer(&jsapi.PauseResponse{Response: r.head(nil), Paused: remaining > 0, PauseUntil: q.PauseUntil.UTC(), PauseRemaining: remaining})
		}, r.fail)
	})
}

func (r *request) unpinConsumer() {
	var q jsapi.UnpinRequest
	if err := json.Unmarshal(r.msg.Payload, &q); err != nil {
		r.fail(jsapi.ErrInvalidJSON.With(err))
		return
	}
	if err := q.Check(); err != nil {
		r.fail(err)
		return
	}
	r.withConsumer(func(_ partition.Handle, c *partition.Consumer) {
		switch config := c.Saved.Config; {
		case !slices.Contains(config.PriorityGroups, q.Group):
			r.fail(jsapi.ErrConsumerInvalidPriorityGroup)
		case config.PriorityPolicy != jsapi.PriorityPinned:
			r.answer(r.head(nil)) // it never had a pinned client
		default:
			c.Unpin()
			r.answer(r.head(nil))
		}
	})
}

func (r *request) resetConsumer() {
	var q jsapi.ResetRequest
	if err := jsapi.Decode(r.msg.Payload, &q, false); err != nil {
		r.fail(err)
		return
	}
	r.withConsumer(func(_ partition.Handle, c *partition.Consumer) {
		answer := func(seq uint64) {
			r.answer(&jsapi.ResetResponse{Response: r.head(nil), ConsumerInfo: c.Info(true), ResetSeq: seq})
		}
		if q.Positions != nil {
			c.Resume(new(archive.Load(q.Positions)), answer, r.fail)
			return
		}
		c.Rewind(q.Seq, func(seq uint64) { r.identify(); answer(seq) }, r.fail)
	})
}
