package transferrpc_test

import (
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestMove_everyMemberGetsTheRowsOfTables(t *testing.T) {
	ctx, dir := testContext(t), ""
	c, r := start(t, 3, func(o *localsets.Options) {
		dir = o.Dir
		if tier.Long() {
			o.Engine.SnapshotBytes, o.Engine.TrailingBytes = 1<<20, 1
		}
	})
	sumOf := func(m *localsets.Member) (sum uint64) {
		_, _ = m.Storage.CheckBuckets(ctx, []shard.BucketID{bucket}, func(b *v1.CheckBucketsResponse_Bucket) error {
			sum = b.GetSum()
			return nil
		})
		return sum
	}
	fill(t, r, 24, 100<<10)
	source, err := c.Master(ctx, "a")
	require.NoError(t, err)
	want := sumOf(source)
	allHaveIt := func(when string) {
		for _, m := range c.Members("b") {
			await.True(t, "all rows "+when, func() bool { return sumOf(m) == want })
		}
	}
	away := c.Members("b")[2]
	away.Kill()
	send(t, r, "b")
	require.NoError(t, away.Start(ctx))
	allHaveIt("after a member was down")
	away.Kill()
	require.NoError(t, away.Start(ctx))
	allHaveIt("after a restart")
	if !tier.Long() {
		return
	}

	// Other writes push the tables out of the logs, so the next member needs a snapshot.
	_, err = r.SendBuckets(ctx, []shard.BucketID{bucket + 1}, "b")
	require.NoError(t, err)
	await.True(t, "the logs have removed their tables", func() bool {
		var group sync.WaitGroup
		for range 200 {
			group.Go(func() {
				_, _ = r.CallIdempotent(ctx, bucket+1, storage.KVPut, storage.KVPutArgs(1, []byte("other"), make([]byte, 1<<10)))
			})
		}
		group.Wait()
		files, err := filepath.Glob(filepath.Join(dir, "*", "log", "*.side"))
		return err == nil && len(files) == 0
	})
	away.Kill()
	require.NoError(t, away.LoseDisk())
	require.NoError(t, away.Start(ctx))
	allHaveIt("after a member lost its disk")
}
