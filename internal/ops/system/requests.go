package system

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"dunlin/internal/engine/local"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/proto/wire"
)

// request is a parsed request that is meant for this server.
type request struct {
	*local.Msg
	ctx     context.Context
	options options
}

// options are the body of a request, by lower-case key, with each value as text.
type options map[string]string

// work returns the data of an answer. If data is nil, it is omitted; null is written.
type work func(r *request) (data any, err error)

// errNoAnswer is for requests that this server must not answer.
var errNoAnswer = errors.New("no answer")

var null = json.RawMessage("null")

// answer turns do into a handler.
func (s *System) answer(do work) local.Handler {
	return func(m *local.Msg) {
		if m.Reply == "" {
			return
		}
		r := request{Msg: m, ctx: s.Group.Context()}
		if ok, err := s.read(&r); err != nil {
			s.fail(m, http.StatusBadRequest, nil, err)
			return
		} else if !ok {
			return
		}
		data, err := do(&r)
		switch {
		case errors.Is(err, errNoAnswer):
		case err != nil:
			none := null
			if data == nil { // the request returns no data
				none = nil
			}
			s.fail(m, http.StatusInternalServerError, none, err)
		default:
			s.succeed(m, data)
		}
	}
}

func (s *System) fail(m *local.Msg, code int, data json.RawMessage, err error) {
	s.reply(m, nil, &sysapi.Response{Server: s.info(), Data: data, Error: &sysapi.ResponseError{Code: code, Description: err.Error()}})
}

func (s *System) succeed(m *local.Msg, data any) {
	out := sysapi.Response{Server: s.info()}
	if data != nil {
		text, err := json.Marshal(data)
		if err != nil {
			s.fail(m, http.StatusInternalServerError, null, err)
			return
		}
		out.Data = text
	}
	s.reply(m, m.Header, &out)
}

// reply sends v, compressed if the header of the request asks for that.
func (s *System) reply(m *local.Msg, header []byte, v any) {
	text, err := json.Marshal(v)
	if err != nil {
		s.Log.Error("Cannot encode a response", "subject", m.Subject, "error", err)
		return
	}
	m.Respond(local.Encode(string(wire.Field(header, "Accept-Encoding")), text))
}

// read parses the body of r; it returns false if the request is for other servers.
func (s *System) read(r *request) (mine bool, err error) {
	var filter sysapi.ServerFilter
	if r.options, filter, err = parse(r.Payload); err != nil {
		return false, err
	}
	return s.isFor(&filter), nil
}

// parse parses the body of a request. An empty body is a request without options.
func parse(body []byte) (all options, filter sysapi.ServerFilter, err error) {
	if body = bytes.TrimSpace(body); len(body) == 0 {
		return nil, filter, nil
	}
	if err := json.Unmarshal(body, &filter); err != nil {
		return nil, filter, err
	}
	var values map[string]json.RawMessage
	if err := json.Unmarshal(body, &values); err != nil {
		return nil, filter, err
	}
	all = make(options, len(values))
	for key, value := range values {
		text := string(value)
		if text == "null" {
			continue
		}
		if text[0] == '"' {
			if err := json.Unmarshal(value, &text); err != nil {
				return nil, filter, err
			}
		}
		all[strings.ToLower(key)] = text
	}
	return all, filter, nil
}

// isFor reports whether a request with that filter is for this server.
func (s *System) isFor(f *sysapi.ServerFilter) bool {
	i := s.Host.ServerInfo()
	fits := strings.Contains
	if f.Exact {
		fits = func(text, wanted string) bool { return wanted == "" || text == wanted }
	}
	for _, tag := range f.Tags {
		if !slices.ContainsFunc(i.Tags, func(own string) bool { return strings.EqualFold(own, tag) }) {
			return false
		}
	}
	return fits(i.Name, f.Name) && fits(i.Host, f.Host) && fits(i.Cluster, f.Cluster) && (f.Domain == "" || f.Domain == i.Domain)
}

// names are the keys of requests that differ from the corresponding HTTP parameters.
var names = map[string]map[string]string{
	"/connz":    {"subscriptions": "subs"},
	"/subsz":    {"subscriptions": "subs", "account": "acc"},
	"/routez":   {"subscriptions": "subs"},
	"/gatewayz": {"name": "gw_name", "accounts": "accs", "account_name": "acc_name", "subscriptions": "subs"},
	"/leafz":    {"subscriptions": "subs", "account": "acc"},
	"/accountz": {"account": "acc"},
	"/raftz":    {"account": "acc"},
	"/jsz": {"account": "acc", "consumer": "consumers", "direct_consumer": "direct-consumers",
		"leader_only": "leader-only", "stream_leader_only": "stream-leader-only"},
}

