package archtest

import (
	"slices"
	"strings"
	"testing"
)

// sample is a small tree for testing a rule. It must report exactly one line for each element of want, which contains
// that text.
type sample struct {
	files map[string]string
	want  []string
}

type rule struct {
	name    string
	check   func(*tree) []string
	samples []sample
}

// TestRepository runs every rule on the repository.
func TestRepository(t *testing.T) {
	repo, err := repository()
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range append(rules(), packageRules()...) {
		t.Run(r.name, func(t *testing.T) {
			wrong := r.check(repo)
			slices.Sort(wrong)
			for _, w := range wrong {
				t.Error(w)
			}
		})
	}
}

// TestRulesCanFail runs every rule on its samples.
func TestRulesCanFail(t *testing.T) {
	for _, r := range append(rules(), packageRules()...) {
		t.Run(r.name, func(t *testing.T) {
			bad := 0
			for _, s := range r.samples {
				checkSample(t, r, s)
				bad += len(s.want)
			}
			if bad == 0 {
				t.Error("the rule has no bad sample; nothing shows that it can fail")
			}
		})
	}
}

func checkSample(t *testing.T, r rule, s sample) {
	t.Helper()
	texts := map[string][]byte{}
	for name, text := range s.files {
		texts[name] = []byte(text)
	}
	small, err := newTree(texts)
	if err != nil {
		t.Fatal(err)
	}
	wrong := r.check(small)
	if len(wrong) != len(s.want) {
		t.Errorf("reported %q, want %d: %q", wrong, len(s.want), s.want)
		return
	}
	for _, w := range s.want {
		if !slices.ContainsFunc(wrong, func(got string) bool { return strings.Contains(got, w) }) {
			t.Errorf("reported %q, nothing about %q", wrong, w)
		}
	}
}

func one(name, text string, want ...string) sample {
	return sample{map[string]string{name: text}, want}
}

