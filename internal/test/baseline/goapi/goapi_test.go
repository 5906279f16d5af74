package goapi_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/baseline"
	"github.com/switchyard-dev/switchyard/internal/test/baseline/goapi"
	"github.com/switchyard-dev/switchyard/internal/test/baseline/source"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestBaseline_goAPI(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	all, err := source.List(source.Module + "/...")
	require.NoError(t, err)
	var paths []string
	for _, l := range all {
		if l.Name != "main" && !strings.Contains(l.ImportPath+"/", "/internal/") && !strings.HasPrefix(l.ImportPath, source.Module+"/examples") {
			paths = append(paths, l.ImportPath)
		}
	}
	program, err := source.Load(paths...)
	require.NoError(t, err)
	var packages []*types.Package
	for _, path := range paths {
		p, err := program.Import(path)
		require.NoError(t, err)
		packages = append(packages, p)
	}
	present := goapi.List(source.Module, program.Fset, packages...)
	// This constant grows with every new retry.Count, so its value is no promise.
	if i := slices.IndexFunc(present, func(line string) bool { return strings.HasPrefix(line, "retry.Counts const =") }); i >= 0 {
		present[i] = "retry.Counts const = 0"
	}
	baseline.CheckWith(t, "go", func(recorded []string) (broken, added []string) {
		broken, added, err := goapi.Compare(recorded, present, program)
		require.NoError(t, err)
		return broken, added
	})
}

func list(t *testing.T, name, code string) []string {
	t.Helper()
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, name, "package p; "+code, 0)
	require.NoError(t, err)
	p, err := new(types.Config).Check("m/p", fset, []*ast.File{file}, nil)
	require.NoError(t, err)
	return goapi.List("m", fset, p)
}

func TestCompare_tellsAdditionsFromBreaks(t *testing.T) {
	for _, c := range []struct{ file, before, after, broken string }{
		{"p.go", `func F(a int) {}`, `func F(b int) {}; func G() {}`, ""},
		{"p.go", `func F() {}`, ``, "p.F: removed"},
		{"p.go", `func F() {}`, `func F(...int) {}`, "p.F: changed from func() to func(...int)"},
		{"p.go", `const C = 0.5`, `const C = 0.25`, "p.C: value changed from 0.5 to 0.25"},
		{"p.go", `type T struct{ A int }`, `type T struct{ A, B int }`, ""},
		{"p.go", `type T struct{ A int }`, `type T struct{ A int; b []int }`, "p.T: old is comparable, new is not"},
		{"p.go", `type T struct{ A int }`, `type T struct{ t }; type t struct{ A int }`, "p.T.A: removed"},
		{"p.go", `type T struct{ t }; type t struct{ A int }`, `type T struct{ A int }`, ""},
		{"p.go", `type T struct{ t }; type t struct{ A int }`, `type T struct{}`, "p.T.A: removed"},
		{"p.go", `type T int; func (T) M() {}`, `type T int; func (*T) M() {}`, "p.T.M: removed"},
		{"p.go", `type T[A any] struct{}; func (T[A]) M(A) {}`, `type T[B any] struct{}; func (T[C]) M(C) {}; func (T[D]) N(D) {}`, ""},
		{"p.go", `type Old int; func F(Old) {}`, `type New int; type Old = New; func F(New) {}`, ""},
		{"p.go", `type O func(*a); type a struct{}`, `type O func(*b); type b struct{ c []int }`, ""},
		{"p.go", `type T = t; type t struct{ A int }`, `type T = u; type u struct{}`, "p.T.A: removed"},
		{"p.go", `type I interface{ A() }`, `type I interface{ A(); B() }`, "p.I.B: added"},
		{"p.go", `type I interface{ A(); i() }`, `type I interface{ A(); B(); i() }`, ""},
		{"p_grpc.pb.go", `type I interface{ A() }`, `type I interface{ A(); B() }`, ""},
		{"p_grpc.pb.go", `type I interface{ A() }`, `type I interface{ B() }`, "p.I.A: removed"},
	} {
		before, after := list(t, c.file, c.before), list(t, c.file, c.after)
		broken, added, err := goapi.Compare(before, after, nil)
		require.NoError(t, err, c.after)
		require.Equal(t, c.broken, strings.Join(broken, "\n"), "%s → %s", c.before, c.after)
		if c.broken == "" {
			broken, added, err = goapi.Compare(slices.Concat(before, added), after, nil)
			require.NoError(t, err, c.after)
			require.Empty(t, slices.Concat(broken, added), "after recording %s", c.after)
		}
	}
}

func TestCompare_missesAPackage(t *testing.T) {
	broken, _, err := goapi.Compare(list(t, "p.go", ""), nil, nil)
	require.NoError(t, err)
	require.Equal(t, []string{"package p: removed"}, broken)
}
