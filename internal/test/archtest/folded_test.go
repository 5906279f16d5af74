package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// produces reports whether the statement in a header assigns what the condition tests.
func produces(init ast.Stmt, condition ast.Expr) bool {
	assign, ok := init.(*ast.AssignStmt)
	if !ok || (assign.Tok != token.DEFINE && assign.Tok != token.ASSIGN) {
		return false
	}
	tested := map[string]bool{}
	for node := range ast.Preorder(condition) {
		if e, ok := node.(ast.Expr); ok {
			tested[types.ExprString(e)] = true
		}
	}
	n := 0
	for _, target := range assign.Lhs {
		if tested[types.ExprString(target)] {
			n++
		}
	}
	// One result of a call is enough, but each of several separate values has to be tested.
	return n >= len(assign.Rhs)
}

// foldedIfs returns the places where the header of an if hides a statement, as in "if r.save(); err != nil".
func foldedIfs(t *testing.T, name string, source []byte) (found []token.Position) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, name, source, parser.ParseComments|parser.SkipObjectResolution)
	require.NoError(t, err)
	if ast.IsGenerated(file) {
		return nil
	}
	for node := range ast.Preorder(file) {
		if s, ok := node.(*ast.IfStmt); ok && s.Init != nil && !produces(s.Init, s.Cond) {
			found = append(found, files.Position(s.Pos()))
		}
	}
	return found
}

// The exempt files are older than this rule. Their list may only shrink.
func TestIfs_hideNoOtherStatement(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	list, err := os.ReadFile("testdata/folded-ifs-exempt.txt")
	require.NoError(t, err)
	exempt := strings.Fields(string(list))
	root := os.DirFS(filepath.Join("..", "..", ".."))
	require.NoError(t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == sdkDir, d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go") || slices.Contains(exempt, path):
			return nil
		}
		source, err := fs.ReadFile(root, path)
		if err != nil {
			return err
		}
		for _, at := range foldedIfs(t, path, source) {
			t.Errorf("%v: put the statement before the condition on a line of its own", at)
		}
		return nil
	}))
}

func TestIfs_foldedOnesAreRecognised(t *testing.T) {
	for header, want := range map[string]int{
		"ok":                        0,
		"v, err := f(); err != nil": 0,
		"r.err = f(); r.err != nil": 0,
		"a, b := f(), g(); a < b":   0,
		"r.save(); err != nil":      1,
		"f.Gone = !ok; ok":          1,
		"n += 2; n > 3":             1,
		"a, b = f(), g(); a":        1,
		"ok {} else if n++; n > 3":  1,
	} {
		require.Len(t, foldedIfs(t, "p.go", []byte("package p; func _() { if "+header+" {} }")), want, header)
	}
}
