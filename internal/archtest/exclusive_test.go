package archtest

import (
	"flag"
	"go/ast"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// A panic is only contained if it has interrupted no function that others may be waiting for. This file finds those
// functions, and base/task compares the stack of a panic with the list. See docs/adr/0020-panics.md.

var update = flag.Bool("update", false, "rewrite "+exclusiveFile)

const exclusiveFile = "internal/base/task/exclusive.txt"

// exclusiveByHand corrects the rule, with the reason: true adds a function, and false removes it.
var exclusiveByHand = map[string]bool{
	"internal/peer/route/serve.go Consume":             false, // its lock is deferred, and guards only the state of the route that is closed
	"internal/engine/replica/checkpoint.go Checkpoint": false, // only the goroutine that it starts uses channels

	"internal/engine/partition/partition.go ask":      false, // the loop refuses the call that a panic has interrupted
	"internal/engine/partition/info.go Detail":        false, // the same
	"internal/engine/partition/settings.go configure": false, // the same, also for the result of its command
	"internal/engine/partition/partition.go inLoop":   false, // it answers in a deferred call

	"internal/engine/partition/leader.go stepDown":           true, // nothing else ends the leader's subscriptions
	"internal/engine/partition/proposals.go refuseProposals": true, // nothing else answers the calls that wait for the log
}

// inputPaths are functions through which much of the input passes. If they took a lock themselves, any panic below them
// would end the process.
var inputPaths = map[string][]string{
	"internal/peer/client":      {"Consume", "EndBatch", "do", "connect", "login", "publish"},
	"internal/peer/mqtt":        {"Consume", "EndBatch", "handlePacket", "handleConnect", "handlePublish", "publishAndStore", "handleSubscribe", "resume"},
	"internal/peer/leafnode":    {"Consume", "do", "message", "mayCome"},
	"internal/peer/link":        {"Publish", "EndBatch"},
	"internal/peer/route":       {"Consume", "do", "message"},
	"internal/peer/gateway":     {"Consume", "do", "message"},
	"internal/engine/broker":    {"Publish", "Settle"},
	"internal/engine/streamapi": {"Deliver", "dispatch", "serve"},
	"internal/engine/partition": {"doWork", "handle", "committed", "deliver", "becomeLeader", "reopen"},
	"internal/engine/replica":   {"Apply", "open"},
}

// function is what the rules know about a function, including its closures. They go by names, without types.
type function struct {
	file     *source
	decl     ast.Node
	name     string
	calls    map[string]bool // the methods and functions that it calls
	locks    bool
	unlocks  bool // not counting a function that it returns
	inherits bool // it unlocks before it locks
	signals  bool // it sends on a channel or closes one
}

func newFunction(file *source, name string, decl ast.Node) *function {
	f := &function{file: file, decl: decl, name: name, calls: map[string]bool{}}
	returned := map[ast.Node]bool{}
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.ReturnStmt:
			for _, result := range n.Results {
				if closure, ok := result.(*ast.FuncLit); ok {
					returned[closure] = newFunction(file, name, closure).inherits
				}
			}
		case *ast.SendStmt:
			f.signals = true
		case *ast.CallExpr:
			_, plain := n.Fun.(*ast.Ident)
			callee := lastName(n.Fun)
			f.calls[callee] = true
			f.signals = f.signals || plain && callee == "close"
			f.locks = f.locks || len(n.Args) == 0 && slices.Contains([]string{"Lock", "RLock", "TryLock", "TryRLock"}, callee)
			f.unlocks = f.unlocks || callee == "Unlock" || callee == "RUnlock"
			f.inherits = f.inherits || f.unlocks && !f.locks
		}
		return !returned[n]
	})
	return f
}

// serverFunctions returns the functions of the server. The closures of package variables belong to "init".
func serverFunctions(t *tree) (list []*function) {
	for _, s := range t.product() {
		if forTestsOnly(s.dir()) || !s.in("internal") && !s.in("server") {
			continue
		}
		for _, decl := range s.ast.Decls {
			name := "init"
			if d, ok := decl.(*ast.FuncDecl); ok {
				name = d.Name.Name
			}
			list = append(list, newFunction(s, name, decl))
		}
	}
	return list
}

