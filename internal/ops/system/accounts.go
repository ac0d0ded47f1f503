package system

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"strings"
	"time"

	"dunlin/internal/engine/broker"
	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// Import is a service of the system account that all other accounts import.
type Import struct{ Here, There string }

// Imports are those of the account acc. Their subjects in the system account contain its name, so no account sees the
// data of another one.
func Imports(acc string) []Import {
	own := "$SYS.REQ.ACCOUNT." + acc
	return []Import{
		{"$SYS.REQ.ACCOUNT.PING.CONNZ", own + ".CONNZ"}, {"$SYS.REQ.SERVER.PING.CONNZ", own + ".CONNZ"},
		{"$SYS.REQ.ACCOUNT.PING.STATZ", own + ".STATZ"}, UserImport(acc),
	}
}

// UserImport is the import with which clients request information about themselves; the system account has it, too.
func UserImport(acc string) Import {
	return Import{"$SYS.REQ.USER.INFO", "$SYS.REQ.USER." + acc + ".INFO"}
}

// accountOf is the account in the subject of a request: $SYS.REQ.ACCOUNT.<account>.<what>.
func accountOf(subj string) string { return strings.Split(subj, ".")[3] }

// serveAccounts subscribes to the requests about one account.
func (s *System) serveAccounts() {
	of := func(name string, more url.Values) func(*request) url.Values {
		return func(r *request) url.Values {
			q := url.Values{"acc": {accountOf(r.Subject)}}
			maps.Copy(q, more)
			return q
		}
	}
	for name, do := range map[string]work{
		"CONNZ": s.endpoint("/connz", of("CONNZ", nil)),
		"SUBSZ": s.endpoint("/subsz", of("SUBSZ", url.Values{"subs": {"1"}})),
		"LEAFZ": s.endpoint("/leafz", of("LEAFZ", nil)),
		"JSZ":   s.accountJsz,
		"INFO":  s.accountInfo,
		"STATZ": func(r *request) (any, error) {
			if name := accountOf(r.Subject); name != "PING" {
				return s.accountStatz(r, name)
			}
			return nil, errNoAnswer // the other subscription answers
		},
	} {
		s.accounts.Subscribe("$SYS.REQ.ACCOUNT.*."+name, "", s.answer(do))
	}
	s.accounts.Subscribe("$SYS.REQ.ACCOUNT.PING.STATZ", "", s.answer(s.allStatz))
	s.events.Subscribe("$SYS.REQ.ACCOUNT.*.CONNS", "", s.answerConns)
	s.accounts.SubscribeHere("$SYS.REQ.USER.*.INFO", s.answer(s.userInfo))
}

func (s *System) accountInfo(r *request) (any, error) {
	name := accountOf(r.Subject)
	info, ok := s.Source.Account(name)
	if !ok {
		//lint:ignore ST1005 the text is nats-server's
		return null, fmt.Errorf("Account %s does not exist", name)
	}
	return &info, nil
}

// accountJsz describes an account's use of streams. The errors are nats-server's.
func (s *System) accountJsz(r *request) (any, error) {
	name := accountOf(r.Subject)
	on := func(option string) bool { return r.options[option] == "true" }
	q := sysapi.JszQuery{Account: name, Streams: on("streams"), Consumers: on("consumer"), DirectConsumers: on("direct_consumer"), Conf: on("config")}
	var all sysapi.Jsz
	switch {
	case !s.Source.Jsz(&q, &all):
		return null, errors.New("jetstream not enabled")
	case s.Host.Account(name) == nil:
		return null, fmt.Errorf("account %q not found", name)
	case len(all.AccountDetails) == 0:
		return null, fmt.Errorf("account %q not jetstream enabled", name)
	}
	return all.AccountDetails[0], nil
}

// allStatz returns the statistics of the accounts that the request names, or of all.
func (s *System) allStatz(r *request) (any, error) {
	var names []string
	if list := r.options["accounts"]; list != "" {
		if err := json.Unmarshal([]byte(list), &names); err != nil {
			return null, fmt.Errorf("accounts is not a list of names: %w", err)
		}
		if len(names) == 0 {
			names = nil
		}
	}
	return s.accountStatz(r, names...)
}

func (s *System) accountStatz(r *request, names ...string) (any, error) {
	unused := r.options["include_unused"] == "true"
	out := sysapi.Accstatz{ID: s.id, Now: time.Now().UTC(), Accounts: []sysapi.AccountStat{}}
	for _, stat := range s.Source.AccountStats(names...) {
		if unused || stat.TotalConns > 0 {
			out.Accounts = append(out.Accounts, stat)
		}
	}
	if len(out.Accounts) == 0 && !unused {
		return nil, errNoAnswer
	}
	return &out, nil
}

// answerConns tells another server how many connections an account has here, if it has any. The answer is sent together
// with the events, to keep their order.
func (s *System) answerConns(m *local.Msg) {
	name := accountOf(m.Subject)
	if acc := s.Host.Account(name); m.Reply == "" || acc == nil || acc.Connections() == 0 {
		return
	}
	for _, stat := range s.Source.AccountStats(name) {
		s.send(s.events, m.Reply, "", func(i *sysapi.ServerInfo) any {
			return &sysapi.ConnsEvent{Event: event(sysapi.TypeConns), Server: i, AccountStat: stat}
		})
	}
}

// userInfo tells a client who it is, based on what the import has added to the header.
func (s *System) userInfo(r *request) (any, error) {
	var who sysapi.ClientInfo
	if err := json.Unmarshal(wire.Field(r.Header, broker.RequestInfo), &who); err != nil {
		return nil, fmt.Errorf("the request does not name the client: %w", err)
	}
	info := s.Host.User(who.ID)
	info.User, info.Account, info.AccountName = who.User, who.Account, who.Account
	if a := s.Host.Account(who.Account); a != nil {
		info.AccountName = a.Title()
	}
	return &info, nil
}
