package jetstream

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
)

func (r *request) createStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) || !r.allowsDeadLetter(&q.StreamConfig) {
		return
	}
	if q.Name != r.to.Stream {
		r.fail(jsapi.ErrStreamMismatch)
		return
	}
	t, config := r.tenant, &q.StreamConfig
	if err := jsapi.CheckStream(config, t.scope(q.Pedantic)); err != nil {
		r.fail(err)
		return
	}
	if g := t.engine.group(); g != nil {
		r.createClustered(g, config)
		return
	}
	p := t.partition([]byte(config.Name))
	if p != nil {
		if !jsapi.SameStream(config, p.assignment.Load().Config) {
			r.fail(jsapi.ErrStreamNameExist)
			return
		}
		r.anywhere(p, func() { r.answerCreated(p) })
		return
	}
	if err := t.reserve(config, nil); err != nil {
		r.fail(err)
		return
	}
	a := &Assignment{ID: journal.ID(rand.Uint64()), Account: t.account.Name, Created: time.Now().UTC(), Config: config}
	p, err := t.create(a, nil)
	if err != nil {
		r.fail(jsapi.ErrStreamCreate.With(err))
		return
	}
	t.client.Publish(jsapi.SubjectStreamCreated+config.Name, "", nil, t.streamAction("create", config.Name))
	r.anywhere(p, func() { r.answerCreated(p) })
}

func (r *request) answerCreated(p *Partition) {
	info := p.info(true)
	info.Domain = "" // the form that clients know
	r.answer(&jsapi.StreamCreateResponse{Response: r.head(nil), StreamInfo: info, DidCreate: true})
}

func (t *tenant) streamAction(action, name string) []byte {
	return marshal(&jsapi.StreamAction{Event: newEvent(jsapi.TypeStreamAction), Stream: name, Action: action, Domain: t.engine.o.Domain})
}

func (r *request) updateStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) || !r.allowsDeadLetter(&q.StreamConfig) {
		return
	}
	p := r.tenant.partition([]byte(r.to.Stream))
	if p == nil || q.Name != r.to.Stream {
		err := jsapi.CheckStreamAlone(&q.StreamConfig, r.tenant.scope(q.Pedantic))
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
	t, config, old := r.tenant, &q.StreamConfig, p.assignment.Load()
	if t.engine.cluster != nil {
		if old = t.engine.entered(p); old == nil { // the roster will list it soon
			r.fail(jsapi.ErrClusterNotAvail)
			return
		}
		if old.Deleted {
			r.leaveToSuccessor(t.engine.group())
			return
		}
	}
	if err := jsapi.CheckStreamUpdate(config, old.Config, t.scope(q.Pedantic)); err != nil {
		r.fail(err)
		return
	}
	if names := p.ConsumersBeyond(config.ConsumerLimits); len(names) > 0 {
		r.fail(jsapi.ErrStreamUpdate.With("change to limits violates consumers: " + strings.Join(names, ", ")))
		return
	}
	if g := t.engine.group(); g != nil {
		r.updateClustered(g, old, config, p.settings.loggedRevision.Load())
		return
	}
	if err := t.reserve(config, old.Config); err != nil {
		r.fail(err)
		return
	}
	next := *old
	next.Config = config
	if err := t.update(p, &next); err != nil {
		r.fail(jsapi.ErrStreamUpdate.With(err))
		return
	}
	t.client.Publish(jsapi.SubjectStreamUpdated+config.Name, "", nil, t.streamAction("modify", config.Name))
	r.anywhere(p, func() { r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: p.info(true)}) })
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

func (r *request) deleteStream() {
	if !r.empty() {
		return
	}
	if g := r.tenant.engine.group(); g != nil {
		r.deleteClustered(g)
		return
	}
	p := r.partition()
	if p == nil {
		return
	}
	if err := r.tenant.remove(p); err != nil {
		r.fail(jsapi.ErrStreamDelete.With(err))
		return
	}
	r.tenant.client.Publish(jsapi.SubjectStreamDeleted+p.name, "", nil, r.tenant.streamAction("delete", p.name))
	r.answer(&jsapi.Done{Response: r.head(nil), Success: true})
}

