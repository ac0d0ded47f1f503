package config

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/proto/conflang"
)

// Cautions returns a warning for each setting that has no effect, or perhaps not the intended one. Unlike Warnings,
// they do not make -t fail, because nats-server accepts the same file. It expects SetDefaults to have been called.
func (o *Options) Cautions() (list []string) {
	for _, n := range o.Notes {
		list = append(list, n.String())
	}
	if off := o.StreamsOff(); off != "" {
		list = append(list, off)
	}
	for _, k := range slices.Concat(o.LaterKeys, o.unmetNeeds()) {
		list = append(list, k.String())
	}
	return list
}

// ignore records that a key has no effect. Each path is recorded once, so that a thousand accounts do not cause a
// thousand warnings.
func (o *Options) ignore(path string, at conflang.Pos, why string) {
	if len(o.Later) < problemsMax && !slices.Contains(o.Later, path) {
		o.Later, o.LaterKeys = append(o.Later, path), append(o.LaterKeys, LaterKey{Path: path, Area: why, Pos: at})
	}
}

// Keys of a tls block that have no effect on some kinds of connections.
const (
	notOnListeners = "insecure connection_rate_limit "
	notOnDialers   = "verify_and_map verify_cert_and_check_known_urls connection_rate_limit pinned_certs "
)

// misplaced lists, for blocks that share their keys with other blocks, the keys that have no effect there.
var misplaced = map[string]string{
	"tls":                         "insecure",
	"websocket.tls":               notOnListeners + "handshake_first timeout",
	"mqtt.tls":                    notOnListeners + "handshake_first",
	"leafnodes.tls":               notOnListeners + "verify_cert_and_check_known_urls",
	"cluster.tls":                 "connection_rate_limit handshake_first",
	"gateway.tls":                 "connection_rate_limit handshake_first",
	"gateway.gateways.tls":        notOnDialers + "handshake_first",
	"leafnodes.remotes.tls":       notOnDialers,
	"leafnodes.remotes.proxy.tls": notOnDialers + "handshake_first timeout",
	"resolver_tls":                notOnDialers + "handshake_first timeout",

	"cluster.authorization":                     "oidc auth_callout",
	"cluster.authorization.default_permissions": "allow_responses",
	"gateway.authorization":                     "oidc auth_callout default_permissions",
}

// whyIgnored returns why the key k at path has no effect with the value v, or "" if it has one or asks for nothing.
func whyIgnored(k *key, path string, v *conflang.Value) string {
	block := strings.TrimSuffix(path, "."+k.name)
	keys := strings.Fields(misplaced[block])
	// Wherever a server dials, it verifies the other side; routes and gateways also do so when they accept.
	verifies := block == "cluster.tls" || block == "gateway.tls" || slices.Contains(keys, "pinned_certs")
	switch {
	case k.name == "verify" && verifies && !v.Bool:
		return "the other side's certificate is always required here, and verified unless insecure is set"
	case switchedOff(v):
		return ""
	case k.name == "auth_callout" && slices.Contains(keys, k.name):
		return "it is for clients, and no other server can connect until it is removed"
	case slices.Contains(keys, k.name):
		return "it does not apply to these connections"
	}
	return k.ignored
}

// need is a condition without which some keys have no effect.
type need struct {
	met  bool
	keys string // paths, separated by spaces
	why  string
}

// unmetNeeds returns the keys that have no effect because another setting is missing. That is only known once the flags
// have been applied.
func (o *Options) unmetNeeds() (list []LaterKey) {
	r := &o.Operator.Resolver
	needs := []need{
		{o.Cluster.Enabled() || !o.setsMoreThanName("cluster"), "cluster", "it has no listen or port, so this server joins no cluster"},
		{o.Gateway.Enabled() || !o.setsMoreThanName("gateway"), "gateway", "it has no listen or port"},
		{o.MQTT.Enabled() || !o.setsMoreThanName("mqtt"), "mqtt", "it has no listen or port"},
		{o.WebSocket.Enabled() || !o.setsMoreThanName("websocket"), "websocket", "it has no listen or port"},
		{o.LeafNodes.Port != 0, "leafnodes.authorization leafnodes.tls leafnodes.advertise leafnodes.min_version", "leafnodes has no listen or port"},
		{o.HTTPPort != 0 || o.HTTPSPort != 0, "http_base_path anonymous_dashboard", "there is no monitoring port"},
		{o.LogFile != "", "logfile_size_limit logfile_max_num", "there is no logfile"},
		{o.Operator.On(), "resolver resolver_preload resolver_pinned_accounts websocket.jwt_cookie", "there is no operator"},
		{o.Operator.On() || o.Auth.Callout == nil || o.AllowsV1JWTs(), "allowed_algorithms", "without an operator, JWTs from the auth callout service may have either version"},
		{r.Type == ResolverURL, "resolver_tls", "the resolver is not a URL"},
		{r.Type != ResolverMemory, "resolver.dir resolver.limit resolver.ttl resolver.timeout", "the resolver is in memory"},
		{r.Type == ResolverFull, "resolver.interval", "the type of the resolver is not full"},
	}
	listeners := map[string]*tlsconf.Options{"tls": o.TLS, "websocket.tls": o.WebSocket.TLS, "mqtt.tls": o.MQTT.TLS, "leafnodes.tls": o.LeafNodes.TLS}
	for _, block := range slices.Sorted(maps.Keys(listeners)) {
		t := cmp.Or(listeners[block], new(tlsconf.Options))
		needs = append(needs, need{!t.AskRevoked || t.RequestsCertificate(), block + ".ocsp_peer", "no certificate is requested; set verify, too"})
	}
	for _, n := range needs {
		for path := range strings.FieldsSeq(n.keys) {
			at, set := o.places[path]
			if !n.met && (set || o.setsMoreThanName(path)) { // flags set the keys of a block without the block
				list = append(list, LaterKey{Path: path, Area: n.why, Pos: at})
			}
		}
	}
	return list
}

// setsMoreThanName reports whether a block has keys other than its name, which is also valid without a port.
func (o *Options) setsMoreThanName(block string) bool {
	for path := range o.places {
		if key, ok := strings.CutPrefix(path, block+"."); ok && key != "name" {
			return true
		}
	}
	return false
}
