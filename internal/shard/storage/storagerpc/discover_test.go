package storagerpc

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// stateCounter counts how often the state of a bucket is read.
type stateCounter struct {
	Storage
	reads int
}

func (c *stateCounter) BucketState(b shard.BucketID) (shard.State, string) {
	c.reads++
	return c.Storage.BucketState(b)
}

func TestDiscover_readsTheBucketsOnlyAfterAChange(t *testing.T) {
	st := newStorage(t, "", storage.NewRegistry())
	s, _ := serve(t, ServerOptions{Storage: st})
	counter := &stateCounter{Storage: st}
	w := watcher{s: s, storage: counter}
	unchanged := st.Changed()
	for range 10 {
		w.look(unchanged)
	}
	require.Equal(t, buckets, counter.reads)

	require.NoError(t, st.SetBucketState(t.Context(), 3, shard.Pinned, ""))
	resp, news := w.look(st.Changed())
	require.True(t, news)
	require.Len(t, resp.GetRanges(), 1)
}
