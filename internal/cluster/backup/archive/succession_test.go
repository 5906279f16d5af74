package archive

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func day(n int) time.Time { return time.Unix(1e9, 0).UTC().AddDate(0, 0, n) }

func backUpOn(t *testing.T, a *Archive, n int, s Source) *Manifest {
	t.Helper()
	s.Time = day(n)
	m, err := a.Create(t.Context(), false, func(context.Context, func([]byte) error) (Source, Counts, error) { return s, Counts{Queues: 1}, nil })
	require.NoError(t, err)
	return m
}

// prune returns the IDs of the backups that stay.
func prune(t *testing.T, a *Archive, r Retention) (ids []string) {
	t.Helper()
	p, err := a.Prune(t.Context(), r, false)
	require.NoError(t, err)
	for _, e := range p.Kept {
		ids = append(ids, e.ID)
	}
	return ids
}

func TestStores_followTheDataAndNotTheName(t *testing.T) {
	for name, c := range map[string]struct {
		from, to Source
		stores   int
	}{
		"upgraded server":        {Source{Cluster: "single:12345678"}, Source{Cluster: "single:12345678", Store: "a"}, 1},
		"upgraded cluster":       {Source{Cluster: "c"}, Source{Cluster: "c", Store: "a", OldestQueue: day(0)}, 1},
		"grown":                  {Source{Cluster: "single:12345678", Store: "a"}, Source{Cluster: "12345678-9", Store: "a"}, 1},
		"grown and upgraded":     {Source{Cluster: "single:12345678"}, Source{Cluster: "12345678-9", Store: "a", OldestQueue: day(0)}, 1},
		"emptied":                {Source{Cluster: "c", Store: "a"}, Source{Cluster: "c", Store: "b"}, 2},
		"emptied before upgrade": {Source{Cluster: "c"}, Source{Cluster: "c", Store: "a", OldestQueue: day(2)}, 2},
		"grown and emptied":      {Source{Cluster: "single:12345678"}, Source{Cluster: "12345678-9", Store: "a"}, 2},
		"unrelated":              {Source{Cluster: "c"}, Source{Cluster: "d", OldestQueue: day(0)}, 2},
	} {
		a, _ := inMemory(nil)
		backUpOn(t, a, 1, c.from)
		backUpOn(t, a, 3, c.to)
		m := backUpOn(t, a, 4, c.to)
		all, err := a.List(t.Context())
		require.NoError(t, err)
		assert.Len(t, Current(all), c.stores, name)
		assert.Equal(t, c.stores == 2, Unrestored(all, m) != nil, name)
		assert.Len(t, prune(t, a, Retention{Last: 1}), c.stores, name)
	}
}

func TestPrune_agesOutRestoredStoresButNotABackupThatWasSkipped(t *testing.T) {
	a, _ := inMemory(nil)
	first, skipped := backUpOn(t, a, 1, Source{Cluster: "a"}), backUpOn(t, a, 2, Source{Cluster: "a"})
	third := Source{Cluster: "c", RestoredFrom: backUpOn(t, a, 3, Source{Cluster: "b", RestoredFrom: first.ID}).ID}
	for n := range 3 {
		m := backUpOn(t, a, 4+n, third)
		assert.Equal(t, []string{skipped.ID, m.ID}, prune(t, a, Retention{Last: 1}))
	}
}

func TestPrune_keepsACopyApartFromAnOriginalThatLivesOn(t *testing.T) {
	a, _ := inMemory(nil)
	copied := Source{Cluster: "b", RestoredFrom: backUpOn(t, a, 1, Source{Cluster: "a"}).ID}
	backUpOn(t, a, 2, copied)
	original := backUpOn(t, a, 3, Source{Cluster: "a"})
	for n := range 4 {
		backUpOn(t, a, 4+n, copied)
		assert.Subset(t, prune(t, a, Retention{Last: 2}), []string{original.ID, copied.RestoredFrom})
	}
}

func TestPrune_survivesANightWithAWrongClock(t *testing.T) {
	for _, wrong := range []int{-4000, 4000} {
		a, _ := inMemory(nil)
		var made, kept []string
		for _, n := range []int{1, 2, 3, wrong, 5, 6, 7, 8} {
			made = append(made, backUpOn(t, a, n, Source{}).ID)
			kept = prune(t, a, Retention{Last: 1, Within: 60 * time.Hour, Now: day(n)})
			assert.Subset(t, kept, made[max(0, len(made)-2):], n)
			assert.Equal(t, made[len(made)-1], kept[len(kept)-1])
		}
		assert.Equal(t, made[5:], kept)
	}
}

func TestList_placesTheBackupsOfReleasesWithoutNumbers(t *testing.T) {
	a, _ := inMemory(nil)
	var made []string
	for i, n := range []int{4000, 2, 3, 4, 5} {
		m := backUpOn(t, a, n, Source{})
		made = append(made, m.ID)
		if i%2 == 0 {
			m.Succession = Succession{}
			require.NoError(t, a.putManifest(t.Context(), m))
		}
	}
	assert.Equal(t, made, prune(t, a, Retention{}))
}

func TestStores_followARestoreThatGoesBackPastOthers(t *testing.T) {
	a, _ := inMemory(nil)
	stores := func() int {
		all, err := a.List(t.Context())
		require.NoError(t, err)
		return len(Current(all))
	}
	first := backUpOn(t, a, 1, Source{Cluster: "a"})
	second := backUpOn(t, a, 2, Source{Cluster: "b", RestoredFrom: first.ID})
	left := backUpOn(t, a, 3, Source{Cluster: "c", RestoredFrom: second.ID})
	back := Source{Cluster: "d", RestoredFrom: first.ID}
	for n := range 2 {
		m := backUpOn(t, a, 4+n, back)
		assert.Equal(t, 1, stores())
		p, err := a.Prune(t.Context(), Retention{Last: 1}, true)
		require.NoError(t, err)
		require.Len(t, p.Kept, 2)
		assert.Equal(t, []string{left.ID, m.ID}, []string{p.Kept[0].ID, p.Kept[1].ID})
	}
	for n, s := range []Source{left.Source, back, left.Source} {
		backUpOn(t, a, 6+n, s)
		assert.Equal(t, 2, stores(), "both live on")
	}
}

func TestPrune_goesOnPastADamagedManifestButNotANewerFormat(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, files := inMemory(nil)
		odd := newTable(0, 20).backUp(t, a)
		require.NoError(t, files.Put(t.Context(), manifestPath(odd.ID), nil))
		_, err := a.Prune(t.Context(), Retention{Last: 1}, false)
		require.ErrorIs(t, err, ErrDamaged, "it is the newest")
		var said string
		a.Notify = func(text string) { said += text }
		for night := range 3 {
			time.Sleep(time.Hour)
			tb := newTable(uint64(night+1), 20)
			tb.clock = day(night + 1)
			m := tb.backUp(t, a)
			p, err := a.Prune(t.Context(), Retention{Last: 1}, false)
			require.NoError(t, err)
			assert.Len(t, p.Kept, 2)
			assert.Equal(t, night > 0, p.Bytes > 0)
			requireRows(t, a, m.ID, tb.list())
		}
		assert.Contains(t, said, "warning: backup "+odd.ID)
		require.NoError(t, a.Verify(t.Context(), odd), "its files have stayed")

		odd.Format = 1000
		require.NoError(t, a.putManifest(t.Context(), odd))
		_, err = a.Prune(t.Context(), Retention{Last: 1}, false)
		require.ErrorIs(t, err, ErrRefused)
	})
}
