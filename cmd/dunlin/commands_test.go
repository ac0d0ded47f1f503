package main

import (
	"errors"
	"flag"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"dunlin/internal/engine/jetstream"
	"dunlin/internal/ops/bench"
	"dunlin/internal/ops/dashboard"
	"dunlin/internal/ops/dev"
	"dunlin/internal/ops/drain"
	"dunlin/internal/ops/migrate"
	"dunlin/internal/ops/top"
	"dunlin/internal/proto/sysapi"
	"dunlin/internal/testkit"
)

// runCommand runs a command in this process, and returns what it has printed.
func runCommand(t *testing.T, name string, args ...string) (string, error) {
	t.Helper()
	return testkit.Output(t, func(out *os.File) error { return dispatch(append([]string{name}, args...), out, out) })
}

// TestHelpOfCommands: the help of each command lists exactly the flags that it accepts.
func TestHelpOfCommands(t *testing.T) {
	list, _, _ := once(t, "--help")
	for _, c := range commands() {
		if !strings.Contains(list, "\n  "+c.name+" ") {
			t.Errorf("dunlin --help does not list %s", c.name)
		}
		text, stderr, code := once(t, c.name, "--help")
		if code != 0 || stderr != "" || !strings.HasPrefix(strings.ReplaceAll(text, "\n", " "), "Usage: dunlin "+c.name+" ") || strings.Contains(text, "\x1b") {
			t.Errorf("%s --help: %q, %q, exit code %d", c.name, text, stderr, code)
		}
		for line := range strings.Lines(text) {
			if len(line) > 121 {
				t.Errorf("%s --help has a line of %d characters: %s", c.name, len(line), line)
			}
		}
		var shown, accepted []string
		for _, s := range c.flags {
			for _, f := range s.flags {
				for name := range strings.SplitSeq(f.names, ", ") {
					if !strings.Contains(text, name) {
						t.Errorf("%s --help does not show %s", c.name, name)
					}
					if strings.HasPrefix(name, "-") {
						shown = append(shown, strings.TrimLeft(name, "-"))
					}
				}
			}
		}
		var help helpWanted
		if err := c.run([]string{"--help"}, nil, nil, nil); !errors.As(err, &help) {
			t.Errorf("%s --help: %v", c.name, err)
			continue
		}
		help.accepted.VisitAll(func(f *flag.Flag) { accepted = append(accepted, f.Name) })
		if slices.Sort(shown); !slices.Equal(shown, accepted) {
			t.Errorf("%s shows %q and accepts %q", c.name, shown, accepted)
		}
	}
}

func TestFlagsBehindWords(t *testing.T) {
	for _, c := range []struct{ args, words string }{
		{"--on a b", "a b"}, {"a --on b", "a b"}, {"a b --on", "a b"}, {"a --on -- --off b", "a --off b"}, {"--on", ""},
	} {
		set, on := newFlags(), false
		set.BoolVar(&on, "on", false, "")
		if err := parseFlags(set, "test", strings.Fields(c.args)); err != nil || !on || strings.Join(set.Args(), " ") != c.words {
			t.Errorf("%q: %v, --on %v, words %q", c.args, err, on, set.Args())
		}
	}
}

// TestFieldsOfJSON: the help of each command explains exactly the fields that it prints with --json.
func TestFieldsOfJSON(t *testing.T) {
	printed := map[string]any{
		"dev": dev.Report{}, "top": top.View{}, "bench": bench.Report{}, "audit": dashboard.Report{}, "drain": drain.Report{},
		"mqtt": []sysapi.MQTTSession{}, "migrate": migrate.Report{}, "check-store": jetstream.Checked{},
	}
	for _, c := range commands() {
		var want, got []string
		if v, ok := printed[c.name]; ok {
			want = jsonFields(reflect.TypeOf(v), "")
		}
		for _, f := range c.json {
			got = append(got, f.names)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s explains %q and prints %q", c.name, got, want)
		}
		c.eachFlag(func(name, _, _ string) {
			if name == "--json" && want == nil {
				t.Errorf("the fields that %s --json prints are missing in this test", c.name)
			}
		})
	}
}

// jsonFields lists the fields of a type, without those that have fields themselves.
func jsonFields(t reflect.Type, path string) (fields []string) {
	switch {
	case t.Kind() == reflect.Pointer:
		return jsonFields(t.Elem(), path)
	case t.Kind() == reflect.Slice && t.Elem().Kind() != reflect.String:
		return jsonFields(t.Elem(), path+"[]")
	case t.Kind() != reflect.Struct || t == reflect.TypeFor[time.Time]():
		return []string{path}
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous:
			fields = append(fields, jsonFields(f.Type, path)...)
		case f.IsExported() && name != "-":
			fields = append(fields, jsonFields(f.Type, strings.TrimPrefix(path+"."+name, "."))...)
		}
	}
	return fields
}
