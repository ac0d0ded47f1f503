package config

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dunlin/internal/base/tlsconf"
	"dunlin/internal/proto/conflang"
	"dunlin/internal/testkit/uses"
)

// TestNoKeyIsSilentlyIgnored sets each key, in each block that can contain it, to two values. Either the two files give
// different options, in a field that the server acts on, or a warning names the key.
func TestNoKeyIsSilentlyIgnored(t *testing.T) {
	e := newEffects(t)
	count := 0
	eachPath(nil, &top, func(keys []*key) {
		count++
		if problem := e.judge(keys); problem != "" {
			t.Errorf("%s: %s", pathOf(keys), problem)
		}
	})
	if count < 500 {
		t.Errorf("only %d keys were tried", count)
	}
}

// TestSilentKeysAreNoticed tests the test above, with keys that a careless change might add.
func TestSilentKeysAreNoticed(t *testing.T) {
	e := newEffects(t)
	silent := map[string]*key{
		"stored nowhere":   {name: "novelty", takes: tBool},
		"read by nobody":   {name: "novelty", takes: tBool, bind: opt(func(o *Options) any { return &o.DisableSublistCache })},
		"only in /varz":    {name: "novelty", takes: tStr, set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.Metadata = map[string]string{v.Str: ""} })},
		"for another port": {name: "novelty", takes: tInt, set: setOpt(func(_ *reader, o *Options, v *conflang.Value) { o.MQTT.TLS = &tlsconf.Options{RateLimit: v.Int} })},
	}
	top.find("") // fills byName
	t.Cleanup(func() { delete(top.byName, "novelty") })
	for name, k := range silent {
		top.byName["novelty"] = k
		if problem := e.judge([]*key{k}); !strings.Contains(problem, "no warning") {
			t.Errorf("a key that is %s: %q", name, problem)
		}
	}
}

// TestNoFlagIsSilentlyIgnored is the same for the command line.
func TestNoFlagIsSilentlyIgnored(t *testing.T) {
	e := newEffects(t)
	for _, d := range optionFlags {
		name := d.names[len(d.names)-1]
		values, ok := flagSamples[name]
		if !ok {
			values = map[conflang.Kind][2]string{conflang.Bool: {"true", "false"}, conflang.Int: {"100", "200"}, conflang.String: {"one", "two"}}[d.kind]
		}
		var both [2]*Options
		for i, value := range values {
			args := []string{"--cluster=nats://h:1", "--tlscert=a/server.pem", "--tlskey=a/server.key", "--" + name + "=" + value}
			f, err := ParseFlags(args)
			if both[i] = New(); err == nil {
				err = f.Apply(both[i])
			}
			if err != nil {
				t.Fatalf("%s: %v", args, err)
			}
			both[i].SetDefaults()
		}
		if changed := changedFields(both); !slices.ContainsFunc(changed, e.isActedOn) {
			t.Errorf("--%s changes %v, on which nothing acts", name, changed)
		}
	}
}

// eachPath calls f for each key that takes a value of its own, with the keys of the blocks around it.
func eachPath(outer []*key, s *schema, f func(keys []*key)) {
	for _, k := range append(slices.Clone(s.keys), s.free) {
		if k == nil {
			continue
		}
		keys := append(slices.Clone(outer), k)
		if k.inner == nil || k.takes&^(tMap|tArray) != 0 {
			f(keys)
		}
		if k.inner != nil {
			eachPath(keys, k.inner, f)
		}
	}
}

func pathOf(keys []*key) string {
	var names []string
	for _, k := range keys {
		names = append(names, k.name)
	}
	return strings.Join(names, ".")
}

type effects struct{ index uses.Index }

func newEffects(t *testing.T) *effects {
	e := &effects{uses.Load(t)}
	t.Chdir(t.TempDir())
	makeSampleFiles(t)
	return e
}

// judge returns what is wrong with the last of keys, or "".
func (e *effects) judge(keys []*key) string {
	at := pathOf(keys)
	var both [2]*Options
	for i, value := range samplesOf(keys) {
		text := sampleFile(keys, value)
		o, err := Parse("x.conf", []byte(text))
		for n := range keys {
			if want, ok := forPath(refused, pathOf(keys[:n+1])); ok && err != nil && strings.Contains(err.Error(), want) {
				return ""
			}
		}
		if err != nil {
			return fmt.Sprintf("add it to the tables in samples_test.go; this file is refused:\n%s\n%v", text, err)
		}
		o.SetDefaults()
		if warnsAbout(o, at) {
			return ""
		}
		if unmet := o.unmetNeeds(); len(unmet) > 0 {
			return fmt.Sprintf("add what it needs to the tables in samples_test.go: %v", unmet)
		}
		both[i] = o
	}
	changed := changedFields(both)
	if _, ok := forPath(passive, at); ok && len(changed) > 0 || slices.ContainsFunc(changed, e.isActedOn) {
		return ""
	}
	return fmt.Sprintf("there is no warning, and nothing acts on the fields that it changes: %v", changed)
}

