package jetstream

import (
	"cmp"

	"dunlin/internal/core/stream"
	"dunlin/internal/proto/jsapi"
)

// pendingConsumer is a consumer with a change that is not committed yet. Other requests for the consumer wait until it is: two
// clients that create the same consumer at the same time must get the same one.
type pendingConsumer struct {
	config  *jsapi.ConsumerConfig
	waiting []op
}

// inTurn calls run when no change of the consumer is pending. It runs in the loop.
func (r *request) inTurn(p *Partition, name string, run func()) {
	if m := p.leader.pendingConsumers[name]; m != nil {
		m.waiting = append(m.waiting, op{run: run, refuse: r.fail})
		return
	}
	run()
}

// changeConsumer proposes a change of a consumer. config is the new configuration.
func (r *request) changeConsumer(p *Partition, config *jsapi.ConsumerConfig, command []byte, then func(stream.Result)) {
	if p.leader.pendingConsumers == nil {
		p.leader.pendingConsumers = map[string]*pendingConsumer{}
	}
	p.leader.pendingConsumers[config.Name] = &pendingConsumer{config: config}
	err := p.leader.proposeAs(p.leader.kindFor(config), command, func(result stream.Result) {
		if result.Err != nil {
			r.fail(result.Err)
		} else {
			then(result)
		}
		p.leader.runWaiting(config.Name)
	})
	if err != nil {
		r.fail(r.tenant.engine.refusal(err))
		p.leader.runWaiting(config.Name)
	}
}

// runWaiting executes the requests that were waiting for a consumer, or refuses them if the leader has ended: nobody would
// answer what they propose.
func (l *leader) runWaiting(name string) {
	waiting := l.pendingConsumers[name].waiting
	delete(l.pendingConsumers, name)
	for i, o := range waiting {
		if m := l.pendingConsumers[name]; m != nil { // one of them changes it again
			m.waiting = append(m.waiting, waiting[i:]...)
			return
		}
		if why := cmp.Or(l.ended, l.p.ended); why != nil {
			o.refuse(why)
		} else {
			o.run()
		}
	}
}
