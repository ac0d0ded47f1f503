package jetstream

import (
	"errors"
	"strings"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/jsapi"
	"dunlin/internal/proto/wire"
)

var (
	errAccountPath = errors.New("account name can not contain path separators") // the text of nats-server
	errAccountBusy = errors.New("the account is getting other limits, or has too much to do; ask again")
)

// purgeAccount deletes all streams of an account on request of the system account. Outside a cluster, if the account's
// streams are in use, its own client does that, in order with the account's other requests.
func (r *request) purgeAccount() {
	e, name := r.tenant.engine, r.to.Account
	if strings.ContainsAny(name, `\/`) {
		r.fail(jsapi.ErrStreamGeneral.With(errAccountPath))
		return
	}
	done := func(err error) {
		if err != nil {
			r.fail(jsapi.ErrStreamDelete.With(e.publicText(err)))
			return
		}
		r.answer(&jsapi.AccountPurgeResponse{Response: r.head(nil), Initiated: true})
	}
	if g := e.group(); g != nil {
		done(g.purgeAccount(name))
		return
	}
	e.mu.RLock()
	t := e.tenants[name]
	e.mu.RUnlock()
	switch {
	case t == nil || t.limits.Load() == nil:
		done(e.purgeUnused(name))
	case !t.client.Take(func(*local.Msg) { done(t.purge()) }, new(wire.Msg)):
		done(errAccountBusy)
	}
}

// purgeAccount deletes all streams of an account from the roster. Their servers then remove the files.
func (g *Group) purgeAccount(name string) error {
	e := g.engine
	e.mu.RLock()
	t := e.tenants[name]
	e.mu.RUnlock()
	for _, old := range g.Streams() {
		if old.Account != name {
			continue
		}
		if err := g.DeleteStream(old); err != nil && !errors.Is(err, ErrDeleted) {
			return err
		}
		if t != nil {
			t.client.Publish(jsapi.SubjectStreamDeleted+old.Config.Name, "", nil, t.streamAction("delete", old.Config.Name))
		}
	}
	return nil
}

// purge deletes all streams. It runs on the goroutine of the account's client.
func (t *tenant) purge() error {
	if t.closing.Load() {
		return errAccountBusy
	}
	for _, p := range t.list() {
		if err := t.remove(p); err != nil {
			return err
		}
		t.client.Publish(jsapi.SubjectStreamDeleted+p.name, "", nil, t.streamAction("delete", p.name))
	}
	return nil
}

// purgeUnused deletes what is stored for an account that may no longer have streams.
func (e *Engine) purgeUnused(name string) error {
	e.changing.Lock()
	defer e.changing.Unlock()
	if e.Serves(name) {
		return errAccountBusy
	}
	for _, a := range e.catalog.List(name) {
		if err := e.discard(a); err != nil {
			return err
		}
	}
	return nil
}
