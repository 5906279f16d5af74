package pgengine

import (
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pebblerows"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

type leveledList struct{ list }

func (*leveledList) Level() feature.Level { return feature.Sixth }

func TestBlobFiles_areStoredInTheDatabaseUntilTheirRowsAreDeleted(t *testing.T) {
	db := fresh(t, pgtest.Shared(t).URL())
	leveled := func(o *Options) {
		o.Machine = new(leveledList)
		o.CheckpointBytes = 1 << 20
	}
	hasBlobFiles := func(m *member) bool {
		term := m.serving()
		if term == nil {
			return true
		}
		paths, err := term.fs.tables(rowsDir)
		require.NoError(t, err)
		return slices.ContainsFunc(slices.Collect(maps.Values(paths)), pebblerows.IsBlobFile)
	}
	first := bootstrap(t, db, "a", leveled, longTimeouts)
	var want []string
	for range 12 {
		var item strings.Builder
		for item.Len() < 256<<10 {
			item.WriteString(rand.Text())
		}
		want = append(want, item.String())
		first.must("add", item.String())
	}
	require.NoError(t, first.serving().checkpoint(t.Context(), true))
	require.True(t, hasBlobFiles(first))
	require.NoError(t, first.Close(t.Context()))

	next := join(t, db, "a", leveled)
	require.True(t, slices.Equal(want, next.items()))
	verified, err := next.VerifyFiles(t.Context(), 0, 0)
	require.NoError(t, err)
	require.Empty(t, verified.RowsDamage)

	next.must("clear", "")
	await.True(t, "the blob files are gone", func() bool {
		term := next.serving()
		return term != nil && term.checkpoint(t.Context(), true) == nil && !hasBlobFiles(next)
	})
}
