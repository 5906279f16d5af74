package upgrade

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/releases"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestDumps_ofEveryReleaseOpenWholeAndDrain(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	t.Parallel()
	program := harness.Program(t)
	for _, commit := range releases.Since(third) {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			t.Run("as it is", func(t *testing.T) { openDump(t, program, commit).verify() })
			t.Run("finished", func(t *testing.T) { openDump(t, program, commit).finish().verify() })
		})
	}
}

// openDump starts today's program on a new database with the dump of a release.
func openDump(t *testing.T, program, commit string) upgraded {
	u := newUpgraded(t, program, commit, storedReport(t, commit, dumpReportFile))
	u.database = pgtest.New(t)
	load(t, u.database, fixture(t, commit, dumpFile))
	u.check()
	u.start()
	return u
}

// load is the opposite of dump.
func load(t *testing.T, database *pgtest.Server, compressed []byte) {
	zipped, err := gzip.NewReader(bytes.NewReader(compressed))
	require.NoError(t, err)
	text, err := io.ReadAll(zipped)
	require.NoError(t, err)
	require.NoError(t, database.Load(text))
}

// dump returns the compressed dump of a database.
func dump(t *testing.T, database *pgtest.Server) []byte {
	text, err := database.Dump()
	require.NoError(t, err)
	var out bytes.Buffer
	zipped := gzip.NewWriter(&out)
	_, err = zipped.Write(text)
	require.NoError(t, errors.Join(err, zipped.Close()))
	return out.Bytes()
}