// states are the states of connections, by their number.
var states = map[string]string{"0": "open", "1": "closed", "2": "all"}

// query converts o into a query for the endpoint at path.
func (o options) query(path string) url.Values {
	q := url.Values{}
	for key, value := range o {
		if name := names[path][key]; name != "" {
			key = name
		}
		if key == "state" && states[value] != "" {
			value = states[value]
		}
		q.Set(key, value)
	}
	if on, _ := strconv.ParseBool(o["subscriptions_detail"]); on {
		q.Set("subs", "detail")
	}
	return q
}

// endpoint returns the same data as the monitoring endpoint at path. The parameters from more override the request.
func (s *System) endpoint(path string, more func(r *request) url.Values) work {
	return func(r *request) (any, error) {
		q := r.options.query(path)
		if more != nil {
			maps.Copy(q, more(r))
		}
		data, err := s.Monitor.Ask(r.ctx, path, q)
		if err != nil {
			if strings.HasPrefix(err.Error(), "filtered response") {
				err = errNoAnswer // of another server
			}
			return null, err
		}
		return data, nil
	}
}

// serveRequests subscribes to all requests.
func (s *System) serveRequests() {
	short := map[string]local.Handler{
		"IDZ": s.idz, "STATSZ": s.answerStatsz,
		"VARZ":      s.answer(func(*request) (any, error) { return s.Monitor.Varz(), nil }),
		"HEALTHZ":   s.answer(func(r *request) (any, error) { return s.Monitor.Health(r.options.query("/healthz")), nil }),
		"EXPVARZ":   s.answer(s.endpoint("/debug/vars", nil)),
		"IPQUEUESZ": s.answer(s.endpoint("/ipqueuesz", nil)),
		"RAFTZ":     s.answer(s.raftz),
		"GATEWAYZ":  s.answer(s.endpoint("/gatewayz", nil)),
		"LEAFZ":     s.answer(s.endpoint("/leafz", nil)),
		"HISTORYZ":  s.answer(func(*request) (any, error) { return s.History(), nil }),
	}
	for name, h := range short {
		s.onServer(s.events, name, h)
	}
	for _, name := range []string{"CONNZ", "SUBSZ", "ROUTEZ", "ACCOUNTZ", "JSZ"} {
		s.onServer(s.long, name, s.answer(s.endpoint("/"+strings.ToLower(name), nil)))
	}
	s.onServer(s.slow, "PROFILEZ", s.answer(s.profilez))
	s.events.Subscribe("$SYS.REQ.SERVER.PING", "", s.answerStatsz)
	s.serveAccounts()
	s.serveControl()
	s.serveSubscribers()
}

// onServer makes by answer a request to this server, or to all servers.
func (s *System) onServer(by *local.Client, name string, h local.Handler) {
	by.Subscribe("$SYS.REQ.SERVER."+s.id+"."+name, "", h)
	by.Subscribe("$SYS.REQ.SERVER.PING."+name, "", h)
}

func (s *System) idz(m *local.Msg) {
	i := s.Host.ServerInfo()
	s.reply(m, nil, &sysapi.ServerID{Name: i.Name, Host: i.Host, ID: i.ID})
}

// answerStatsz answers without the usual envelope. If the request has no reply subject, the figures are published for
// all servers.
func (s *System) answerStatsz(m *local.Msg) {
	r := request{Msg: m}
	switch mine, err := s.read(&r); {
	case err != nil:
		s.fail(m, http.StatusBadRequest, nil, err)
	case !mine:
	case m.Reply == "":
		s.TellStatsz()
	default:
		s.reply(m, nil, &sysapi.StatszEvent{Server: s.info(), Stats: s.statsz()})
	}
}

// raftz returns {} if this server shares no streams with others.
func (s *System) raftz(r *request) (any, error) {
	q := r.options.query("/raftz")
	if groups := s.Source.Raftz(q.Get("acc"), q.Get("group")); groups != nil {
		return groups, nil
	}
	return json.RawMessage("{}"), nil
}
