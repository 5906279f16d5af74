package storage_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/localsets"
)

func TestReplica_servesNoReadsUntilItHasCaughtUp(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	var slow, reached atomic.Bool
	gate := make(chan struct{})
	open := sync.OnceFunc(func() { close(gate) })
	c, err := localsets.Start(ctx, localsets.Options{Dir: t.TempDir(), Members: 3, Sets: []string{"a"},
		Engine: raftengine.Options{HeartbeatTimeout: time.Minute, ElectionTimeout: time.Minute, StallTimeout: 10 * time.Minute, Durability: raftengine.Interval},
		Functions: func() *storage.Registry {
			reg, waits := storage.NewRegistry(), slow.Load()
			reg.Register("put", func(tx *storage.Tx, _ []byte) ([]byte, error) {
				if waits {
					reached.Store(true)
					<-gate
				}
				return nil, tx.Put(storage.FirstUserSpace, 0, nil, nil)
			})
			return reg
		}})
	require.NoError(t, err)
	defer c.Close()
	defer open()
	master, replica := c.Members("a")[0], c.Members("a")[2]
	_, err = master.Storage.Write(ctx, 1, "put", nil)
	require.NoError(t, err)
	require.NoError(t, replica.LoseDisk())
	slow.Store(true)
	require.NoError(t, replica.Start(ctx))
	read := func() error {
		return replica.Storage.ViewAny(ctx, 1, func(v *storage.View) error {
			_, found, err := v.Get(storage.FirstUserSpace, nil)
			require.True(t, found)
			return err
		})
	}
	await.True(t, "the replica applies the log", reached.Load)
	require.ErrorIs(t, read(), shard.OutOfSync)
	require.ErrorIs(t, replica.Storage.ReadMap(ctx, &storage.Map{Function: storage.KVGet, Count: 16}, true, nil), shard.OutOfSync)
	open()
	await.NoError(t, "the replica serves reads", read)

	master.Kill()
	require.NoError(t, read(), "a member that has caught up needs no master")
	c.Members("a")[1].Kill()
	replica.Kill()
	require.NoError(t, replica.Start(ctx))
	require.ErrorIs(t, read(), shard.OutOfSync, "after a restart, it cannot know what it has shown")
}
