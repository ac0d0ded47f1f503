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
	api, name := r.svc.api, r.to.Account
	if strings.ContainsAny(name, `\/`) {
		r.fail(jsapi.ErrStreamGeneral.With(errAccountPath))
		return
	}
	s := api.service(name)
	purge := func(*local.Msg) {
		if err := api.purge(name, s); err != nil {
			r.fail(jsapi.ErrStreamDelete.With(api.Env.publicText(err)))
			return
		}
		r.answer(&jsapi.AccountPurgeResponse{Response: r.head(nil), Initiated: true})
	}
	if r.svc.group() != nil || s == nil || s.Limits() == nil {
		purge(nil)
	} else if !s.Client.Take(purge, new(wire.Msg)) {
		r.fail(jsapi.ErrStreamDelete.With(errAccountBusy))
	}
}

// purge deletes all streams of an account. s is nil if the server does not know the account.
func (a *API) purge(account string, s *Service) error {
	if s != nil && s.Closing.Load() {
		return errAccountBusy
	}
	dir := a.Directory()
	for _, old := range dir.List(account) {
		if err := dir.Delete(old); err != nil && !errors.Is(err, ErrDeleted) {
			return err
		}
		if s != nil {
			s.adviseStream(jsapi.SubjectStreamDeleted, "delete", old.Config.Name)
		}
	}
	return nil
}
