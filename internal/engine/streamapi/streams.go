package streamapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"dunlin/internal/base/task"
	"dunlin/internal/core/mapping"
	"dunlin/internal/core/meta"
	"dunlin/internal/core/stream"
	"dunlin/internal/engine/journal"
	"dunlin/internal/engine/metagroup"
	"dunlin/internal/engine/partition"
	"dunlin/internal/engine/replica"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/subject"
	"dunlin/internal/proto/wire"
)

func (r *request) createStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) {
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
		if refused = r.checkStreamDestinations(config, nil); refused != nil {
			break
		}
		a = s.newStream(config)
		if err := s.create(a, r.clusterOfClient(config), nil); err != nil {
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
	r.awaitInfo(a, infoTimeout, func(info *jsapi.StreamInfo) {
		info.Domain = "" // the form that clients know
		r.answer(&jsapi.StreamCreateResponse{Response: r.head(nil), StreamInfo: info, DidCreate: true})
	}, r.fail)
}

// newStream returns the assignment for a new stream, without its replicas.
func (s *Service) newStream(config *jsapi.StreamConfig) *meta.Assignment {
	return &meta.Assignment{ID: journal.ID(rand.Uint64()), Account: s.Account.Name, Created: time.Now().UTC(), Config: config}
}

// create places a new stream, and adds it to the directory. from is nil unless the stream is being restored.
func (s *Service) create(a *meta.Assignment, near string, from *replica.Restoration) (err error) {
	dir, restored := s.api.Directory(), from != nil
	if restored && from.Durable() {
		from = nil // the stream is opened from its files
	}
	for range metagroup.PlaceTries {
		if err := dir.Place(s.Tenant, a, near, restored); err != nil {
			return err
		}
		if err = dir.Create(s.Tenant, a, from); !errors.Is(err, meta.ErrServerFull) {
			break
		}
	}
	return err
}

// scope is what the rules for streams have to know about the account.
func (s *Service) scope(pedantic bool) *jsapi.StreamScope {
	return &jsapi.StreamScope{
		Pedantic: pedantic, Clustered: s.Env.Net != nil, Beside: s.Env.Neighbour.Load() != nil, Limits: s.Limits(), DuplicatesMax: s.Env.Quota.Limits().Duplicates,
		Others: s.accountStreams(),
		Transform: func(source, destination string) error {
			_, err := mapping.NewTransform(source, destination)
			return err
		},
	}
}

func (r *request) updateStream() {
	var q jsapi.StreamConfigRequest
	if !r.decode(&q) {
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
	s, config, dir := r.svc, &q.StreamConfig, r.svc.api.Directory()
	old := dir.Latest(p)
	if old == nil { // the metadata will list the stream soon
		r.fail(jsapi.ErrClusterNotAvail)
		return
	}
	if old.Deleted {
		r.leaveToSuccessor()
		return
	}
	if err := jsapi.CheckStreamUpdate(config, old.Config, s.scope(q.Pedantic)); err != nil {
		r.fail(err)
		return
	}
	if err := r.checkStreamDestinations(config, old.Config); err != nil {
		r.fail(err)
		return
	}
	if names := p.ConsumersBeyond(config.ConsumerLimits); len(names) > 0 {
		r.fail(jsapi.ErrStreamUpdate.With("change to limits violates consumers: " + strings.Join(names, ", ")))
		return
	}
	next, err := dir.Update(p, old, config)
	switch {
	case errors.Is(err, meta.ErrDeleted):
		r.leaveToSuccessor()
	case err != nil:
		r.fail(refusalOf(err, jsapi.ErrStreamUpdate))
	default:
		s.adviseStream(jsapi.SubjectStreamUpdated, "modify", config.Name)
		r.awaitInfo(next, infoTimeout, func(info *jsapi.StreamInfo) {
			r.answer(&jsapi.StreamResponse{Response: r.head(nil), StreamInfo: info})
		}, r.fail)
	}
}

// leaveToSuccessor ends a call about a deleted stream that this server still has. If a new stream with that name
// exists, its leader receives the call, too, and answers before this server refuses it.
func (r *request) leaveToSuccessor() {
	g := r.svc.group()
	r.later(func(ctx context.Context) {
		if g.CatchUp(ctx) && g.Lookup(r.svc.Account.Name, r.to.Stream) == nil {
			r.fail(jsapi.ErrStreamNotFound)
			return
		}
		task.Sleep(ctx, leaderWait)
		r.fail(jsapi.ErrClusterNotAvail)
	})
}

// storesSubject reports whether a stream stores a subject; "" is any.
func storesSubject(c *jsapi.StreamConfig, subj string) bool {
	return subj == "" || slices.ContainsFunc(c.Subjects, func(own string) bool { return subject.Overlap(own, subj) })
}

func (r *request) streamNames() {
	var q jsapi.StreamsRequest
	if !r.decode(&q) {
		return
	}
	names, page := jsapi.PageOf(r.svc.streamNames(q.Subject), q.Offset, jsapi.NamesPageMax)
	if len(names) == 0 {
		names = nil // null in the response, unlike other lists
	}
	r.answer(&jsapi.StreamNamesResponse{Response: r.head(nil), Page: page, Streams: names})
}

// streamNames are the names of the account's streams that store a subject, on any server, in order.
func (s *Service) streamNames(subj string) (names []string) {
	for _, a := range s.streams() {
		if storesSubject(a.Config, subj) {
			names = append(names, a.Config.Name)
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
	names, page := jsapi.PageOf(r.svc.streamNames(q.Subject), q.Offset, jsapi.ListPageMax)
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
	var q jsapi.StreamInfoRequest
	if !r.decode(&q) {
		return
	}
	p := r.partition()
	if p == nil {
		return
	}
	r.on(p, func(h partition.Handle) {
		if wire.Field(r.msg.Header, hdrRevision) != nil && !h.HasRevision(r.headerUint(hdrRevision)) {
			r.fail(jsapi.ErrClusterNotAvail)
			return
		}
		answer := &jsapi.StreamInfoResponse{Response: r.head(nil), StreamInfo: h.Info(true)}
		if answer.Cluster == nil {
			answer.Cluster = &jsapi.ClusterInfo{Leader: r.svc.Env.Server}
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
	r.on(p, func(h partition.Handle) {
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
	r.on(p, func(h partition.Handle) {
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
	r.onLatest(p, func(h partition.Handle) {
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

// alternates lists a stream and its mirrors, if it has any: clients may read from each of them.
func (s *Service) alternates(p *partition.Partition) (list []jsapi.StreamAlternate) {
	g := s.group()
	if g == nil {
		return nil
	}
	for _, other := range s.accountStreams().withMirrors(p.Name) {
		list = append(list, jsapi.StreamAlternate{Name: other.Config.Name, Domain: s.Env.Domain, Cluster: g.ClusterOf(other)})
	}
	if len(list) < 2 {
		return nil
	}
	slices.SortFunc(list, func(a, b jsapi.StreamAlternate) int { return strings.Compare(a.Name, b.Name) })
	return list
}
