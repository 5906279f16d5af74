package archtest

import (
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

func TestBubbles_comeFromPackageBubble(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	root := os.DirFS(filepath.Join("..", "..", ".."))
	plain := regexp.MustCompile(`\bsynctest\.Test\(`)
	var found []string
	require.NoError(t, fs.WalkDir(root, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case path == sdkDir, d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules", "testdata"}, d.Name()):
			return fs.SkipDir
		case d.IsDir() || !strings.HasSuffix(path, ".go"):
			return nil
		}
		source, err := fs.ReadFile(root, path)
		if plain.Match(source) {
			found = append(found, path)
		}
		return err
	}))
	require.Equal(t, []string{"internal/test/bubble/bubble.go"}, found, "use bubble.Test: a plain bubble can crash the race detector")
}
