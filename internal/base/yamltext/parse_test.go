package yamltext

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestParse_wantsOneDocumentIndentedWithSpaces(t *testing.T) {
	_, err := Parse("log:\n\tlevel: warn\n")
	require.ErrorContains(t, err, "line 2 is indented with a tab")
	_, err = Parse("log:\n  level:\u00a0warn\n")
	require.ErrorContains(t, err, "line 2 has a no-break space")
	_, err = Parse("```yaml\na: 1\n```\n")
	require.ErrorContains(t, err, "line 1 is a Markdown fence")
	_, err = Parse("a: 1\n---\nb: 2\n")
	require.ErrorContains(t, err, "more than one")
	root, err := Parse("---\na: 1\n---\n")
	require.NoError(t, err)
	require.Equal(t, "a", root.Content[0].Value)
	root, err = Parse("# nothing\n")
	require.NoError(t, err)
	require.Nil(t, root)
}
