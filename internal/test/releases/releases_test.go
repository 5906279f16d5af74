package releases

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/version"
)

func TestAll_haveNumbersAndHashesAndBeginWithTheFirstRelease(t *testing.T) {
	known := []Release{{"0.1", "15dfdb1"}, {"0.2", "1c08e9f6"}, {"0.3", "e1517758"}, {"0.4", "229672a9"}, {"0.5", "04c242f4"}}
	all := All()
	require.Equal(t, known, all[:min(len(all), len(known))], "a release is never taken off the list")
	numbers := map[string]bool{}
	for _, r := range all {
		assert.Regexp(t, `^\d+\.\d+(\.\d+)?$`, r.Number)
		assert.Regexp(t, `^[0-9a-f]{7,40}$`, r.Commit)
		assert.False(t, numbers[r.Number], "two releases have the number %s", r.Number)
		numbers[r.Number] = true
	}
}

func TestRelease_isTheVersionOfEveryPackage(t *testing.T) {
	for file, format := range map[string]string{
		"deploy/helm/switchyard/Chart.yaml": "\nversion: %s\n",
		"sdk/python/pyproject.toml":         `version = "%s"`,
		"sdk/python-server/pyproject.toml":  `version = "%s"`,
		"sdk/typescript/package.json":       `"version": "%s"`,
		"tools/release/source.go":           `untagged = "v%s"`,
	} {
		text, err := os.ReadFile("../../../" + file)
		require.NoError(t, err)
		assert.Contains(t, string(text), fmt.Sprintf(format, version.Release), file)
	}
}

func TestAll_areInTheChangelogAndTheTableOfReleases(t *testing.T) {
	for page, format := range map[string]string{"CHANGELOG.md": " %s (%s)", "docs/upgrading.md": "| %s | %s |"} {
		text, err := os.ReadFile("../../../" + page)
		require.NoError(t, err)
		for _, r := range All() {
			want := fmt.Sprintf(format, r.Number, r.Commit)
			assert.True(t, strings.Contains(string(text), want), "%s lacks %q", page, want)
		}
	}
}
