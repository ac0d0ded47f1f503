package partition

import (
	"dunlin/internal/base/clock"
	"dunlin/internal/core/consumer"
	"dunlin/internal/core/sublist"
	"dunlin/internal/engine/consensus"
	"dunlin/internal/engine/local"
	"dunlin/internal/engine/replica"
	"dunlin/internal/engine/sourcing"
	"dunlin/internal/proto/jsapi"
)

// leader is the part of a stream that exists only while this server leads it: the commands that it has proposed, with
// the clients that wait for them, and the deliveries of its consumers. It belongs to the stream's loop. When it ends,
// nothing of it remains.
type leader struct {
	p         *Partition
	replica   *replica.Replica
	term      uint64
	proposals []proposal
	batches   int          // how many proposals contain messages
	stopping  func()       // called when no command is pending any more; nil unless the leader is stopping
	drained   []func()     // not nil while a hand-over waits for messages that are on their way; called after that
	ended     *jsapi.Error // why nothing can be proposed any more; nil while this server leads

	confirming bool   // the meta group is being asked for the latest revision of the settings
	confirmed  uint64 // the meta group's response; 0 until there is one

	timers           clock.Heap[*Consumer]
	ready            []*Consumer // consumers with something to do
	spare            []*Consumer // a buffer that alternates with ready
	inFlight         []*Consumer // consumers with unacknowledged messages
	inactive         []*Consumer // consumers that have been unused for too long
	pendingConsumers map[string]*pendingConsumer

	toReport  []*Consumer // consumers with changes that are not in the log
	reporting int         // how many reports are pending
	reportAt  int64
	delayed   proposal // a report, with its command, for which the log had no space
	confirms  []byte   // reply subjects, each preceded by its length

	doubtedBytes  int // see whenCurrent
	tenure        consensus.Tenure
	renewing      bool // the other replicas are being asked for MayDeliver
	awaitingLease []*Consumer

	ticking bool  // a tick is pending
	tickAt  int64 // the earliest time for the next tick

	subs       []*sublist.Sub // see subscribeAPI
	mirrorGets mirrorGets

	sources             []*sourcing.Source
	deadLetterSub       *local.Subscription // receives confirmations; nil before the first dead letter
	deadLetterInbox     string              // the prefix of deadLetterSub's subjects
	deadLetterConsumers []*Consumer         // updated once a second
	deadLetterUntil     int64
	deadLetterQuiet     int64  // until when refusals are not logged
	deadLetterIndex     uint64 // the applied index at which the clock was last read

	orphans        orphans
	orphanSubjects []string // deliver subjects for awaitOrphans
}

// becomeLeader begins to lead the stream. The replica has applied everything that was committed before.
func (p *Partition) becomeLeader(term uint64) {
	l := &leader{p: p, replica: p.replica, term: term}
	p.leader = l
	if log := p.Log(); log != nil {
		(*consensus.Lease)(log).Outwait(p.env.Tasks.Context())
		p.loop.dropEarlier()
	}
	p.batching.drop()
	now, transient := p.now(), l.endTransient()
	for _, c := range p.replica.Consumers.ByName {
		if !transient[c] {
			l.startConsumer(now, c)
		}
	}
	p.replica.Consumers.Made = func(now int64, c *replica.Consumer) {
		l.startConsumer(now, c)
		c.Led.Reset(now) // no earlier leader has delivered for it
	}
	p.replica.Consumers.Aged = l.deadLetterExpired
	l.subscribeAPI()
	if p.replica.Store.Last() > 0 { // the origin may be out of reach, which is when a mirror is needed most
		p.directGets.mirrored.Store(true)
	}
}

// subscribeAPI subscribes to acknowledgements, flow control and pull requests, so that a cluster routes them to the
// leader only.
func (l *leader) subscribeAPI() {
	t, name := l.p.Tenant, l.p.Name
	if t.Env.Net == nil {
		return
	}
	subscribe := func(sink sublist.Sink, to string) {
		for _, subj := range t.Env.Addresses(to) {
			sub := sublist.NewSub(sink, []byte(subj), nil, nil)
			l.subs = append(l.subs, sub)
			t.Account.Subscribe(sub)
		}
	}
	for _, scope := range t.replyScopes() {
		subscribe((*AckSink)(t), jsapi.Scoped("$JS.ACK."+name+".>", scope))
		subscribe((*FlowSink)(t), jsapi.Scoped("$JS.FC."+name+".>", scope))
	}
	subscribe((*pullSink)(t), "$JS.API.CONSUMER.MSG.NEXT."+name+".*")
	t.Account.Tell(false)
}

// unsubscribeAPI undoes subscribeAPI.
func (l *leader) unsubscribeAPI() {
	if l.subs == nil {
		return
	}
	for _, sub := range l.subs {
		l.p.Tenant.Account.Unsubscribe(sub)
	}
	l.subs = nil
	l.mirrorGets.unsubscribe(l.p)
	l.p.Tenant.Account.Tell(false)
}

// stepDown ends the leader: another server now leads, or none. Clients that are waiting for messages receive reason, and
// those waiting for a command receive why.
func (p *Partition) stepDown(reason string, why *jsapi.Error) {
	l := p.leader
	if l == nil {
		return
	}
	l.ended = why
	l.endDrain()
	l.unsubscribeAPI()
	p.replica.Consumers.Made, p.replica.Consumers.Aged = nil, nil
	if l.deadLetterSub != nil {
		l.deadLetterSub.Unsubscribe()
	}
	for _, c := range l.consumers() {
		p.loop.endConsumer(c, reason)
	}
	l.refuseProposals(why)
	l.endSources()
	l.orphans.stop()
	p.leader = nil
	p.batching.drop()
	if l.stopping != nil {
		l.stopping()
	}
}

// stop accepts nothing new, and calls then once the log has decided about everything that was proposed, so that the
// waiting clients get a final answer.
func (l *leader) stop(then func()) {
	l.reportNow(l.p.now())
	l.stopping = then
	l.stopIfSettled()
}

func (l *leader) stopIfSettled() {
	if then := l.stopping; then != nil && len(l.proposals) == 0 && (l.doubtedBytes == 0 || !l.p.handingOver.Load()) {
		l.p.out.pub.FlushAll()
		l.stopping = nil
		then()
	}
}

// shutdown is called before the server ends: clients are sent to other servers, and the next start knows what was
// delivered.
func (l *leader) shutdown() {
	for _, c := range l.consumers() {
		c.dispatch.End(consumer.ServerShutdown, (*outlet)(c))
		l.markChanged(c)
	}
	l.reportNow(l.p.now())
}
