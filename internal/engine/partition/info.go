package partition

import (
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/consumer"
	"dunlin/internal/core/meta"
	"dunlin/internal/engine/peerrpc"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/sysapi"
)

// info describes a stream to users. It runs in the loop.
func (p *Partition) info(versioned bool) *jsapi.StreamInfo {
	st, config := p.replica.Store.State(), p.settings.latest()
	i := &jsapi.StreamInfo{Config: *config, Created: p.Assignment().Created, Domain: p.env.Domain, Cluster: p.ClusterInfo(), Time: time.Now().UTC()}
	if versioned {
		i.Config.Metadata = jsapi.AnswerMetadata(config.Metadata, p.env.Version)
	}
	i.State = jsapi.StreamState{
		Msgs: st.Msgs, Bytes: st.Bytes, FirstSeq: st.First, LastSeq: st.Last, FirstTime: jsapi.TimeOf(st.FirstTime), LastTime: jsapi.TimeOf(st.LastTime),
		NumSubjects: st.Subjects, Consumers: p.replica.Consumers.Count(),
	}
	if st.Last == 0 {
		i.State.FirstSeq = 0
	}
	if l := p.leader; l != nil {
		for _, from := range l.sources {
			if from.Mirror() {
				i.Mirror = from.Info()
			} else {
				i.Sources = append(i.Sources, from.Info())
			}
		}
	}
	if st.Msgs > 0 {
		i.State.NumDeleted = int(st.Last - st.First + 1 - st.Msgs)
	}
	return i
}

// Detail returns the state of a stream. It does not wake an idle one. Unless consumers is set, it may leave them out.
func (p *Partition) Detail(consumers bool) *sysapi.JszStream {
	if d := p.checkpointer.idleDetail.Load(); d != nil {
		return d
	}
	answer := make(chan *sysapi.JszStream, 1)
	p.enqueue(nil, op{passive: true, anywhere: true, run: func() { answer <- p.detail(consumers) }, refuse: func(err *jsapi.Error) {
		answer <- &sysapi.JszStream{Name: p.Name, Created: p.Assignment().Created, Config: p.Assignment().Config, Stopped: err.Error()}
	}})
	select {
	case d := <-answer:
		return d
	case <-p.env.Tasks.Context().Done():
		return &sysapi.JszStream{Name: p.Name, Stopped: ErrStopping.Error()}
	}
}

// detail returns everything that monitoring may show about a stream. It runs in the loop.
func (p *Partition) detail(consumers bool) *sysapi.JszStream {
	i := p.info(false)
	d := &sysapi.JszStream{
		Name: p.Name, Created: i.Created, Cluster: &jsapi.ClusterInfo{Leader: p.env.Server}, Config: p.Assignment().Config,
		State: i.State, Mirror: i.Mirror, Sources: i.Sources,
	}
	if !consumers {
		return d
	}
	for _, c := range p.replica.Consumers.ByName {
		ci := describeConsumer(p, c)
		if c.Saved.Config.Direct {
			d.DirectConsumers = append(d.DirectConsumers, ci)
		} else {
			d.Consumers = append(d.Consumers, ci)
		}
	}
	for _, list := range [][]*jsapi.ConsumerInfo{d.Consumers, d.DirectConsumers} {
		slices.SortFunc(list, func(a, b *jsapi.ConsumerInfo) int { return strings.Compare(a.Name, b.Name) })
	}
	return d
}

// describeConsumer is for monitoring. A follower knows the positions as far as they are in the log. It reports no
// pending messages: dashboards add them up over all servers, and counting them would keep it from applying commands.
func describeConsumer(p *Partition, of *replica.Consumer) *jsapi.ConsumerInfo {
	c, led := of.Led.(*Consumer)
	if led {
		return c.Info(false)
	}
	c = &Consumer{Consumer: of, p: p}
	c.dispatch = consumer.NewDispatch(p.replica.Machine.Config(), of.Saved.Config, &of.State, p.replica.Store, p.now())
	return c.Info(false)
}

// HasConsumer reports whether this replica has a consumer. It does not wake an idle stream.
func (p *Partition) HasConsumer(name string) bool {
	if d := p.checkpointer.idleDetail.Load(); d != nil {
		return slices.ContainsFunc(slices.Concat(d.Consumers, d.DirectConsumers), func(c *jsapi.ConsumerInfo) bool { return c.Name == name })
	}
	found := make(chan bool, 1)
	p.enqueue(nil, op{passive: true, anywhere: true, run: func() { found <- p.replica.Consumers.ByName[name] != nil }, refuse: func(*jsapi.Error) { found <- false }})
	select {
	case has := <-found:
		return has
	case <-p.env.Tasks.Context().Done():
		return false
	}
}