// warnsAbout reports whether -t and the log say that the key at this path, or its block, has no effect.
func warnsAbout(o *Options, at string) bool {
	var texts []string
	for _, w := range slices.Concat(o.Warnings, o.Notes) {
		texts = append(texts, w.Msg)
	}
	for _, k := range o.LaterKeys {
		if strings.HasPrefix(at+".", k.Path+".") && slices.Contains(o.Cautions(), k.String()) {
			return true
		}
	}
	name := at[strings.LastIndexByte(at, '.')+1:]
	return slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(text, name) && strings.Contains(text, "no effect") })
}

// field is the way from Options to one value.
type field []uses.Member

func (f field) String() string {
	var names []string
	for _, m := range f {
		names = append(names, m.Name)
	}
	return strings.Join(names, ".")
}

// changedFields returns the innermost fields in which two options differ.
func changedFields(both [2]*Options) (changed []field) {
	var compare func(at field, a, b reflect.Value)
	compare = func(at field, a, b reflect.Value) {
		switch kind := a.Kind(); {
		case reflect.DeepEqual(a.Interface(), b.Interface()):
		case kind == reflect.Pointer && !a.IsNil() && !b.IsNil():
			compare(at, a.Elem(), b.Elem())
		case kind == reflect.Slice && a.Len() == b.Len():
			for i := range a.Len() {
				compare(at, a.Index(i), b.Index(i))
			}
		case kind == reflect.Struct && strings.HasPrefix(a.Type().PkgPath(), "dunlin/"):
			for i := range a.NumField() {
				if f := a.Type().Field(i); f.IsExported() && !slices.Contains(notSettings, f.Name) {
					compare(append(slices.Clone(at), uses.Of(a.Type(), f.Name)), a.Field(i), b.Field(i))
				}
			}
		default:
			changed = append(changed, at)
		}
	}
	compare(nil, reflect.ValueOf(both[0]), reflect.ValueOf(both[1]))
	return changed
}

var notSettings = []string{"ConfigDigest", "Later", "LaterKeys", "Warnings", "Notes"}

// isActedOn reports whether the server reads f and each field on the way to it.
func (e *effects) isActedOn(f field) bool {
	for _, m := range f {
		if !slices.ContainsFunc(e.index[m], e.acts) {
			return false
		}
	}
	last := f[len(f)-1]
	if filepath.Base(last.Package) != "tlsconf" || last.Type != "Options" || !slices.Contains(perConnectionKind, last.Name) {
		return true
	}
	files := tlsWiring[f[:len(f)-1].String()]
	return slices.ContainsFunc(e.index[last], func(s uses.Site) bool {
		return e.acts(s) && slices.Contains(files, strings.TrimPrefix(s.File, "dunlin/"))
	})
}

// perConnectionKind are the fields of a tls block that are not part of a tls.Config. Each kind of connection has to
// implement them itself, in the files that tlsWiring lists for its block.
var perConnectionKind = []string{"Insecure", "VerifyAndMap", "CheckKnownURLs", "Timeout", "RateLimit", "PinnedCerts", "HandshakeFirst", "HandshakeFirstFallback"}

var tlsWiring = map[string][]string{
	"TLS":                         {"server/rules.go", "server/ocsp.go"},
	"WebSocket.TLS":               {"server/websocket.go", "server/ocsp.go"},
	"MQTT.TLS":                    {"server/mqtt.go", "server/ocsp.go", "internal/ops/config/mqtt.go"},
	"Cluster.TLS":                 {"server/cluster_config.go", "server/ocsp.go"},
	"Gateway.TLS":                 {"server/gateways.go", "server/ocsp.go"},
	"Gateway.Remotes.TLS":         {"server/gateways.go"},
	"LeafNodes.TLS":               {"server/leafnodes.go", "server/ocsp.go"},
	"LeafNodes.Remotes.TLS":       {"server/leafnodes.go"},
	"LeafNodes.Remotes.Proxy.TLS": {"server/leafnodes.go"},
	"Operator.Resolver.TLS":       {"internal/base/tlsconf/build.go"},
}

// acts reports whether the code at s does more with an option than to check, copy or show it.
func (e *effects) acts(s uses.Site) bool { return e.actsFor(s, map[uses.Member]bool{}) }

func (e *effects) actsFor(s uses.Site, visited map[uses.Member]bool) bool {
	name := strings.ToLower(s.In.Name)
	switch filepath.Base(s.In.Package) {
	case "config", "tenancy": // only methods by which the server asks for a setting
		if visited[s.In] || slices.Contains([]string{"SetDefaults", "Validate", "Clone", "Cautions", "StreamsOff", "ResolveHashes", "String", "Apply"}, s.In.Name) {
			return false
		}
		visited[s.In] = true
		return slices.ContainsFunc(e.index[s.In], func(caller uses.Site) bool { return e.actsFor(caller, visited) })
	case "status", "dev", "bench", "migrate", "auditreport":
		return false
	}
	return !strings.HasPrefix(name, "report") && !strings.HasPrefix(name, "warn")
}
