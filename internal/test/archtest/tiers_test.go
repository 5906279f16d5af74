package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// make test leaves out such a test, and make ci its package. The stage no-race still runs one that also declares tier.NoRace.
func TestSlowRacePackages_haveNoTestThatOnlyCIWouldRun(t *testing.T) {
	root := filepath.Join("..", "..", "..")
	rules, err := os.ReadFile(filepath.Join(root, "make", "tests.mk"))
	require.NoError(t, err)
	list := regexp.MustCompile(`SLOW_RACE_PACKAGES := (.*) \\\n\t\$\(addprefix (\S+),(.*)\)\n`).FindStringSubmatch(string(rules))
	require.NotNil(t, list, "the list has another form now")
	packages := strings.Fields(list[1])
	for name := range strings.FieldsSeq(list[3]) {
		packages = append(packages, list[2]+name)
	}
	declaresCI := regexp.MustCompile(`\btier\.CI\)|\bpgtest\.`)
	for _, dir := range packages {
		files, err := filepath.Glob(filepath.Join(root, dir, "*_test.go"))
		require.NoError(t, err)
		require.NotEmpty(t, files, dir)
		for _, file := range files {
			source, err := os.ReadFile(file)
			require.NoError(t, err)
			assert.False(t, declaresCI.Match(source), "%s has a test of the kind tier.CI", file)
		}
	}
}
