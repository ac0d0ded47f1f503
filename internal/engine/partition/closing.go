package partition

import (
	"fmt"

	"dunlin/internal/core/consumer"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
)

// close ends the partition for the reason why. Afterwards, its files contain everything from the log.
func (p *Partition) close(why *jsapi.Error) error {
	p.stepDown(consumer.LeadershipChange, why)
	p.ended = why
	p.env.scheduler.Set(p, 0)
	p.Tenant.Quota.Count(&p.Usage, p.Assignment().Config, 0, 0)
	err := p.replica.Close()
	if err != nil {
		p.env.Log.Warn(fmt.Sprintf("Stream %q was not closed cleanly: %v", p.Name, err))
	}
	return err
}

// Close closes a partition that no client has used, even if it is offline.
func (p *Partition) Close() (err error) {
	end := func() { err = p.close(jsapi.ErrNotEnabledForAccount) }
	p.ask(end, func(*jsapi.Error) { end() })
	return err
}

// CloseAfter stops accepting messages, waits for pending commands, calls last in the loop unless it is nil, and closes
// the partition. If last fails, an unreplicated partition stays open and continues.
func (p *Partition) CloseAfter(last func(*replica.Replica) error) error {
	p.subs.unsubscribe()
	done := make(chan error, 1)
	finish := func() {
		var err error
		if last != nil {
			err = last(p.replica)
		}
		if err != nil && !p.Replicated() {
			p.resume()
		} else {
			_ = p.close(jsapi.ErrClusterNotAvail) // close logs its errors
			p.Tenant.Forget(p)
		}
		done <- err
	}
	p.enqueue(nil, op{run: func() { p.leader.stop(finish) }, refuse: func(*jsapi.Error) { finish() }})
	return p.env.result(done)
}

// resume puts a stream that was about to be closed back into service. It runs in the loop.
func (p *Partition) resume() {
	p.subs.resubscribe()
	if p.leader != nil && p.ended == nil {
		p.leader.wakeConsumers()
	}
}

// Delete ends a partition whose stream was deleted, and removes its data.
func (p *Partition) Delete() {
	p.subs.unsubscribe()
	p.ask(p.delete, func(*jsapi.Error) { p.delete() })
}

// delete is the part of Delete that runs in the loop.
func (p *Partition) delete() {
	if l := p.leader; l != nil {
		for _, c := range l.consumers() {
			if !c.Saved.Config.Direct {
				p.Tenant.adviseConsumer("delete", c)
			}
		}
		l.deleteSources()
	}
	p.stepDown(consumer.ConsumerDeleted, jsapi.ErrStreamNotFound)
	p.ended = jsapi.ErrStreamNotFound
	p.env.scheduler.Set(p, 0)
	p.out.pub.FlushAll()
	p.Tenant.Quota.Count(&p.Usage, p.Assignment().Config, 0, 0)
	if err := p.replica.Delete(); err != nil {
		p.env.Log.Warn(fmt.Sprintf("Files of the deleted stream %q are left behind: %v", p.Name, err))
	}
}
