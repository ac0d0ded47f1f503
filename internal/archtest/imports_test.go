package archtest

import (
	"go/ast"
	"path"
	"strconv"
	"strings"
)

// layers are the layers of packages, lowest first. A package may only import those of lower layers.
var layers = []string{
	"internal/base", "internal/proto", "internal/core", "internal/engine", "internal/peer", "internal/ops", "server", "cmd",
}

// dependency is a third-party module that may be imported.
type dependency struct {
	reason string
	tests  bool   // only in tests and examples
	also   string // a directory whose packages may import it, too
}

var dependencies = map[string]dependency{
	"github.com/nats-io/nkeys":              {reason: "identities of users and servers; the format is nkeys' own"},
	"github.com/nats-io/jwt":                {reason: "accounts and users that operators sign: the format of nsc, with its own validation"},
	"github.com/coreos/go-oidc":             {reason: "tokens of OpenID Connect issuers: discovery, keys and the checks of a token"},
	"golang.org/x/crypto":                   {reason: "bcrypt for hashed passwords and tokens, OCSP"},
	"golang.org/x/sys":                      {reason: "process statistics, features of the processor, waiting on sockets, files and consoles of Windows"},
	"golang.org/x/term":                     {reason: "whether something is a terminal, on every system"},
	"github.com/klauspost/compress":         {reason: "S2, the compression of links between servers and of stored state; that of WebSocket"},
	"github.com/prometheus/client_golang":   {reason: "the /metrics exposition format"},
	"github.com/robfig/cron":                {reason: "when a schedule of six fields is due; nats-server's own has the same origin"},
	"go.etcd.io/raft":                       {reason: "consensus between the replicas of a log"},
	"google.golang.org/protobuf":            {reason: "the messages of go.etcd.io/raft"},
	"github.com/KimMachineGun/automemlimit": {reason: "how much memory a container gives the process, for the limit of streams in memory"},
	"github.com/chromedp":                   {reason: "drives a real browser", tests: true},
	"github.com/nats-io/nats.go":            {reason: "the official client: the counterpart in tests, and what the commands of dunlin connect with", tests: true, also: "internal/ops"},
	"github.com/cockroachdb/datadriven":     {reason: "tests as scripts", tests: true},
	"go.uber.org/goleak":                    {reason: "finds goroutines that outlive a test", tests: true},
	"pgregory.net/rapid":                    {reason: "property-based tests against a model", tests: true},
}

func importPath(spec *ast.ImportSpec) string {
	p, _ := strconv.Unquote(spec.Path.Value) // the parser has accepted it as a string
	return p
}

// own returns the folder of a package in this module, or "" for others.
func own(p string) string {
	dir, ok := strings.CutPrefix(p, module+"/")
	if !ok {
		return ""
	}
	return dir
}

// layer returns the index in layers, or -1 for packages without a layer (testkit, sim, archtest, examples).
func layer(dir string) int {
	for i, l := range layers {
		if dir == l || strings.HasPrefix(dir, l+"/") {
			return i
		}
	}
	return -1
}

func forTestsOnly(dir string) bool {
	return layer(dir) < 0 && strings.HasPrefix(dir, "internal/")
}

// importsGoDown also applies to tests inside a package. An external test package (x_test) is not part of the package,
// so it may import any layer, and servertest, to test the package in a real server. Only tests import packages for tests.
func importsGoDown(t *tree) (wrong []string) {
	for _, s := range t.files {
		for _, spec := range s.ast.Imports {
			from, to := s.dir(), own(importPath(spec))
			if s.nested || to == "" || to == from || forTestsOnly(from) || forTestsOnly(to) && s.test {
				continue
			}
			external := s.test && strings.HasSuffix(s.ast.Name.Name, "_test")
			switch a, b := layer(from), layer(to); {
			case forTestsOnly(to):
				wrong = append(wrong, s.at(spec, "%s is imported outside tests", to))
			case a < 0: // examples and similar packages only import what users can
				if to != "server" {
					wrong = append(wrong, s.at(spec, "%s imports %s; outside the layers only server may be imported", from, to))
				}
			case external && (b >= 0 || to == "servertest"):
			case b < 0:
				wrong = append(wrong, s.at(spec, "%s imports %s, which is in no layer", from, to))
			case b > a:
				wrong = append(wrong, s.at(spec, "%s imports %s, which is in a higher layer", from, to))
			}
		}
	}
	return wrong
}

// thirdParty returns the key in dependencies for an import path, or "" for the standard library and this module. In the
// standard library, the first element of a path has no dot.
func thirdParty(p string) string {
	first, _, _ := strings.Cut(p, "/")
	if !strings.Contains(first, ".") {
		return ""
	}
	for name := range dependencies {
		if p == name || strings.HasPrefix(p, name+"/") {
			return name
		}
	}
	return p
}

func dependenciesAreListed(t *tree) (wrong []string) {
	for _, s := range t.files {
		for _, spec := range s.ast.Imports {
			name := thirdParty(importPath(spec))
			if s.nested || name == "" {
				continue
			}
			g, ok := dependencies[name]
			switch {
			case !ok:
				wrong = append(wrong, s.at(spec, "%s is not in the table of dependencies", name))
			case g.tests && !s.test && (g.also == "" || !s.in(g.also)) && !s.in("examples") && !forTestsOnly(s.dir()):
				wrong = append(wrong, s.at(spec, "%s is for tests only: %s", name, g.reason))
			}
		}
	}
	return wrong
}

// localName returns the name that a file uses for an imported package, or "".
func localName(s *source, imported string) string {
	for _, spec := range s.ast.Imports {
		if importPath(spec) != imported {
			continue
		}
		if spec.Name != nil {
			return spec.Name.Name
		}
		return path.Base(imported)
	}
	return ""
}

// mentions reports whether pkg.name occurs in n.
func mentions(n ast.Node, pkg, name string) (found bool) {
	ast.Inspect(n, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok && sel.Sel.Name == name {
			x, ok := sel.X.(*ast.Ident)
			found = found || ok && x.Name == pkg
		}
		return !found
	})
	return found
}
