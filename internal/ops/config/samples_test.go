package config

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// This file makes a valid configuration around any key, for effects_test.go. Its tables are indexed by the end of a
// path; the longest one applies, and ^ stands for the top level.

// forPath returns the entry of a table for a path.
func forPath[V any](table map[string]V, at string) (V, bool) {
	for end, more := "^."+at, true; more; _, end, more = strings.Cut(end, ".") {
		if v, ok := table[end]; ok {
			return v, true
		}
	}
	var none V
	return none, false
}

// refused are keys that the table only has in order to refuse them with a good message, and a part of that message.
var refused = map[string]string{
	"cert_store": "Windows only", "cert_match_by": "Windows only",
	"^.tls.verify_cert_and_check_known_urls":         "routes and gateways only",
	"websocket.tls.verify_cert_and_check_known_urls": "routes and gateways only",
	"mqtt.tls.verify_cert_and_check_known_urls":      "routes and gateways only",
	"cluster.permissions.allow_responses":            "not for routes",
	"cluster.authorization.users":                    "expected a single user",
	"gateway.authorization.users":                    "expected a single user",
	"cluster.authorization.token":                    "expected a single user",
	"gateway.authorization.token":                    "expected a single user",
}

// passive are keys on which the server does not have to act, and what they are for instead.
var passive = map[string]string{
	"server_metadata.<name>": "it is shown by monitoring",
	"websocket.no_tls":       "Validate requires it if there is no tls block",
}

const certificate = "cert_file: a/server.pem, key_file: a/server.key\n"

// siblings are the other keys that a block needs.
var siblings = map[string]string{
	"tls": certificate + "verify: true", "resolver_tls": certificate, "certs": certificate,
	"cluster": "port: 1", "gateway": "port: 1", "leafnodes": "port: 1", "mqtt": "port: 1", "websocket": "port: 1",
	"remotes": "url: 'nats://h'", "proxy": "url: 'http://h'",
	"users": "user: joe", "rate_limits.users": "", "auth_callout": "issuer: " + sampleKeys.account[0] + ", auth_users: [joe]",
	"leafnodes.authorization": "user: joe", "resolver": "type: full",
	"exports": "service: 'x.*.*'", "latency": "subject: x", "trace_dest": "dest: x",
	"imports": "stream { account: B, subject: one }", "stream": "account: B, subject: one", "service": "account: B, subject: one",
}

// siblingsOfKey replace siblings in the block that directly contains a key.
var siblingsOfKey = map[string]string{
	"certs": "", "users.nkey": "", "leafnodes.authorization.users": "", "leafnodes.authorization.nkey": "", "resolver.ttl": "type: cache",
	"tls.verify_and_map": certificate, "resolver.hard_delete": "type: full, allow_delete: true", "exports.stream": "",
	"^.authorization.default_permissions": "users: [{user: joe}]", "<name>.default_permissions": "users: [{user: joe}]",
	"imports.service": "", "imports.share": "service { account: B, subject: one }", "leafnodes.dial_timeout": "remotes: [{url: 'nats://h'}]",
}

// topLevel is what a key needs at the top level, by the first key of its path.
var topLevel = map[string]string{
	"resolver": "operator: op0.jwt", "resolver_preload": "operator: op0.jwt", "resolver_pinned_accounts": "operator: op0.jwt",
	"resolver_tls": "operator: op0.jwt, resolver: 'URL(http://h)'", "websocket": "operator: op0.jwt",
	"http_base_path": "http: 1", "anonymous_dashboard": "http: 1", "logfile_size_limit": "logfile: x", "logfile_max_num": "logfile: x",
	"authorization": "accounts: [one, two]",
}

const exporters = "B { exports: [{stream: '>'}, {service: '>'}] }, one { exports: [{stream: '>'}, {service: '>'}] }, two { exports: [{stream: '>'}, {service: '>'}] }"

