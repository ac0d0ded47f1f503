package config

import (
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/engine/authn"
)

// Change is one option that differs between two configurations.
type Change struct {
	Name string // path of the key
	// Old and New are what to show of the values; empty for options that are
	// too large to show or hold secrets.
	Old, New string
}

// String is the change as a log line has it.
func (c Change) String() string {
	if c.Old == "" && c.New == "" {
		return c.Name
	}
	return fmt.Sprintf("%s = %s, was %s", c.Name, c.New, c.Old)
}

// option is one row of what Diff compares.
type option struct {
	name   string
	reload bool
	hidden bool // not shown
	get    func(o *Options) any
}

// options is every key of the top level that is served, as one value each.
// Keys that share a field (host and listen) are one option.
func options() []option {
	var all []option
	for _, k := range top.keys {
		if k.bind == nil {
			continue
		}
		all = append(all, option{k.name, k.reload, k.secret, func(o *Options) any {
			return reflect.ValueOf(k.bind(o)).Elem().Interface()
		}})
	}
	shown := func(name string, reload bool, get func(o *Options) any) {
		all = append(all, option{name, reload, false, get})
	}
	hidden := func(name string, reload bool, get func(o *Options) any) {
		all = append(all, option{name, reload, true, get})
	}
	shown("http_host", false, func(o *Options) any { return o.HTTPHost })
	shown("dont_listen", false, func(o *Options) any { return o.DontListen })
	shown("trace_verbose", true, func(o *Options) any { return o.TraceVerbose })
	shown("trace_headers", true, func(o *Options) any { return o.TraceHeaders })
	shown("log_format", false, func(o *Options) any { return o.LogFormat })
	hidden("server_metadata", true, func(o *Options) any { return o.Metadata })
	hidden("default_js_domain", false, func(o *Options) any { return o.DefaultDomains })
	hidden("feature_flags", false, func(o *Options) any { return o.FeatureFlags })
	hidden("mappings", true, func(o *Options) any { return o.Mappings })
	hidden("operator", false, func(o *Options) any { return o.Operator.identities() })
	hidden("operator", true, func(o *Options) any { return o.Operator.JWTs })
	hidden("resolver.type", false, func(o *Options) any { return o.Operator.Resolver.Type })
	hidden("resolver.dir", false, func(o *Options) any { return o.Operator.Resolver.Dir })
	hidden("resolver", true, func(o *Options) any { return o.Operator.Resolver })
	hidden("resolver_preload", true, func(o *Options) any { return o.Operator.Preload })
	hidden("rate_limits", true, func(o *Options) any { return o.RateLimits })
	hidden("accounts", true, func(o *Options) any { return o.Accounts })
	hidden("tls", true, func(o *Options) any { return o.TLS })
	hidden("ocsp", true, func(o *Options) any { return o.OCSP })
	hidden("ocsp_cache", true, func(o *Options) any { return o.OCSPCache })
	hidden("proxies", true, func(o *Options) any { return o.Auth.TrustedProxies })
	hidden("authorization", true, func(o *Options) any {
		a := o.Auth
		// Options of their own.
		a.TrustedProxies, a.OpenToRest, a.NoAuthUser, a.VerifyAndMap = nil, false, "", false
		return a
	})
	return slices.Concat(all, clusterOptions(), gatewayOptions(), leafOptions(), mqttOptions(), websocketOptions(), streamOptions())
}

// options are the keys of a block that are bound to a field. block finds the block in the options.
func (s *schema) options(prefix string, reloads func(*key) bool, block func(*Options) any) []option {
	var all []option
	for _, k := range s.keys {
		if k.bind != nil {
			all = append(all, option{prefix + k.name, reloads(k), k.secret, func(o *Options) any {
				return reflect.ValueOf(k.bind(block(o))).Elem().Interface()
			}})
		}
	}
	return all
}

func neverReloads(*key) bool { return false }

// clusterOptions are the keys of the cluster block. A server without a port
// for routes is in no cluster, whatever else the block says.
func clusterOptions() []option {
	cluster := func(o *Options) *Cluster {
		if !o.Cluster.Enabled() {
			return new(Cluster)
		}
		return &o.Cluster
	}
	all := clusterKeys.options("cluster.", func(k *key) bool { return !k.restart }, func(o *Options) any { return cluster(o) })
	return append(all,
		option{"cluster.routes", true, false, func(o *Options) any { return sortedRoutes(cluster(o).Routes) }},
		option{"cluster.authorization", true, true, func(o *Options) any {
			c := cluster(o)
			return [4]any{c.Username, c.Password, c.AuthTimeout, c.ClosedBy}
		}},
		option{"cluster.tls", true, true, func(o *Options) any { return cluster(o).TLS }},
		option{"cluster.permissions", true, true, func(o *Options) any { return cluster(o).Permissions }},
		option{"cluster.compression", true, false, func(o *Options) any { return cluster(o).Compression }},
	)
}

