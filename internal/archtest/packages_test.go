package archtest

import (
	"bytes"
	"fmt"
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// place is where the map in ARCHITECTURE.md has a package.
type place struct {
	row    int
	shared bool // marked with "*": it is not pure, because goroutines share it
}

var (
	layerLine = regexp.MustCompile(`^(internal/\w+) `)
	rowLine   = regexp.MustCompile(`^ +\w+\*?( · \w+\*?)*$`)
)

// packageMap reads the map: a line for each layer, followed by indented rows of its packages.
func packageMap(t *tree) map[string]place {
	places, parent := map[string]place{}, ""
	for row, line := range strings.Split(string(t.texts["ARCHITECTURE.md"]), "\n") {
		if m := layerLine.FindStringSubmatch(line); m != nil {
			parent = m[1]
		} else if parent == "" || !rowLine.MatchString(line) {
			parent = ""
		} else {
			for name := range strings.SplitSeq(strings.TrimSpace(line), " · ") {
				name, shared := strings.CutSuffix(name, "*")
				places[parent+"/"+name] = place{row, shared}
			}
		}
	}
	return places
}

// product returns the files of this module that are not tests.
func (t *tree) product() []*source {
	return slices.DeleteFunc(slices.Clone(t.files), func(s *source) bool { return s.nested || s.test })
}

// everyPackageIsListed compares the map with the packages under internal. Those outside the layers are in the text.
func everyPackageIsListed(t *tree) (wrong []string) {
	places, seen := packageMap(t), map[string]bool{}
	for _, s := range t.product() {
		dir := s.dir()
		_, listed := places[dir]
		if forTestsOnly(dir) {
			listed = bytes.Contains(t.texts["ARCHITECTURE.md"], []byte("`"+strings.TrimPrefix(dir, "internal/")+"`"))
		}
		if !seen[dir] && !listed && s.in("internal") {
			wrong = append(wrong, "ARCHITECTURE.md does not list "+dir)
		}
		seen[dir] = true
	}
	for dir := range places {
		if !seen[dir] {
			wrong = append(wrong, "ARCHITECTURE.md lists "+dir+", which does not exist")
		}
	}
	return wrong
}

func importsFollowTheRows(t *tree) (wrong []string) {
	places := packageMap(t)
	for _, s := range t.product() {
		for _, spec := range s.ast.Imports {
			from, to := s.dir(), own(importPath(spec))
			if b, ok := places[to]; ok && layer(from) == layer(to) && b.row <= places[from].row {
				wrong = append(wrong, s.at(spec, "%s imports %s, which is not in a later row of ARCHITECTURE.md", from, to))
			}
		}
	}
	return wrong
}

// impure are the names that proto and core may not use, by import path; "" stands for all of a package. Shared packages
// may use those of the second table.
var impure, onlyShared = map[string]string{
	"os": "", "syscall": "", "net/http": "", "log": "", "dunlin/internal/base/clock": "", "dunlin/internal/base/disk": "", "dunlin/internal/base/task": "",
	"time": `^(Now|Since|Until|Sleep|After|AfterFunc|Tick|NewTimer|NewTicker)$`, "net": `^(Dial|Listen|Lookup|Resolve)`,
}, map[string]string{
	"sync/atomic": "", "context": "", "crypto/rand": "", "dunlin/internal/base/rcu": "",
	"sync": `^(Mutex|RWMutex|Cond|WaitGroup|Map)$`, "math/rand/v2": `^(Int|Uint|Float|N$|Perm|Shuffle)`,
}

// decisionsArePure checks what ARCHITECTURE.md claims for proto and core.
func decisionsArePure(t *tree) (wrong []string) {
	places := packageMap(t)
	for _, s := range t.product() {
		if !s.in("internal/core") && !s.in("internal/proto") {
			continue
		}
		shared := places[s.dir()].shared
		for _, spec := range s.ast.Imports {
			p := importPath(spec)
			names, banned := impure[p]
			if !banned && !shared {
				names, banned = onlyShared[p]
				banned = banned || places[own(p)].shared
			}
			if !banned {
				continue
			}
			pkg, matches := localName(s, p), regexp.MustCompile(names).MatchString
			if p == "math/rand/v2" && spec.Name == nil {
				pkg = "rand"
			}
			ast.Inspect(s.ast, func(n ast.Node) bool {
				if sel, ok := n.(*ast.SelectorExpr); ok && matches(sel.Sel.Name) {
					if x, ok := sel.X.(*ast.Ident); ok && x.Name == pkg {
						wrong = append(wrong, s.at(n, "%s uses %s.%s, so it is not pure", s.dir(), pkg, sel.Sel.Name))
					}
				}
				return true
			})
		}
	}
	return wrong
}

// A package or a type above these sizes probably has two jobs.
const (
	packageLinesMax = 5000
	typeMethodsMax  = 60
)

// larger are the packages and types that are known to be above the limits, with the size at which they have to be split.
var larger = map[string]int{
	"internal/ops/config":       6900, // reading, comparing and documenting options share one table of keys
	"internal/engine/partition": 6400, // its parts share one loop, and its state without locks

	"internal/core/consumer.Dispatch": 75, "internal/core/mesh.Mesh": 82, "internal/core/stream.Machine": 70,
	"internal/engine/journal.Journal": 72, "internal/engine/store.Store": 115, "internal/ops/system.System": 96,
	"internal/peer/client.Client": 172, "internal/peer/conn.Conn": 104,
}

func packagesAndTypesHaveOneJob(t *tree) (wrong []string) {
	lines, methods := map[string]int{}, map[string]int{}
	for _, s := range t.product() {
		lines[s.dir()] += bytes.Count(t.texts[s.path], []byte("\n"))
		for _, decl := range s.ast.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil {
				methods[s.dir()+"."+receiverName(f.Recv.List[0].Type)]++
			}
		}
	}
	check := func(sizes map[string]int, unit string, usual int) {
		for name, size := range sizes {
			if limit := max(usual, larger[name]); size > limit {
				wrong = append(wrong, fmt.Sprintf("%s: %d %s, limit %d; give one of its jobs a place of its own", name, size, unit, limit))
			}
		}
	}
	check(lines, "lines", packageLinesMax)
	check(methods, "methods", typeMethodsMax)
	return wrong
}

