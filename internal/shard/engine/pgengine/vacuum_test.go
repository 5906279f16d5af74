package pgengine

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func TestVacuum_namesAPinAndShrinksTheTablesAfterIt(t *testing.T) {
	t.Parallel()
	server := pgtest.New(t, "autovacuum=off")
	db := fresh(t, server.URL())
	const checkpoint = 256 << 10
	m := bootstrap(t, db, "a", func(o *Options) { o.CheckpointBytes, o.Silence = checkpoint, 200*time.Millisecond })
	// The outcome does not matter here, and the master may lose its place on a busy machine.
	write := func(function string, size int) {
		await.NoError(t, "a command is done", func() error { return <-m.start(function, noise(size)) })
	}
	sizes := func() pgdb.Sizes {
		s, err := m.db.Sizes(t.Context())
		require.NoError(t, err)
		return s
	}

	// The session is another role's, most of whose details are hidden.
	pin := connect(t, server.AdminURL())
	_, err := pin.Exec(t.Context(), "SET application_name = 'forgotten'; BEGIN; SELECT txid_current()")
	require.NoError(t, err)
	await.True(t, "the tables grow", func() bool {
		write("clear", 0)
		for range 8 {
			write("add", 64<<10)
		}
		s := sizes()
		return min(s.Journal, s.Chunks) > 64*checkpoint
	})
	await.True(t, "the pin is reported", func() bool { return m.Status().WarningCode == shard.HorizonPinned })
	assert.Contains(t, m.Status().Warning, fmt.Sprintf("process %d (role postgres, application 'forgotten'", pin.PgConn().PID()))
	want := m.items()

	require.NoError(t, pin.Close(t.Context()))
	await.NoError(t, "the tables shrink", func() error {
		if s, status := sizes(), m.Status(); s.Journal > 8*checkpoint || s.Chunks > 4*checkpoint+2*status.StateBytes || status.Warning != "" {
			return fmt.Errorf("%+v for %d bytes of rows; %s", s, status.StateBytes, status.Warning)
		}
		return nil
	})
	require.NoError(t, m.Close(t.Context()))
	assert.True(t, slices.Equal(want, join(t, db, "b").items()))
}
