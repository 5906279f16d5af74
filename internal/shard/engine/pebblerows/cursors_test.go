package pebblerows

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
)

func TestCursors_findWhatSingleReadsFind(t *testing.T) {
	o := &pebble.Options{FS: vfs.NewMem(), Logger: NoLog{}, FormatMajorVersion: pebble.FormatNewest}
	SetTableLayout(o)
	for i := range o.Levels {
		o.Levels[i].BlockSize = 128
	}
	db, err := pebble.Open("", o)
	require.NoError(t, err)
	rng := rand.New(rand.NewPCG(1, 1))
	key := func(n int) []byte { return fmt.Appendf(nil, "%03d", n%500) }
	write := func() {
		for i := range 200 {
			require.NoError(t, db.Set(key(rng.IntN(500)), key(i), nil))
			require.NoError(t, db.Delete(key(rng.IntN(500)), nil))
		}
		n := rng.IntN(450)
		require.NoError(t, db.DeleteRange(key(n), key(n+20), nil))
	}
	// Reads mostly move on a little, which is when Pebble takes its short cuts.
	read := func(r *Reader, seed uint64) (found []string) {
		rng, at := rand.New(rand.NewPCG(seed, 2)), 500
		get := func(k []byte) {
			v, ok, _ := r.Get(k)
			found = append(found, fmt.Sprint(string(k), ok, string(v)))
		}
		for range 400 {
			at += rng.IntN(12) - 3
			get(key(at))
			require.NoError(t, r.Scan(key(at), key(at+rng.IntN(8)-1), rng.IntN(4) == 0, func(k, v []byte) bool {
				get(k[:2+rng.IntN(2)])
				found = append(found, string(k)+string(v))
				return rng.IntN(2) == 0
			}))
		}
		require.NoError(t, r.failed)
		require.NoError(t, r.Release())
		require.NoError(t, r.cursors.close())
		return found
	}
	for seed := range uint64(6) {
		write()
		snap := db.NewSnapshot()
		want := read(&Reader{src: snap}, seed)
		write()
		require.Equal(t, want, read(&Reader{src: snap, cursors: cursors{keep: true}}, seed))
		require.NoError(t, snap.Close())
		require.NoError(t, db.Flush())
	}
	require.NoError(t, db.Close(), "no iterator is left open")
}