// receiverName is the name of a receiver's type, without its pointer and its type parameters.
func receiverName(receiver ast.Expr) (name string) {
	ast.Inspect(receiver, func(n ast.Node) bool {
		if id, ok := n.(*ast.Ident); ok && name == "" {
			name = id.Name
		}
		return true
	})
	return name
}

// packageRules are the rules of this file, with their samples.
func packageRules() []rule {
	const page = "internal/core  decisions\n    top*\n    left · right\n\nFor tests: `testkit`.\n"
	with := func(name, code string, want ...string) sample {
		files := map[string]string{"ARCHITECTURE.md": page, "internal/testkit/a.go": "package testkit\n"}
		for _, p := range []string{"top", "left", "right"} {
			files["internal/core/"+p+"/doc.go"] = "package " + p + "\n"
		}
		files["internal/"+name+"/a.go"] = "package a\n" + code
		return sample{files, want}
	}
	return []rule{
		{"every package is listed", everyPackageIsListed, []sample{
			with("core/left", ""),
			with("core/other", "", "does not list internal/core/other"),
			with("testkit/other", "", "does not list internal/testkit/other"),
			one("ARCHITECTURE.md", page, "lists internal/core/top", "lists internal/core/left", "lists internal/core/right"),
		}},
		{"imports follow the rows", importsFollowTheRows, []sample{
			with("core/top", `import _ "dunlin/internal/core/left"`),
			with("core/left", `import _ "dunlin/internal/core/right"`, "internal/core/left imports internal/core/right"),
			with("core/left", `import _ "dunlin/internal/core/top"`, "not in a later row"),
		}},
		{"decisions are pure", decisionsArePure, []sample{
			with("core/left", "import (\"time\"; \"sync\"; \"math/rand/v2\")\nvar a, b, c = time.Second, sync.Pool{}, rand.New(nil)"),
			with("core/left", "import (\"time\"; \"sync\"; \"math/rand/v2\")\nvar a, b, c = time.Now(), sync.Mutex{}, rand.IntN(2)", "time.Now", "sync.Mutex", "rand.IntN"),
			with("core/left", "import \"dunlin/internal/core/top\"\nvar a top.T", "uses top.T"),
			with("core/top", "import (\"os\"; \"sync\")\nvar a, b = os.Stdout, sync.Mutex{}", "os.Stdout"),
		}},
		{"packages and types have one job", packagesAndTypesHaveOneJob, []sample{
			with("base/a", strings.Repeat("func (*T[X]) _() {}\n", typeMethodsMax)),
			with("base/a", strings.Repeat("func (*T[X]) _() {}\n", typeMethodsMax+1), "internal/base/a.T: 61 methods"),
			with("base/a", strings.Repeat("\n", packageLinesMax), "internal/base/a: 5001 lines"),
		}},
	}
}
