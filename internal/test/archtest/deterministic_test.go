package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// ambient matches the functions that read the clock or the global source of randomness.
var ambient = regexp.MustCompile(`^(time\.(Now|Since|Until|Sleep|After|Tick|NewTi)|rand\.(N$|Int|Uint|Float|Norm|Exp|Perm|Shuffle))`)

// Imports cannot show this: a pure package needs time.Duration and rand.Rand.
func TestPartition_hasNoClockRandomnessOrConcurrencyOfItsOwn(t *testing.T) {
	fset := token.NewFileSet()
	for _, dir := range []string{"partition", "rows", "feature/limits/allowance"} {
		paths, _ := filepath.Glob(filepath.Join("..", "..", "matching", dir, "*.go"))
		require.NotEmpty(t, paths, dir)
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(fset, path, nil, parser.SkipObjectResolution)
			require.NoError(t, err)
			for node := range ast.Preorder(file) {
				switch node := node.(type) {
				case *ast.GoStmt, *ast.ChanType, *ast.SelectStmt:
					t.Errorf("%s: a goroutine or a channel", fset.Position(node.Pos()))
				case *ast.SelectorExpr:
					if name := types.ExprString(node); ambient.MatchString(name) {
						t.Errorf("%s: %s", fset.Position(node.Pos()), name)
					}
				}
			}
		}
	}
}