// ConsumersBeyond names the consumers whose configuration exceeds limits.
func (p *Partition) ConsumersBeyond(limits jsapi.ConsumerLimits) (names []string) {
	if limits == (jsapi.ConsumerLimits{}) {
		return nil
	}
	p.ask(func() {
		for _, c := range p.leader.visible() {
			if !limits.Allow(c.Saved.Config) {
				names = append(names, c.Name)
			}
		}
	}, func(*jsapi.Error) {})
	return names
}

// ClusterInfo describes the stream's leader and the progress of its followers; nil if this server is not in a cluster.
func (p *Partition) ClusterInfo() *jsapi.ClusterInfo {
	e := p.env
	if e.Net == nil {
		return nil
	}
	info, log, a := &jsapi.ClusterInfo{Name: e.Net.ClusterName(), Leader: e.Server}, p.Log(), p.Assignment()
	if log == nil || len(a.Replicas) == 1 && a.Move == nil && p.IsLeader() {
		return info // there are no other replicas
	}
	status, servers := log.Status(), a.Locations()
	info.RaftGroup, info.Leader = peerrpc.GroupName(a.ID, a.Config), ""
	if status.Leader != 0 {
		info.Leader = e.Net.ServerName(servers[status.Leader])
	}
	if since := p.ledSince.Load(); since > 0 {
		info.LeaderSince = new(time.Unix(0, since).UTC())
	}
	info.Replicas = peerrpc.WithoutServer(e.Net.DescribeMembers(status, servers), e.Net.Self)
	if a.Move != nil {
		info.Desired = e.desired(info.Name, a)
	}
	return info
}

// consumerClusterInfo is ClusterInfo for a consumer, which may ask for fewer replicas than its stream has.
func (p *Partition) consumerClusterInfo(c *jsapi.ConsumerConfig) *jsapi.ClusterInfo {
	info := p.ClusterInfo()
	if info != nil && c.Replicas > 0 && len(info.Replicas) >= c.Replicas {
		info.Replicas = info.Replicas[:c.Replicas-1]
	}
	return info
}

// desired describes where a stream is moving to.
func (e *Env) desired(cluster string, a *meta.Assignment) *jsapi.DesiredCluster {
	m := a.Move
	d := &jsapi.DesiredCluster{
		Created: m.Since, Name: cluster, Origin: &jsapi.DesiredOrigin{Replicas: len(m.From), Placement: m.Placement},
		Status: &jsapi.DesiredStatus{Type: "catchup", Description: "waiting for desired peers to catch up"},
	}
	for _, c := range a.Replicas {
		d.Replicas = append(d.Replicas, &jsapi.DesiredPeer{Name: e.Net.ServerName(c.Server), Offline: !e.Net.IsUp(c.Server), Peer: peerrpc.PeerID(c.Server)})
	}
	return d
}

// Info describes a consumer to users. It runs in the loop.
func (c *Consumer) Info(versioned bool) *jsapi.ConsumerInfo {
	p := c.p
	config := c.Saved.Config.FitTo(p.replica.Machine.Config())
	i := &jsapi.ConsumerInfo{Stream: p.Name, Name: c.Name, Created: c.Saved.Created, Cluster: p.consumerClusterInfo(config), Time: time.Now().UTC()}
	if c.leader == nil {
		consumer.Describe(c.dispatch, p.now(), p.replica.Store, i)
	} else {
		c.dispatch.Keep((*outlet)(c).Listens)
		c.dispatch.Info(p.now(), p.replica.Store, i)
		i.NumWaiting += c.doubtedPulls
	}
	if versioned {
		config.Metadata = jsapi.AnswerMetadata(config.Metadata, p.env.Version)
	}
	if c.Saved.Unnamed {
		config.Name = ""
	}
	i.Config = config
	return i
}

// ConsumerScope returns what is needed to validate a consumer's configuration.
func (h Handle) ConsumerScope(config *jsapi.ConsumerConfig, pedantic bool) *jsapi.ConsumerScope {
	p, account := h.p, h.p.Tenant.Limits()
	l, limits := p.env.Quota.Limits(), account.For(account.ConsumerTier(config, h.Config()))
	scope := &jsapi.ConsumerScope{
		Pedantic: pedantic, Clustered: p.env.Net != nil, Stream: h.Config(), Account: account,
		AckPendingMax: l.AckPending, RequestBatchMax: l.RequestBatch, ConsumersUsual: l.Consumers,
		Others: func(yield func(*jsapi.ConsumerConfig) bool) {
			for _, c := range p.replica.Consumers.ByName {
				if p.leader.pendingConsumers[c.Name] == nil && !yield(c.Saved.Config) {
					return
				}
			}
			for _, pending := range p.leader.pendingConsumers {
				if !yield(pending.config) {
					return
				}
			}
		},
	}
	if limits != nil {
		scope.ConsumersMax = max(0, limits.MaxConsumers)
		if limits.MaxAckPending > 0 {
			scope.AckPendingMax = limits.MaxAckPending
		}
	}
	return scope
}