// locksAreReleased checks that a function that takes a lock also releases it, itself or by a function of its package
// that begins with the lock held. Its frame is then on the stack for as long as the lock is held.
func locksAreReleased(t *tree) (wrong []string) {
	all := serverFunctions(t)
	for _, f := range all {
		releasedBy := func(g *function) bool {
			return f.calls[g.name] && g.file.dir() == f.file.dir() && g.inherits
		}
		if f.locks && !f.unlocks && f.name != "Lock" && !slices.ContainsFunc(all, releasedBy) {
			wrong = append(wrong, f.file.at(f.decl, "%s returns with a lock held, so a panic in its caller would leave it held", f.name))
		}
	}
	return wrong
}

// exclusiveFunctions returns the names of the functions that others may be waiting for, by file.
func exclusiveFunctions(t *tree) map[string][]string {
	names := map[string][]string{}
	for _, f := range serverFunctions(t) {
		listed, byHand := exclusiveByHand[f.file.path+" "+f.name]
		if !byHand {
			listed = f.locks || f.unlocks || f.signals
		}
		if listed && !slices.Contains(names[f.file.path], f.name) {
			names[f.file.path] = append(names[f.file.path], f.name)
		}
	}
	return names
}

func exclusiveText(t *tree) string {
	names, text := exclusiveFunctions(t), ""
	for _, file := range slices.Sorted(maps.Keys(names)) {
		text += file + " " + strings.Join(slices.Sorted(slices.Values(names[file])), " ") + "\n"
	}
	return text
}

func TestExclusiveFunctionsAreListed(t *testing.T) {
	repo, err := repository()
	if err != nil {
		t.Fatal(err)
	}
	const command = "go test ./internal/archtest -update"
	want := "# Functions in which a panic ends the process. Generated by: " + command + "\n" + exclusiveText(repo)
	if *update {
		if err := os.WriteFile("../../"+exclusiveFile, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(repo.texts[exclusiveFile]) != want {
		t.Errorf("%s is out of date, so a contained panic could leave a lock held; run: %s", exclusiveFile, command)
	}
	all := serverFunctions(repo)
	for name := range exclusiveByHand {
		if !slices.ContainsFunc(all, func(f *function) bool { return f.file.path+" "+f.name == name }) {
			t.Errorf("exclusiveByHand has %s, which does not exist", name)
		}
	}
}

func TestPanicsOnInputPathsCanBeContained(t *testing.T) {
	repo, err := repository()
	if err != nil {
		t.Fatal(err)
	}
	all, listed := serverFunctions(repo), exclusiveFunctions(repo)
	for dir, names := range inputPaths {
		for _, name := range names {
			found := slices.DeleteFunc(slices.Clone(all), func(f *function) bool { return f.file.dir() != dir || f.name != name })
			if len(found) == 0 {
				t.Errorf("inputPaths has %s of %s, which does not exist", name, dir)
			}
			for _, f := range found {
				if slices.Contains(listed[f.file.path], name) {
					t.Error(f.file.at(f.decl, "%s takes a lock or uses a channel; use task.Locked, or move that into a function of its own", name))
				}
			}
		}
	}
}

func TestExclusiveFunctionsAreFound(t *testing.T) {
	small, err := newTree(map[string][]byte{
		"internal/base/a/a.go": []byte(`package a
			var table = func() { mu.Lock(); mu.Unlock() }
			func (t *T[X]) locks() { t.mu.RLock(); defer t.mu.RUnlock() }
			func callsLocks() { t.locks() }
			func closure() func() { return func() { mu.Lock(); mu.Unlock() } }
			func begin() { mu.Lock(); end() }
			func end() { mu.Unlock() }
			func sends() { slots <- 1 }
			func closes() { close(done) }
			func receives() { <-done; t.close() }`),
		"internal/base/a/a_test.go": []byte("package a\nfunc test() { mu.Lock() }"),
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = "internal/base/a/a.go begin closes closure end init locks sends\n"
	if got := exclusiveText(small); got != want {
		t.Errorf("found\n%swant\n%s", got, want)
	}
}
