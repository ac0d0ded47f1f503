package jetstream

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

func (r *request) updateStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) || !r.allowsDeadLetter(&q.StreamConfig) {
		return
	}
	p := r.svc.Partition([]byte(r.to.Stream))
	if p == nil || q.Name != r.to.Stream {
		err := jsapi.CheckStreamAlone(&q.StreamConfig, r.svc.scope(q.Pedantic))
		switch {
		case err != nil:
		case p == nil && q.Name == r.to.Stream:
			err = jsapi.ErrStreamNotFound
		default:
			err = jsapi.ErrStreamMismatch
		}
		r.fail(err)
		return
	}
	t, config, dir := r.svc, &q.StreamConfig, r.svc.api.Directory()
	old := dir.Latest(p)
	if old == nil { // the metadata will list the stream soon
		r.fail(jsapi.ErrClusterNotAvail)
		return
	}
	if old.Deleted {
		r.leaveToSuccessor()
		return
	}
	if err := jsapi.CheckStreamUpdate(config, old.Config, t.scope(q.Pedantic)); err != nil {
		r.fail(err)
		return
	}
	if names := p.ConsumersBeyond(config.ConsumerLimits); len(names) > 0 {
		r.fail(jsapi.ErrStreamUpdate.With("change to limits violates consumers: " + strings.Join(names, ", ")))
		return
	}
	next, err := dir.Update(p, old, config)
	switch {
	case errors.Is(err, ErrDeleted):
		r.leaveToSuccessor()
	case err != nil:
		r.fail(refusalOf(err, jsapi.ErrStreamUpdate))
	default:
		t.adviseStream(jsapi.SubjectStreamUpdated, "modify", config.Name)
		r.awaitInfo(next, leaderMax, func(info *jsapi.StreamInfo) {
			r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: info})
		}, r.fail)
	}
}

func (r *request) createStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) || !r.allowsDeadLetter(&q.StreamConfig) {
		return
	}
	if q.Name != r.to.Stream {
		r.fail(jsapi.ErrStreamMismatch)
		return
	}
	s, config, dir := r.svc, &q.StreamConfig, r.svc.api.Directory()
	if err := jsapi.CheckStream(config, s.scope(q.Pedantic)); err != nil {
		r.fail(err)
		return
	}
	a, refused := dir.Lookup(s.Account.Name, config.Name), (*jsapi.Error)(nil)
	switch {
	case a == nil:
		a = s.newStream(config)
		if refused = dir.Place(s.Tenant, a, r.clusterOfClient(config), false); refused != nil {
			break
		}
		if err := dir.Create(s.Tenant, a, nil); err != nil {
			refused = refusalOf(err, jsapi.ErrStreamCreate)
			break
		}
		s.adviseStream(jsapi.SubjectStreamCreated, "create", config.Name)
	case a.Aside != "":
		refused = jsapi.ErrStreamOfflineReason.With(a.Aside)
	case !jsapi.SameStream(config, a.Config):
		refused = jsapi.ErrStreamNameExist
	}
	if refused != nil {
		r.fail(refused)
		return
	}
	r.awaitInfo(a, leaderMax, func(info *jsapi.StreamInfo) {
		info.Domain = "" // the form that clients know
		r.answer(&jsapi.StreamCreateResponse{Response: r.head(nil), StreamInfo: info, DidCreate: true})
	}, r.fail)
}

// newStream returns the assignment for a new stream, without its replicas.
func (s *Service) newStream(config *jsapi.StreamConfig) *Assignment {
	return &Assignment{ID: journal.ID(rand.Uint64()), Account: s.Account.Name, Created: time.Now().UTC(), Config: config}
}

// awaitInfo calls then with the info of a stream once the revision a is in force, or else fail. It does not block.
func (r *request) awaitInfo(a *Assignment, wait time.Duration, then func(*jsapi.StreamInfo), fail func(*jsapi.Error)) {
	s := r.svc
	if p := s.Env.Partition(a.ID); p != nil && s.group() == nil {
		r.loop = p
		p.OnReplica(r.who, func(h Handle) { then(h.Info(true)) }, fail)
		return
	}
	started := s.Env.Tasks.Go("ask a leader", func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if info := s.askLeader(ctx, a); info != nil {
			then(info)
		} else {
			fail(jsapi.ErrClusterNotAvail)
		}
	})
	if !started {
		fail(jsapi.ErrClusterNotAvail)
	}
}

