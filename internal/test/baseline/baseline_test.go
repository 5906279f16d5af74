package baseline

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCheck_passesAdditionsAndNeverLosesALine(t *testing.T) {
	const recorded = "--delay duration\n--key string\n"
	for name, c := range map[string]struct {
		lines, implied []string
		broken, after  string
	}{
		"no change":       {lines: []string{"--key string", "--delay duration"}, after: recorded},
		"an addition":     {lines: []string{"--key string", "--id string", "--delay duration"}, after: "--delay duration\n--id string\n--key string\n"},
		"an implied line": {lines: []string{"--key string"}, implied: []string{"--delay duration", "--id string"}, after: recorded},
		"a removal":       {lines: []string{"--key string", "--id string"}, broken: "--delay duration", after: recorded},
		"a change":        {lines: []string{"--key int", "--delay duration"}, broken: "--key string", after: recorded},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "flags.txt")
			require.NoError(t, os.WriteFile(file, []byte(recorded), 0o644))
			for _, record := range []bool{false, true} {
				err := check(file, subset(c.lines, c.implied), record)
				if c.broken == "" {
					require.NoError(t, err)
				} else {
					require.ErrorContains(t, err, "deprecate it instead:\n\t"+c.broken+": removed or changed")
				}
				text, err := os.ReadFile(file)
				require.NoError(t, err)
				require.Equal(t, map[bool]string{false: recorded, true: c.after}[record], string(text))
			}
		})
	}
}

func TestCheck_failsWithoutABaseline(t *testing.T) {
	file, judge := filepath.Join(t.TempDir(), "flags.txt"), subset([]string{"--key string"}, nil)
	require.ErrorIs(t, check(file, judge, true), os.ErrNotExist)
	require.NoError(t, os.WriteFile(file, nil, 0o644))
	require.ErrorContains(t, check(file, judge, false), "make baselines")
}