// samples are two valid values of keys for which those of their type are not valid.
var samples = map[string][2]string{
	"cert_file": {"a/server.pem", "a/ca.pem"}, "key_file": {"a/server.key", "a/copy.key"}, "ca_file": {"a/ca.pem", "a/server.pem"},
	"cipher_suites":     {"[TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256]", "[TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384]"},
	"curve_preferences": {"[CurveP256]", "[CurveP384]"}, "tls.min_version": {"'1.2'", "'1.3'"}, "resolver_tls.min_version": {"'1.2'", "'1.3'"},
	"pinned_certs":          {"['" + strings.Repeat("a", 64) + "']", "['" + strings.Repeat("b", 64) + "']"},
	"leafnodes.min_version": {"'2.9.0'", "'2.10.0'"}, "rtt_thresholds": {"['1ms']", "['2ms']"}, "compression.mode": {"s2_fast", "s2_best"},
	"routes": {"['nats://a']", "['nats://b']"}, "urls": {"['nats://a']", "['nats://b']"}, "url": {"'http://a'", "'http://b'"},
	"oidc.issuer": {"'http://a'", "'http://b'"}, "mappings": {"{a: b}", "{a: c}"}, "allowed_connection_types": {"MQTT", "STANDARD"},
	"account_token_position": {"2", "3"}, "response_type": {"stream", "chunked"}, "ocsp.mode": {"always", "never"}, "jetstream.sync_interval": {"always", "'1s'"},
	"^.resolver": {"MEMORY", "'URL(http://h)'"}, "operator": {"op0.jwt", "op1.jwt"}, "allowed_algorithms": {"ed25519", "ed25519-nkey"},
	"trusted_keys": sampleKeys.operator, "trusted.key": sampleKeys.user, "users.nkey": sampleKeys.user, "authorization.nkey": sampleKeys.user,
	"<name>.nkey": sampleKeys.account, "auth_callout.issuer": sampleKeys.account, "resolver_pinned_accounts": sampleKeys.account,
	"xkey": sampleKeys.curve, "remotes.nkey": sampleKeys.seed, "resolver_preload.<account>": sampleKeys.accountJWT,
}

var flagSamples = map[string][2]string{
	"cluster": {"nats://h:1", "nats://h:2"}, "routes": {"nats://a", "nats://b"},
	"tlscert": samples["cert_file"], "tlskey": samples["key_file"], "tlscacert": samples["ca_file"],
}

func samplesOf(keys []*key) [2]string {
	if values, ok := forPath(samples, pathOf(keys)); ok {
		return values
	}
	switch k := keys[len(keys)-1]; {
	case k.takes&tBool != 0:
		return [2]string{"true", "false"}
	case len(k.words) > 1:
		return [2]string{k.words[0], k.words[1]}
	case k.takes&tDur != 0 && k.name == "lame_duck_duration":
		return [2]string{"'1m'", "'3m'"}
	case k.takes&tDur != 0:
		return [2]string{"'7s'", "'8s'"}
	case k.takes&(tInt|tHostPort) != 0:
		return [2]string{"50", "60"}
	case k.takes&(tStr|tAny) != 0:
		return [2]string{"one", "two"}
	}
	return [2]string{"[one]", "[two]"}
}

// sampleFile returns a configuration in which the last of keys has the value.
func sampleFile(keys []*key, value string) string {
	text := ""
	for i := len(keys) - 1; i >= 0; i-- {
		k := keys[i]
		if i < len(keys)-1 {
			others, ok := forPath(siblingsOfKey, pathOf(keys[:i+2]))
			if !ok {
				others, _ = forPath(siblings, pathOf(keys[:i+1]))
			}
			if i == 0 && k.name == "accounts" {
				others = exporters
			}
			if value = "{\n" + others + "\n" + text + "\n}"; k.takes&tMap == 0 {
				value = "[" + value + "]"
			}
		}
		name := strings.NewReplacer("<flag>", FlagScopedAcks, "<", "", ">", "").Replace(k.name)
		text = name + ": " + value
	}
	return topLevel[keys[0].name] + "\n" + text + "\n"
}

var sampleKeys = func() (s struct{ operator, operatorJWT, account, accountJWT, user, seed, curve [2]string }) {
	for i := range 2 {
		operator, account, user := must(nkeys.CreateOperator()), must(nkeys.CreateAccount()), must(nkeys.CreateUser())
		s.operator[i], s.account[i], s.user[i] = must(operator.PublicKey()), must(account.PublicKey()), must(user.PublicKey())
		s.seed[i], s.curve[i] = string(must(user.Seed())), must(must(nkeys.CreateCurveKeys()).PublicKey())
		s.operatorJWT[i] = must(jwt.NewOperatorClaims(s.operator[i]).Encode(operator))
		s.accountJWT[i] = must(jwt.NewAccountClaims(s.account[i]).Encode(operator))
	}
	return s
}()

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// makeSampleFiles writes the files that the samples name to the working directory.
func makeSampleFiles(t *testing.T) {
	makeCertificates(t, "a")
	write(t, filepath.Join("a", "copy.key"), must(os.ReadFile(filepath.Join("a", "server.key"))))
	for i, text := range sampleKeys.operatorJWT {
		write(t, fmt.Sprintf("op%d.jwt", i), []byte(text))
	}
}
