package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// A test is named by the directory of its package, and its name there. Without a name it is the whole package.
type test struct{ dir, name string }

func (t test) String() string { return strings.TrimSpace(t.dir + " " + t.name) }

// top returns the test function that a subtest belongs to.
func (t test) top() test {
	t.name, _, _ = strings.Cut(t.name, "/")
	return t
}

// using returns the tests of a module that use any of some names of package tier, also through helpers in their package's
// test files. It goes by names and not by types, so it may find too many.
func using(module fs.FS, names ...string) ([]test, error) {
	users := map[test][]test{} // for each name in a package, the functions that mention it
	var reached []test
	err := eachTestFunction(module, func(dir string, fn *ast.FuncDecl) {
		user := test{dir, fn.Name.Name}
		ast.Inspect(fn.Body, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectorExpr:
				if pkg, ok := n.X.(*ast.Ident); ok && pkg.Name == "tier" && slices.Contains(names, n.Sel.Name) {
					reached = append(reached, user)
				}
			case *ast.Ident:
				used := test{dir, n.Name}
				users[used] = append(users[used], user)
			}
			return true
		})
	})
	for i := 0; i < len(reached); i++ {
		reached = append(reached, users[reached[i]]...)
		delete(users, reached[i])
	}
	return slices.DeleteFunc(reached, func(t test) bool { return !strings.HasPrefix(t.name, "Test") }), err
}

func eachTestFunction(module fs.FS, visit func(dir string, fn *ast.FuncDecl)) error {
	return fs.WalkDir(module, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if name == "sdk" { // It has no Go, and make test builds there meanwhile.
			return fs.SkipDir
		}
		if d.IsDir() {
			_, err := fs.Stat(module, path.Join(name, "go.mod"))
			if base := d.Name(); err == nil || base == "testdata" || base == "node_modules" || strings.HasPrefix(base, ".") {
				return fs.SkipDir
			}
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}
		source, err := fs.ReadFile(module, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil {
				visit(path.Dir(name), fn)
			}
		}
		return nil
	})
}

// selecting returns the arguments with which go test runs some tests.
func selecting(tests []test) []string {
	var names, packages []string
	for _, t := range tests {
		names, packages = append(names, t.name), append(packages, "./"+t.dir)
	}
	slices.Sort(names)
	slices.Sort(packages)
	return append([]string{"-run", "^(" + strings.Join(slices.Compact(names), "|") + ")$"}, slices.Compact(packages)...)
}

// checkFound fails if a test was left to a stage that would not find it, since it would then never run.
func checkFound(module fs.FS, kind tier.Kind, leftOut map[test]tier.Kind) error {
	found, err := using(module, string(kind))
	if err != nil {
		return err
	}
	for t, declared := range leftOut {
		if declared == kind && !slices.Contains(found, t.top()) {
			return fmt.Errorf("no stage runs %s; declare tier.%s in a function of its package's test files", t, kind)
		}
	}
	return nil
}