// gatewayOptions are the keys of the gateway block. Of them only TLS may change, which may neither
// come nor go.
func gatewayOptions() []option {
	all := gatewayKeys.options("gateway.", neverReloads, func(o *Options) any { return &o.Gateway })
	remotes := func(o *Options, tls bool) any {
		list := o.Gateway.clone().Remotes
		for _, r := range list {
			if r.TLS != nil && tls {
				r.URLs = nil
			} else if r.TLS != nil {
				r.TLS = new(tlsconf.Options)
			}
		}
		return list
	}
	return append(all,
		option{"gateway.authorization", false, true, func(o *Options) any {
			g := &o.Gateway
			return [4]any{g.Username, g.Password, g.AuthTimeout, g.ClosedBy}
		}},
		option{"gateway.compression", false, false, func(o *Options) any { return o.Gateway.Compression }},
		option{"gateway.gateways", false, true, func(o *Options) any { return remotes(o, false) }},
		option{"gateway.tls", false, true, func(o *Options) any { return o.Gateway.TLS != nil }},
		option{"gateway.tls", true, true, func(o *Options) any { return [2]any{o.Gateway.TLS, remotes(o, true)} }},
	)
}

// websocketOptions are the keys of the websocket block. Of them only TLS may change, which may neither
// come nor go.
func websocketOptions() []option {
	block := func(o *Options) *WebSocket {
		if !o.WebSocket.Enabled() { // whatever else the block says
			return new(WebSocket)
		}
		return &o.WebSocket
	}
	all := websocketKeys.options("websocket.", neverReloads, func(o *Options) any { return block(o) })
	return append(all,
		option{"websocket.handshake_timeout", false, false, func(o *Options) any { return block(o).HandshakeTimeout }},
		option{"websocket.headers", false, true, func(o *Options) any { return block(o).Headers }},
		option{"websocket.authorization", false, true, func(o *Options) any {
			a := block(o).Auth
			a.NoAuthUser = "" // an option of its own
			return a
		}},
		option{"websocket.tls", false, true, func(o *Options) any { return block(o).TLS != nil }},
		option{"websocket.tls", true, true, func(o *Options) any { return block(o).TLS }},
	)
}

// streamOptions are the keys of the jetstream block.
func streamOptions() []option {
	var all []option
	for _, k := range jetStreamKeys.keys {
		if k.bind != nil && k.name != "store_dir" {
			all = append(all, option{"jetstream." + k.name, !k.restart, k.secret, func(o *Options) any {
				return reflect.ValueOf(k.bind(o)).Elem().Interface()
			}})
		}
	}
	one := func(name string, reload bool, get func(s *Streams) any) {
		all = append(all, option{"jetstream." + name, reload, false, func(o *Options) any { return get(&o.Streams) }})
	}
	one("max_memory_store", true, func(s *Streams) any { return s.MaxMemory })
	one("max_file_store", true, func(s *Streams) any { return s.MaxStorage })
	one("strict", false, func(s *Streams) any { return !s.Lenient })
	one("max_buffered_size", false, func(s *Streams) any { return s.MaxBufferedSize })
	one("sync_interval", false, func(s *Streams) any { return s.SyncInterval })
	one("limits.max_ack_pending", true, func(s *Streams) any { return s.MaxAckPending })
	one("limits.max_request_batch", true, func(s *Streams) any { return s.MaxRequestBatch })
	one("limits.duplicate_window", true, func(s *Streams) any { return s.DuplicateWindow })
	one("limits.default_max_consumers", true, func(s *Streams) any { return s.MaxConsumers })
	one("limits.max_ha_assets", true, func(s *Streams) any { return s.MaxHAAssets })
	one("limits.batch.max_inflight_per_stream", true, func(s *Streams) any { return s.Batches.MaxPerStream })
	one("limits.batch.max_inflight_total", true, func(s *Streams) any { return s.Batches.MaxTotal })
	one("limits.batch.max_msgs", true, func(s *Streams) any { return s.Batches.MaxMsgs })
	one("limits.batch.timeout", true, func(s *Streams) any { return s.Batches.Timeout })
	return all
}

