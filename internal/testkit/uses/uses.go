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

var load = sync.OnceValues(func() (Index, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", "list", "-deps", "-export", "-json=ImportPath,Dir,Export,GoFiles", "dunlin/cmd/dunlin")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w\n%s", err, &stderr)
	}
	index, exports, files := Index{}, map[string]string{}, token.NewFileSet()
	compiled := importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for list := json.NewDecoder(bytes.NewReader(out)); list.More(); { // each package follows its dependencies
		var p listed
		if err := list.Decode(&p); err != nil {
			return nil, err
		}
		exports[p.ImportPath] = p.Export
		if !strings.HasPrefix(p.ImportPath, "dunlin/") {
			continue
		}
		if err := index.addPackage(&p, files, compiled); err != nil {
			return nil, err
		}
	}
	return index, nil
})

func (x Index) addPackage(p *listed, files *token.FileSet, compiled types.Importer) error {
	var trees []*ast.File
	for _, name := range p.GoFiles {
		tree, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		trees = append(trees, tree)
	}
	info := &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}, Defs: map[*ast.Ident]types.Object{}}
	if _, err := (&types.Config{Importer: compiled}).Check(p.ImportPath, files, trees, info); err != nil {
		return err
	}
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