func (r *request) deleteStream() {
	if !r.empty() {
		return
	}
	dir := r.svc.api.Directory()
	a := dir.Lookup(r.svc.Account.Name, r.to.Stream)
	if a == nil {
		r.fail(jsapi.ErrStreamNotFound)
		return
	}
	if err := dir.Delete(a); err != nil {
		r.fail(refusalOf(err, jsapi.ErrStreamDelete))
		return
	}
	r.svc.adviseStream(jsapi.SubjectStreamDeleted, "delete", a.Config.Name)
	r.success()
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

// matching are the account's streams that store a subject, or all for "", by name.
func (s *Service) matching(subj string) []*Partition {
	list := s.Partitions()
	slices.SortFunc(list, func(a, b *Partition) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(list, func(p *Partition) bool { return !wants(p.Assignment().Config, subj) })
}

// wants reports whether a stream stores a subject; "" is any.
func wants(c *jsapi.StreamConfig, subj string) bool {
	return subj == "" || slices.ContainsFunc(c.Subjects, func(own string) bool { return subject.Overlap(own, subj) })
}

func (r *request) streamNames() {
	var q jsapi.StreamsRequest
	if !r.decode(&q) {
		return
	}
	names, page := jsapi.PageOf(r.svc.names(q.Subject), q.Offset, jsapi.NamesPageMax)
	if len(names) == 0 {
		names = nil // null in the response, unlike other lists
	}
	r.answer(&jsapi.StreamNamesResponse{Response: r.head(nil), Page: page, Streams: names})
}

// names are the names of the account's streams that store a subject, on any server, in order.
func (s *Service) names(subj string) (names []string) {
	for _, a := range s.streams() {
		c := a.Config
		if wants(c, subj) {
			names = append(names, c.Name)
		}
	}
	slices.Sort(names)
	return names
}

func (r *request) listStreams() {
	var q jsapi.StreamsRequest
	if !r.decode(&q) {
		return
	}
	names, page := jsapi.PageOf(r.svc.names(q.Subject), q.Offset, jsapi.ListPageMax)
	r.later(func(ctx context.Context) {
		infos, offline := r.svc.api.streamInfos(ctx, r.svc.Account.Name, names)
		answer := &jsapi.StreamListResponse{Response: r.head(nil), Page: page, Streams: []*jsapi.StreamInfo{}}
		for _, name := range names {
			if i := infos[name]; i != nil {
				if r.svc.Env.Net != nil {
					i.Domain = "" // the form that clients know from clusters
				}
				answer.Streams = append(answer.Streams, i)
				continue
			}
			answer.Missing = append(answer.Missing, name)
			if why := offline[name]; why != "" {
				if answer.Offline == nil {
					answer.Offline = map[string]string{}
				}
				answer.Offline[name] = why
			}
		}
		r.answer(answer)
	})
}

func (r *request) streamInfo() {
	p := r.partition()
	if p == nil {
		return
	}
	var q jsapi.StreamInfoRequest
	if !r.decode(&q) {
		return
	}
	r.on(p, func(h Handle) {
		want, err := strconv.ParseUint(string(wire.Field(r.msg.Header, hdrRevision)), 10, 64)
		if err == nil && !h.HasRevision(want) {
			r.fail(jsapi.ErrClusterNotAvail)
			return
		}
		answer := &jsapi.StreamInfoResponse{Response: r.head(nil), StreamInfo: h.Info(true)}
		if answer.Cluster == nil {
			answer.Cluster = &jsapi.ClusterInfo{Leader: p.Tenant.Env.Server}
		}
		answer.Alternates = r.svc.alternates(p)
		if q.DeletedDetails {
			answer.State.Deleted = h.Deleted()
		}
		if q.SubjectsFilter != "" {
			answer.State.Subjects, answer.Page = h.Subjects(q.SubjectsFilter, q.Offset)
		}
		r.answer(answer)
	})
}

// info describes a stream to users. It runs in the loop.
func (p *Partition) info(answers bool) *jsapi.StreamInfo {
	st, config := p.replica.Store.State(), p.settings.latest()
	i := &jsapi.StreamInfo{Config: *config, Created: p.Assignment().Created, Domain: p.env.Domain, Cluster: p.ClusterInfo(), Time: time.Now().UTC()}
	if answers {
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

// deletedMax limits how many sequences a response lists.
const deletedMax = 1 << 20

// deleted lists the sequences without a message, from the first message on.
func (rd *reader) deleted() (list []uint64) {
	err := rd.p.replica.Store.Gaps(func(from, to uint64) bool {
		for ; from <= to && len(list) < deletedMax; from++ {
			list = append(list, from)
		}
		return len(list) < deletedMax
	})
	if err != nil {
		rd.p.replica.Fence(err)
	}
	return list
}

// subjects returns one page of the subjects that match filter, with their number of messages.
func (rd *reader) subjects(filter string, offset int) (map[string]uint64, jsapi.Page) {
	page := jsapi.Page{Offset: max(0, offset), Limit: jsapi.SubjectsPageMax}
	list := map[string]uint64{}
	rd.p.replica.Store.Subjects(filter, func(name []byte, _, _, count uint64) bool {
		if page.Total >= page.Offset && len(list) < page.Limit {
			list[string(name)] = count
		}
		page.Total++
		return true
	})
	if page.Total == 0 {
		return nil, jsapi.Page{}
	}
	return list, page
}

func (r *request) purge() {
	p := r.partition()
	if p == nil {
		return
	}
	var q jsapi.PurgeRequest
	if !r.decode(&q) {
		return
	}
	if err := q.Check(); err != nil {
		r.fail(err)
		return
	}
	r.on(p, func(h Handle) {
		h.Purge(q, func(result stream.Result) {
			if result.Err != nil {
				r.fail(result.Err)
				return
			}
			r.answer(&jsapi.PurgeResponse{Response: r.head(nil), Success: true, Purged: result.Purged})
		})
	})
}

func (r *request) deleteMsg() {
	p := r.partition()
	if p == nil {
		return
	}
	var q jsapi.MsgDeleteRequest
	if len(r.msg.Payload) == 0 {
		r.fail(jsapi.ErrBadRequest)
		return
	}
	if !r.decode(&q) {
		return
	}
	r.on(p, func(h Handle) {
		h.DeleteMsg(q.Seq, !q.NoErase, func(err *jsapi.Error) {
			if err != nil {
				r.fail(err)
				return
			}
			r.success()
		})
	})
}

func (r *request) getMsg() {
	p := r.partition()
	if p == nil {
		return
	}
	var q jsapi.MsgGetRequest
	if !r.decode(&q) {
		return
	}
	if err := q.Check(); err != nil {
		r.fail(err)
		return
	}
	r.onLatest(p, func(h Handle) {
		m, ok, err := h.GetMsg(&q)
		switch {
		case err != nil:
			r.fail(jsapi.ErrStreamGeneral.With(err))
		case !ok:
			r.fail(jsapi.ErrNoMessageFound)
		default:
			msg := &jsapi.StoredMsg{Subject: string(m.Subject), Seq: m.Seq, Header: m.Header, Data: m.Body, Time: jsapi.TimeOf(m.Time)}
			if q.NoHeaders {
				msg.Header = nil
			}
			r.reply(jsapi.Encode(&jsapi.MsgGetResponse{Response: r.head(nil), Message: msg}))
		}
	})
}

// find returns the single message that a request asks for.
func (rd *reader) find(q *jsapi.MsgGetRequest) (stream.Message, bool, error) {
	p := rd.p
	seq := q.Seq
	switch {
	case q.LastFor != "":
		seq = p.replica.Store.LastOf([]byte(q.LastFor))
	case q.NextFor != "" || q.StartTime != nil:
		if q.StartTime != nil {
			seq = rd.sequenceAt(jsapi.Nanos(*q.StartTime))
		}
		var filters []string
		if q.NextFor != "" {
			filters = []string{q.NextFor}
		}
		m, ok := p.replica.Store.Next(filters, seq)
		if !ok {
			return stream.Message{}, false, p.replica.Store.Err()
		}
		seq = m.Seq
	}
	return p.replica.Store.Load(seq)
}

// sequenceAt is the first sequence at or after a time.
func (rd *reader) sequenceAt(time int64) uint64 {
	low, high := rd.p.replica.Store.First(), rd.p.replica.Store.Last()+1
	for low < high {
		middle := low + (high-low)/2
		if m, ok := rd.p.replica.Store.Next(nil, middle); !ok || m.Time >= time {
			high = middle
		} else {
			low = m.Seq + 1
		}
	}
	return low
}
