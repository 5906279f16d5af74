package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// ownPauses lists the directories and files that may compute pauses or sleep on their own.
var ownPauses = []string{
	// The client stack itself.
	"retry", "balance",
	// Neither the SDK nor a node.
	".git", "bench", "bin", "cmd", "examples", "internal/test", "internal/measure", "internal/shard/engine/enginetest",
	"internal/matching/matchingtest",
	// The rates of regular work, which does not follow a failure.
	"internal/access/quota/ledger.go", "internal/shard/storage/move_pace.go",
}

var pauseName = regexp.MustCompile(`(?i)(pause|backoff|delay|wait|retry)$`)

// handMadePause returns what to use instead of node if it is a backoff, a jitter or a sleep in a loop.
func handMadePause(node ast.Node) string {
	switch node := node.(type) {
	case *ast.AssignStmt:
		if name := types.ExprString(node.Lhs[0]); pauseName.MatchString(name) && grows(name, node) {
			return "retry.Backoff or pace.Pause"
		}
	case *ast.BinaryExpr:
		if node.Op == token.SHL && pauseName.MatchString(types.ExprString(node.X)) {
			return "retry.Backoff"
		}
		if node.Op == token.ADD && strings.HasPrefix(types.ExprString(node.Y), "rand.N(") {
			return "pace.Jitter"
		}
	case *ast.ForStmt, *ast.RangeStmt:
		for inner := range ast.Preorder(node) {
			if sleeps(inner) {
				return "pace.Sleep"
			}
		}
	}
	return ""
}

func grows(name string, a *ast.AssignStmt) bool {
	value := types.ExprString(a.Rhs[0])
	return a.Tok == token.MUL_ASSIGN || a.Tok == token.SHL_ASSIGN || strings.Contains(value, "* "+name) || strings.Contains(value, name+" *")
}

// sleeps reports whether node waits for nothing but a time and, perhaps, the end of a context.
func sleeps(node ast.Node) bool {
	if call, ok := node.(*ast.CallExpr); ok {
		return types.ExprString(call.Fun) == "time.Sleep"
	}
	s, ok := node.(*ast.SelectStmt)
	if !ok || len(s.Body.List) != 2 {
		return false
	}
	var cases string
	for _, c := range s.Body.List {
		if receive, ok := c.(*ast.CommClause).Comm.(*ast.ExprStmt); ok {
			cases += types.ExprString(receive.X)
		}
	}
	return strings.Contains(cases, "time.After(") && strings.Contains(cases, ".Done()")
}

func TestPauses_comeFromPackageRetry(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	root, fset := filepath.Join("..", "..", ".."), token.NewFileSet()
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(path string, d fs.DirEntry, err error) error {
		exempt := slices.Contains(ownPauses, path)
		switch {
		case err != nil:
			return err
		case path == sdkDir, d.IsDir() && (exempt || d.Name() == "testdata"):
			return fs.SkipDir
		case exempt, !strings.HasSuffix(path, ".go"), strings.HasSuffix(path, "_test.go"), strings.Contains(path, ".pb."):
			return nil
		}
		file, err := parser.ParseFile(fset, filepath.Join(root, path), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for node := range ast.Preorder(file) {
			if better := handMadePause(node); better != "" {
				t.Errorf("%s:%d: use %s", path, fset.Position(node.Pos()).Line, better)
			}
		}
		return nil
	}))
}

func TestPauses_handMadeOnesAreRecognised(t *testing.T) {
	for code, want := range map[string]bool{
		"p.pause = min(2*p.pause, last)": true,
		"delay *= 2":                     true,
		"f(firstBackoff << n)":           true,
		"f(d/2 + rand.N(d))":             true,
		"for range 3 { time.Sleep(d) }":  true,
		"for { select { case <-ctx.Done(): case <-time.After(d): } }":      true,
		"for { select { case <-news: case <-time.After(pause.Next()): } }": false,
		"size *= 2": false,
	} {
		f, err := parser.ParseExpr("func() {" + code + "}")
		require.NoError(t, err)
		got := slices.ContainsFunc(slices.Collect(ast.Preorder(f)), func(n ast.Node) bool { return handMadePause(n) != "" })
		require.Equal(t, want, got, code)
	}
}
