package partition

import (
	"time"

	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
)

// mirrorCheck is how often a mirror looks where its origin is.
const mirrorCheck = int64(time.Second)

// mirrorGets makes the leader of a mirror with mirror_direct answer the direct gets for its origin. It begins once it has
// caught up, because until then it would report that existing keys are missing. It leaves them to an origin in its own
// cluster, which is just as near and never behind.
type mirrorGets struct {
	subs    []*sublist.Sub
	checkAt int64 // 0: at the next call of tend
}

// tend subscribes or unsubscribes as needed. It runs in the loop.
func (g *mirrorGets) tend(now int64, l *leader, from *sourcing.Source) {
	p := l.p
	if !p.directGets.mirrored.Load() {
		if !from.CaughtUp() {
			return
		}
		p.directGets.mirrored.Store(true)
	}
	if now < g.checkAt {
		return
	}
	config := p.Assignment().Config
	if l.subs == nil || !config.MirrorDirect || config.Mirror == nil { // the first also holds outside a cluster, and during a hand-over
		g.unsubscribe(p)
		return
	}
	if origin := config.Mirror.Name; p.Tenant.Partition([]byte(origin)) != nil || p.env.metadata.InCluster(p.Tenant.Account.Name, origin) {
		g.unsubscribe(p)
	} else if g.subs == nil {
		g.subs = p.directGets.subscribe(origin)
		p.Tenant.Account.Tell(false)
	}
	g.checkAt = now + mirrorCheck
}

func (g *mirrorGets) unsubscribe(p *Partition) {
	if g.checkAt = 0; g.subs == nil {
		return
	}
	for _, sub := range g.subs {
		p.Tenant.Account.Unsubscribe(sub)
	}
	g.subs = nil
	p.Tenant.Account.Tell(false)
}

// subscribe joins the queue group that receives the direct gets for a stream.
func (d *directGets) subscribe(stream string) (subs []*sublist.Sub) {
	to := "$JS.API.DIRECT.GET." + stream
	for _, subj := range append(d.p.env.Addresses(to), d.p.env.Addresses(to+".>")...) {
		subs = append(subs, sublist.NewSub(d, []byte(subj), []byte(jsapi.DirectGroup), nil))
		d.p.Tenant.Account.Subscribe(subs[len(subs)-1])
	}
	return subs
}
