package upgrade

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
)

// ages is a time that does not pass while the stored directories are in use: 50 years.
const ages = "1576800000s"

// agesAllowed are the settings with which the program of patient accepts such times.
var agesAllowed = []string{"SWITCHYARD_LIMITS_MAX_LEASE_TIME=" + ages, "SWITCHYARD_LIMITS_DELAY=" + ages, "SWITCHYARD_LIMITS_TIME_TO_LIVE=876000h"}

// buildWithLongLimits builds the program of a release with one change: the longest lease, delay and hold may be 100 years.
// With the usual limits, a stored directory would soon hold other states than its report says.
func buildWithLongLimits(t *testing.T, commit string) (program string) {
	source, err := releases.Source(t.Context(), commit)
	require.NoError(t, err)
	limits := filepath.Join(source, "api", "limits.go")
	if commit == releases.Commits()[0] {
		limits = filepath.Join(source, "frontend", "limits.go")
	}
	text, err := os.ReadFile(limits)
	require.NoError(t, err)
	raised := strings.NewReplacer("time.Millisecond, year}", "time.Millisecond, 100 * year}", "0, 10 * year}", "0, 100 * year}").Replace(string(text))
	texts := map[string]string{limits: raised}
	if slices.Contains(releases.Since(fourth), commit) {
		holds := filepath.Join(source, "internal", "matching", "queues", "holds.go")
		text, err := os.ReadFile(holds)
		require.NoError(t, err)
		const limit = "const maxHold = 24 * time.Hour"
		require.Contains(t, string(text), limit)
		texts[holds] = strings.Replace(string(text), limit, limit+" * 365 * 100", 1)
	}

	program = filepath.Join(source, "..", "patient")
	require.NoError(t, harness.BuildVariant(t.Context(), source, program, texts, harness.Server))
	return program
}