// routeURLs are compared with their credentials and shown without passwords.
// Their order means nothing.
type routeURLs []*url.URL

func sortedRoutes(urls []*url.URL) routeURLs {
	sorted := slices.DeleteFunc(slices.Clone(urls), func(u *url.URL) bool { return u == nil })
	slices.SortFunc(sorted, func(a, b *url.URL) int { return strings.Compare(a.String(), b.String()) })
	return sorted
}

// Diff names every option that differs between two configurations that both
// have their defaults: those that a running server takes over, and those that
// only a restart can change. If there is one of the latter, the whole reload is
// to be refused.
func Diff(old, new *Options) (changes, unsupported []Change) {
	joins := old.Cluster.Enabled() != new.Cluster.Enabled()
	opens := old.MQTT.Enabled() != new.MQTT.Enabled()
	unites := old.Gateway.Enabled() != new.Gateway.Enabled()
	edges := old.LeafNodes.Enabled() != new.LeafNodes.Enabled()
	browses := old.WebSocket.Enabled() != new.WebSocket.Enabled()
	for _, opt := range options() {
		if edges && strings.HasPrefix(opt.name, "leafnodes.") {
			continue
		}
		if opens && strings.HasPrefix(opt.name, "mqtt.") && opt.name != "mqtt.port" ||
			browses && strings.HasPrefix(opt.name, "websocket.") && opt.name != "websocket.port" {
			continue
		}
		if unites && strings.HasPrefix(opt.name, "gateway.") && opt.name != "gateway.port" {
			continue
		}
		if joins && strings.HasPrefix(opt.name, "cluster.") && opt.name != "cluster.port" {
			continue // the port says it: joining or leaving takes a restart
		}
		a, b := opt.get(old), opt.get(new)
		if same(a, b) {
			continue
		}
		c := Change{Name: opt.name}
		if !opt.hidden {
			c.Old, c.New = shownValue(a), shownValue(b)
		}
		opened := opt.name == "websocket.port" && browses && new.WebSocket.Enabled()
		if opt.reload || opened || opt.name == "no_auth_user" && closesDoor(old, new) || opt.name == "store_dir" && !(old.JetStream && new.JetStream) {
			changes = append(changes, c)
		} else {
			unsupported = append(unsupported, c)
		}
	}
	return changes, append(unsupported, remoteUnsupported(old, new)...)
}

// ErrRestart is in the error of a reload whose configuration is valid, but which takes a restart.
var ErrRestart = errors.New("config reload not supported")

// CheckReload returns the changes from old to new, or why a running server cannot make them. Both have their defaults.
func CheckReload(old, new *Options) ([]Change, error) {
	changes, unsupported := Diff(old, new)
	var errs []error
	for _, c := range unsupported {
		errs = append(errs, fmt.Errorf("%w for %s: it takes a restart", ErrRestart, c.Name))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	v := validation{o: new}
	for _, name := range new.Cluster.Accounts {
		if !slices.Contains(old.Cluster.Accounts, name) && !v.hasAccount(name) {
			return nil, fmt.Errorf("unable to add account %q to the list of dedicated routes: account missing", name)
		}
	}
	return changes, nil
}

// closesDoor says that no_auth_user goes together with the user it named, or alone if that is
// an nkey: a password can be put in force without a restart.
func closesDoor(old, new *Options) bool {
	return new.Auth.NoAuthUser == "" && !slices.ContainsFunc(new.Auth.Users, func(u *authn.User) bool { return u.Name == old.Auth.NoAuthUser })
}

// same treats an empty list as no list: a file that says "tags: []" changes
// nothing over one that does not name them. Inside a value the difference
// counts, because permissions that allow nothing are not those that allow all.
func same(a, b any) bool {
	x, y := reflect.ValueOf(a), reflect.ValueOf(b)
	switch x.Kind() {
	case reflect.Slice, reflect.Map:
		if x.Len() == 0 && y.Len() == 0 {
			return true
		}
	}
	return reflect.DeepEqual(a, b)
}

// shownMax keeps one change on one line of a log.
const shownMax = 200

func shownValue(v any) string {
	var s string
	switch v := v.(type) {
	case string:
		s = strconv.Quote(v)
	case []string:
		s = "[" + strings.Join(v, ", ") + "]"
	case routeURLs:
		s = "[" + strings.Join(redactedURLs(v), ", ") + "]"
	case time.Duration:
		s = v.String()
	default:
		s = fmt.Sprint(v)
	}
	if len(s) > shownMax {
		s = s[:shownMax] + "..."
	}
	return s
}