func rules() []rule {
	long := func(lines int) string {
		return "package a\nfunc f() {\n" + strings.Repeat("\t_ = 0\n", lines-2) + "}\n"
	}
	sleep := "import \"time\"\nfunc f() { time.Sleep(1) }\n"
	return []rule{
		{"imports go down", importsGoDown, []sample{
			one("internal/core/sublist/a.go", "package sublist\nimport _ \"dunlin/internal/proto/subject\"\nimport _ \"dunlin/internal/core/perm\"\n"),
			one("internal/core/sublist/a.go", "package sublist\nimport _ \"dunlin/internal/engine/broker\"\n", "a.go:2: internal/core/sublist imports internal/engine/broker"),
			one("internal/core/sublist/a_test.go", "package sublist\nimport _ \"dunlin/server\"\n", "imports server"),
			one("internal/core/sublist/a_test.go", "package sublist\nimport _ \"dunlin/servertest\"\n", "imports servertest"),
			one("internal/core/sublist/a_test.go", "package sublist_test\nimport _ \"dunlin/internal/engine/broker\"\n"),
			one("internal/core/sublist/a_test.go", "package sublist_test\nimport _ \"dunlin/server\"\nimport _ \"dunlin/servertest\"\n"),
			one("internal/core/sublist/a_test.go", "package sublist_test\nimport _ \"dunlin/examples/embed\"\n", "is in no layer"),
			one("internal/base/a/a.go", "package a\nimport _ \"dunlin/examples/embed\"\n", "is in no layer"),
			one("examples/embed/main.go", "package main\nimport _ \"dunlin/server\"\n"),
			one("examples/embed/main.go", "package main\nimport _ \"dunlin/internal/base/task\"\n", "only server may be imported"),
			one("cmd/dunlin/main.go", "package main\nimport _ \"dunlin/server\"\n"),
			one("server/a.go", "package server\nimport _ \"dunlin/internal/testkit\"\n", "internal/testkit is imported outside tests"),
			one("server/a_test.go", "package server\nimport _ \"dunlin/internal/testkit\"\n"),
		}},
		{"dependencies are listed", dependenciesAreListed, []sample{
			one("internal/core/perm/a.go", "package perm\nimport _ \"github.com/some/thing\"\n", "github.com/some/thing is not in the table of dependencies"),
			one("internal/core/perm/a.go", "package perm\nimport _ \"github.com/nats-io/nats.go\"\n", "for tests only"),
			one("internal/core/perm/a_test.go", "package perm\nimport _ \"github.com/nats-io/nats.go\"\n"),
			one("internal/ops/bench/a.go", "package bench\nimport _ \"github.com/nats-io/nats.go\"\n"),
			one("internal/ops/remote/a.go", "package remote\nimport _ \"github.com/nats-io/nats.go\"\n"),
			one("server/a.go", "package server\nimport _ \"github.com/nats-io/nats.go\"\n", "for tests only"),
			one("internal/engine/authn/a.go", "package authn\nimport _ \"golang.org/x/crypto/bcrypt\"\n"),
			{files: map[string]string{"bench/go.mod": "module bench\n", "bench/a.go": "package main\nimport _ \"github.com/some/thing\"\n"}},
		}},
		{"goroutines start in base/task", goroutinesStartInTask, []sample{
			one("internal/peer/conn/a.go", "package conn\nfunc f() {\n\tgo f()\n}\n", "a.go:3: a go statement"),
			one("internal/base/task/a.go", "package task\nfunc f() { go f() }\n"),
			one("internal/peer/conn/a_test.go", "package conn\nfunc f() { go f() }\n"),
			one("internal/peer/conn/a.go", "package conn\nimport \"sync\"\ntype t struct{ wg sync.WaitGroup }\nfunc (x *t) f() {\n\tx.wg.Go(nil)\n\tvar g sync.WaitGroup\n\tg.Go(nil)\n}\n", "a.go:5:", "a.go:7:"),
			one("internal/peer/conn/a.go", "package conn\nfunc f(tasks interface{ Go(func()) }) { tasks.Go(nil) }\n"),
		}},
		{"locks are released", locksAreReleased, []sample{
			one("server/a.go", "package a\nfunc f() { mu.Lock(); g() }\nfunc g() { mu.Unlock() }\nfunc Lock() { mu.Lock() }\n"),
			one("server/a.go", "package a\nfunc f() { mu.Lock(); g() }\nfunc g() { other.Lock(); other.Unlock() }\n", "f returns with a lock held"),
			one("server/a.go", "package a\nfunc f() func() { mu.Lock(); return func() { mu.Unlock() } }\n", "f returns with a lock held"),
		}},
		{"functions and files are short", sizes, []sample{
			one("a/a.go", long(functionLinesMax+1), "a/a.go f: 81 lines"),
			one("a/a.go", long(functionLinesMax)),
			one("a/a.go", "package a\n"+strings.Repeat("\n", fileLinesMax), "a/a.go: 701 lines"),
		}},
		{"tests do not sleep", testsDoNotSleep, []sample{
			one("internal/base/x/x_test.go", "package x\n"+sleep, "x_test.go:3: a test sleeps"),
			one("bench/x_test.go", "package x\nimport clock \"time\"\nfunc f() { clock.Sleep(1) }\n", "a test sleeps"),
			one("internal/base/x/x_test.go", "package x\nimport _ \"testing/synctest\"\n"+sleep),
			one("internal/base/x/x.go", "package x\n"+sleep),
		}},
		{"links lead somewhere", linksLeadSomewhere, []sample{
			one("docs/a.md", "[x](b.md), [y](../docs/a.md#part), [z](https://example.com/q), [d](../docs), [p](#part)\n", "docs/a.md:1: links to b.md"),
		}},
		{"linked functions exist", linkedCodeExists, []sample{
			{files: map[string]string{
				"a/a.go": "package a\ntype T int\nfunc (*T) F() {}\nfunc g() {}\n",
				"b.md":   "[`T.F`](a/a.go), [`g`](a/a.go), [the file](a/a.go)\n[`T.G`](a/a.go)\n",
			}, want: []string{"b.md:2: a/a.go has no function T.G"}},
		}},
		{"explained errors exist", explainedErrorsExist, []sample{
			{files: map[string]string{
				"a/a.go":         "package a\nvar e = []any{10059, \"stream %q not found\", \"no route\"}\n",
				"docs/errors.md": "| 10059 | `stream … not found` | gone | add it |\n| `no route` | |\n| 10060 | `no route` | |\n| `stream … lost` | |\n",
			}, want: []string{"docs/errors.md:3: no code has 10060", "docs/errors.md:4: no code has the message"}},
		}},
	}
}
