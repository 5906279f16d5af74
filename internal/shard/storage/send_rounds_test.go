package storage

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// getCounter is an engine that counts the lookups in its views.
type getCounter struct {
	engine.Engine
	gets *atomic.Int64
}

func (e getCounter) View(ctx context.Context, fn func(engine.Reader) error) error {
	return e.Engine.View(ctx, func(r engine.Reader) error { return fn(countedReader{r, e.gets}) })
}

type countedReader struct {
	engine.Reader
	gets *atomic.Int64
}

func (r countedReader) Get(key []byte) ([]byte, bool, error) {
	r.gets.Add(1)
	return r.Reader.Get(key)
}

// beforeChunks calls fn before each chunk of a single bucket is delivered, one call at a time.
func (c *cluster) beforeChunks(fn func(fresh bool, rows decoder)) {
	var mu sync.Mutex
	c.setFault(func(req *v1.TransferRequest) (before, after error) {
		if req.GetKind() == v1.TransferKind_TRANSFER_KIND_CHUNK {
			mu.Lock()
			defer mu.Unlock()
			in := decoder{b: req.GetItems()[0].GetRows()}
			fresh := in.flag()
			fn(fresh, in)
		}
		return nil, nil
	})
}

func TestSendBuckets_catchesUpWithoutReadingReplacedRows(t *testing.T) {
	const b, copied, added = 2, 200, 10
	c := newCluster(t, 4, true, "a", "b")
	var gets atomic.Int64
	c.wrap = func(e engine.Engine) engine.Engine { return getCounter{e, &gets} }
	c.close("a")
	c.open("a")
	c.fill(b, copied, 10)
	var rows, sum uint64
	lookups := 0
	c.beforeChunks(func(fresh bool, in decoder) {
		for len(in.b) > 0 {
			if _, known := in.replaced(fresh); !known {
				lookups++
			}
			in.chunkRow(fresh)
		}
		if fresh {
			var writes sync.WaitGroup
			for i := range copied + added {
				key := fmt.Appendf(nil, "fill%08d", i)
				fn, args := KVPut, KVPutArgs(7, key, []byte("new"))
				if i%3 == 0 {
					fn, args = KVDelete, KVDeleteArgs(key)
				}
				writes.Go(func() {
					_, err := c.set("a").Write(testContext(t), b, fn, args)
					assert.NoError(t, err)
				})
			}
			writes.Wait()
			rows, sum = c.rowsOf("a", b)
			gets.Store(0)
		}
	})
	c.mustSend("a", "b", b)
	require.Less(t, gets.Load(), int64(2*copied), "the source reads the new rows, but not the old ones")
	require.Equal(t, spotChecks, lookups, "lookups at the destination")
	gotRows, gotSum := c.rowsOf("b", b)
	require.Equal(t, []uint64{rows, sum}, []uint64{gotRows, gotSum})
}

func TestSendBuckets_aRoundNoticesThatTheReplacedRowIsLost(t *testing.T) {
	tier.Declare(t, tier.CI)
	const b = 2
	c := newCluster(t, 4, false, "a", "b")
	c.fill(b, 10, 10)
	c.mustSend("a", "b", 1) // where the thief lives
	c.beforeChunks(func(fresh bool, _ decoder) {
		if fresh {
			assert.NoError(t, c.write(testContext(t), b, "fill00000003", "new"))
			return
		}
		_, err := c.set("b").Write(testContext(t), 1, "steal", []byte{b})
		assert.NoError(t, err)
	})
	failed, err := c.set("a").SendBuckets(testContext(t), []shard.BucketID{b}, "b")
	require.NoError(t, err)
	require.ErrorIs(t, failed[b], shard.BucketReceiveData)
	require.Equal(t, "a", c.owner(b))
}
