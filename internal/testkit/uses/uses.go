package uses

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
)

// Member is a field or method of a named type.
type Member struct{ Package, Type, Name string }

// Of returns the member of t that has this name.
func Of(t reflect.Type, name string) Member { return Member{t.PkgPath(), t.Name(), name} }

func (m Member) String() string { return filepath.Base(m.Package) + "." + m.Type + "." + m.Name }

// Site is a place that reads a field or refers to a method.
type Site struct {
	File string // such as "dunlin/server/rules.go"
	// In is the enclosing function. Its Type is empty unless it is a method; its Name is empty outside of functions.
	In Member
}

// Index lists the sites of each member. An assignment to a field is not a site.
type Index map[Member][]Site

// Load returns the index of the product's code.
func Load(t testing.TB) Index {
	t.Helper()
	index, err := load()
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// listed is a package as "go list" describes it.
type listed struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// list runs "go list".
func list(args ...string) (packages []*listed, err error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", append([]string{"list", "-json=ImportPath,Dir,Export,GoFiles"}, args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More() && err == nil; {
		packages = append(packages, new(listed))
		err = in.Decode(packages[len(packages)-1])
	}
	return packages, err
}

// imports has the product's packages that have been checked so far. The others come from the build cache. Taking all from
// there would compile the whole product after each change.
type imports struct {
	checked  map[string]*types.Package
	compiled types.Importer
}

func (i imports) Import(path string) (*types.Package, error) {
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return i.compiled.Import(path)
}

var load = sync.OnceValues(func() (Index, error) {
	all, err := list("-deps", "dunlin/cmd/dunlin") // each package follows its dependencies
	if err != nil {
		return nil, err
	}
	var own []*listed
	args := []string{"-export"}
	for _, p := range all {
		if strings.HasPrefix(p.ImportPath, "dunlin/") {
			own = append(own, p)
		} else {
			args = append(args, p.ImportPath)
		}
	}
	others, err := list(args...)
	if err != nil {
		return nil, err
	}
	index, exports, files := Index{}, map[string]string{}, token.NewFileSet()
	for _, p := range others {
		exports[p.ImportPath] = p.Export
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	known := imports{map[string]*types.Package{}, importer.ForCompiler(files, "gc", open)}
	for _, p := range own {
		if err := index.addPackage(p, files, known); err != nil {
			return nil, err
		}
	}
	return index, nil
})

func (x Index) addPackage(p *listed, files *token.FileSet, known imports) error {
	var trees []*ast.File
	for _, name := range p.GoFiles {
		tree, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		trees = append(trees, tree)
	}
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}, Defs: map[*ast.Ident]types.Object{}}
	checked, err := (&types.Config{Importer: known}).Check(p.ImportPath, files, trees, info)
	if err != nil {
		return err
	}
	known.checked[p.ImportPath] = checked
	for i, tree := range trees {
		for _, decl := range tree.Decls {
			site := Site{File: p.ImportPath + "/" + p.GoFiles[i], In: Member{Package: p.ImportPath}}
			if f, ok := decl.(*ast.FuncDecl); ok {
				site.In.Name = f.Name.Name
				if receiver := info.Defs[f.Name].(*types.Func).Signature().Recv(); receiver != nil {
					site.In = member(receiver.Type(), f.Name.Name)
				}
			}
			x.addDeclaration(decl, info, site)
		}
	}
	return nil
}

func (x Index) addDeclaration(decl ast.Decl, info *types.Info, site Site) {
	assigned := map[ast.Expr]bool{}
	ast.Inspect(decl, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, left := range n.Lhs {
				assigned[left] = true
			}
		case *ast.SelectorExpr:
			if s := info.Selections[n]; s != nil && !assigned[n] {
				x.addSelection(s, site)
			}
		}
		return true
	})
}

// addSelection records the selected member, and the embedded fields that lead to it.
func (x Index) addSelection(s *types.Selection, site Site) {
	owner, path := s.Recv(), s.Index()
	for _, i := range path[:len(path)-1] {
		embedded := pointee(owner).Underlying().(*types.Struct).Field(i)
		m := member(owner, embedded.Name())
		x[m], owner = append(x[m], site), embedded.Type()
	}
	m := member(owner, s.Obj().Name())
	x[m] = append(x[m], site)
}

func pointee(t types.Type) types.Type {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	return types.Unalias(t)
}

func member(owner types.Type, name string) Member {
	named, ok := pointee(owner).(*types.Named)
	if !ok || named.Obj().Pkg() == nil {
		return Member{Name: name}
	}
	return Member{named.Obj().Pkg().Path(), named.Obj().Name(), name}
}
