package upgrade

import (
	"os"
	"path/filepath"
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

// patient builds the program of a release with one change: the settings for the longest lease and the longest delay may
// be 100 years. With one year and ten, a stored directory would soon hold other states than its report says.
func patient(t *testing.T, commit string) (program string) {
	source, err := releases.Source(t.Context(), commit)
	require.NoError(t, err)
	limits := filepath.Join(source, "api", "limits.go")
	if commit == releases.Commits()[0] {
		limits = filepath.Join(source, "frontend", "limits.go")
	}
	text, err := os.ReadFile(limits)
	require.NoError(t, err)
	raised := strings.NewReplacer("time.Millisecond, year}", "time.Millisecond, 100 * year}", "0, 10 * year}", "0, 100 * year}").Replace(string(text))

	program = filepath.Join(source, "..", "patient")
	require.NoError(t, harness.BuildVariant(t.Context(), source, program, map[string]string{limits: raised}, harness.Server))
	return program
}
