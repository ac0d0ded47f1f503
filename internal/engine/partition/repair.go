package partition

import (
	"context"
	"fmt"
	"time"

	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/replica"
)

// A damaged replica repeats its request for a snapshot after repairRetryMin, then at intervals that double up to
// repairRetryMax: right after a start, the leader may not be connected yet.
const (
	repairRetryMin = 250 * time.Millisecond
	repairRetryMax = 10 * time.Second
)

// repair requests a snapshot until the damaged replica has one.
func (sn *snapshots) repair(ctx context.Context) {
	p := sn.p
	e := p.env
	e.Log.Info(fmt.Sprintf("Stream %q of account %q is damaged here; asking the other servers for a copy", p.Name, p.Tenant.Account.Name))
	for wait := repairRetryMin; ; wait = min(2*wait, repairRetryMax) {
		offline := false
		err := p.inLoop(func() error {
			offline = p.replica.State() == replica.Offline
			if l, ok := p.replica.Log.(*consensus.Log); ok && offline {
				l.HandOver()
			}
			return nil
		})
		a := p.Assignment()
		if err != nil || !offline || a.ReplicaOn(e.Net.Self) == nil {
			return
		}
		e.copier.RequestRepair(a)
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return
		}
	}
}

// handleDamage makes the others repair a replicated stream that cannot be read completely. If this server leads the
// stream, another one has to take over first; if there is none, the readable part can still be used.
func (sn *snapshots) handleDamage(now int64) {
	p := sn.p
	damage := p.replica.Store.Damaged()
	if damage == nil || !p.Replicated() || p.leader != nil && now < sn.handOverAt {
		return
	}
	if p.leader == nil {
		sn.handOverAt = 0
		p.replica.Fence(damage)
		return
	}
	sn.handOverAt = now + int64(repairRetryMax)
	if l, ok := p.replica.Log.(*consensus.Log); ok {
		p.env.Tasks.Go("hand over", func(context.Context) { l.HandOver() })
	}
}
