package rows

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTags_standInOneFileAndRiseWithinEachList(t *testing.T) {
	names, err := filepath.Glob("*.go")
	require.NoError(t, err)
	found := 0
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		require.NoError(t, err)
		for _, decl := range file.Decls {
			block, ok := decl.(*ast.GenDecl)
			if !ok || block.Tok != token.CONST || strings.HasSuffix(name, "_test.go") {
				continue
			}
			last := 0
			for _, spec := range block.Specs {
				c := spec.(*ast.ValueSpec)
				isTag := c.Type != nil && types.ExprString(c.Type) == "Tag"
				require.Equal(t, name == "tags.go", isTag, "%s in %s: tags.go has all tags, each with its type", c.Names[0], name)
				if !isTag {
					continue
				}
				number, err := strconv.Atoi(types.ExprString(c.Values[0]))
				require.NoError(t, err, "%s needs a plain number", c.Names[0])
				require.Greater(t, number, last, "%s must follow the last tag of its list", c.Names[0])
				last = number
				found++
			}
		}
	}
	require.Positive(t, found)
}