// matching are the account's streams that store a subject, or all for "", by name.
func (t *tenant) matching(subj string) []*Partition {
	list := t.list()
	slices.SortFunc(list, func(a, b *Partition) int { return strings.Compare(a.name, b.name) })
	return slices.DeleteFunc(list, func(p *Partition) bool { return !wants(p.assignment.Load().Config, subj) })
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
	names, page := jsapi.PageOf(r.tenant.names(q.Subject), q.Offset, jsapi.NamesPageMax)
	if len(names) == 0 {
		names = nil // null in the response, unlike other lists
	}
	r.answer(&jsapi.StreamNamesResponse{Response: r.head(nil), Page: page, Streams: names})
}

// names are the names of the account's streams that store a subject, on any server, in order.
func (t *tenant) names(subj string) (names []string) {
	for _, c := range t.configs() {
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
	names, page := jsapi.PageOf(r.tenant.names(q.Subject), q.Offset, jsapi.ListPageMax)
	r.later(func(ctx context.Context) {
		infos, offline := r.tenant.streamInfos(ctx, names)
		answer := &jsapi.StreamListResponse{Response: r.head(nil), Page: page, Streams: []*jsapi.StreamInfo{}}
		for _, name := range names {
			if i := infos[name]; i != nil {
				if r.tenant.engine.cluster != nil {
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
	r.on(p, func() {
		if r.outdated(p) {
			r.fail(jsapi.ErrClusterNotAvail)
			return
		}
		answer := &jsapi.StreamInfoResponse{Response: r.head(nil), StreamInfo: p.info(true)}
		if answer.Cluster == nil {
			answer.Cluster = &jsapi.ClusterInfo{Leader: p.engine.o.Server}
		}
		answer.Alternates = p.alternates()
		if q.DeletedDetails {
			answer.State.Deleted = p.reader.deleted()
		}
		if q.SubjectsFilter != "" {
			answer.State.Subjects, answer.Page = p.reader.subjects(q.SubjectsFilter, q.Offset)
		}
		r.answer(answer)
	})
}

// info describes a stream to users. It runs in the loop.
func (p *Partition) info(answers bool) *jsapi.StreamInfo {
	st, config := p.replica.Store.State(), p.settings.latest()
	i := &jsapi.StreamInfo{Config: *config, Created: p.assignment.Load().Created, Domain: p.engine.o.Domain, Cluster: p.ClusterInfo(), Time: time.Now().UTC()}
	if answers {
		i.Config.Metadata = jsapi.AnswerMetadata(config.Metadata, p.engine.o.Version)
	}
	i.State = jsapi.StreamState{
		Msgs: st.Msgs, Bytes: st.Bytes, FirstSeq: st.First, LastSeq: st.Last, FirstTime: moment(st.FirstTime), LastTime: moment(st.LastTime),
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

// moment converts a time to the form of the API; 0 is none.
func moment(at int64) time.Time {
	if at == 0 {
		return time.Time{}
	}
	return time.Unix(0, at).UTC()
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
	r.on(p, func() {
		err := p.leader.purge(&purgeRun{PurgeRequest: q, then: func(result stream.Result) {
			if result.Err != nil {
				r.fail(result.Err)
				return
			}
			r.answer(&jsapi.PurgeResponse{Response: r.head(nil), Success: true, Purged: result.Purged})
		}})
		if err != nil {
			r.fail(r.tenant.engine.refusal(err))
		}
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
	r.on(p, func() {
		p.leader.removeMsg(q.Seq, !q.NoErase, func(err *jsapi.Error) {
			if err != nil {
				r.fail(err)
				return
			}
			r.answer(&jsapi.Done{Response: r.head(nil), Success: true})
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
	r.onLatest(p, func() {
		m, ok, err := p.reader.find(&q)
		switch {
		case err != nil:
			r.fail(jsapi.ErrStreamGeneral.With(err))
		case !ok:
			r.fail(jsapi.ErrNoMessageFound)
		default:
			msg := &jsapi.StoredMsg{Subject: string(m.Subject), Seq: m.Seq, Header: m.Header, Data: m.Body, Time: moment(m.Time)}
			if q.NoHeaders {
				msg.Header = nil
			}
			r.reply(marshal(&jsapi.MsgGetResponse{Response: r.head(nil), Message: msg}))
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
