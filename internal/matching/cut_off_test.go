package matching

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// distantPeer is the owner of all partitions, over a link that can break.
type distantPeer struct {
	v1.MatchingServiceServer
	broken atomic.Bool
}

func (p *distantPeer) Owner(id routing.Partition) (v1.MatchingServiceServer, bool, error) {
	if p.broken.Load() {
		return nil, false, fanout.CutOff(id, "b")
	}
	return p, false, nil
}

func TestAdd_isSentToAnotherNodeAtOnceIfThisOneCannotCallTheOwner(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		peer := &distantPeer{}
		f := timelessFixture(t, Options{Router: newStore(t, ""), Peers: peer})
		peer.MatchingServiceServer = f.Engine
		f.makeQueue("q", 1)
		peer.broken.Store(true)
		began := time.Now()
		_, err := f.AddTasks(f.ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{spec("x")}})
		require.True(t, reason.OtherAddress.Has(reason.Of(err)), err)
		require.Zero(t, time.Since(began))
	})
}

func TestAdd_stopsWaitingForALoadOnceItsPartitionHasMoved(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		functions := storage.NewRegistry()
		RegisterFunctions(functions)
		store, r := openStorage(t, "", functions, testBuckets)
		var moved atomic.Bool
		f := timelessFixture(t, Options{Router: r, Owns: func(id routing.Partition) bool { return id != counted && !moved.Load() }})
		f.makeQueue("q", 1)
		f.unloadAll("q", 1)
		require.NoError(t, store.SetBucketState(f.ctx, f.BucketOf(routing.Root("default", "q")), shard.Sending, "elsewhere"))
		answer := make(chan error, 1)
		go func() {
			_, err := f.PartitionAddTasks(f.ctx, &v1.PartitionAddTasksRequest{
				Header: &v1.PartitionHeader{}, Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{spec("x")}},
			})
			answer <- err
		}()
		time.Sleep(time.Second)
		require.Empty(t, answer)

		moved.Store(true)
		f.PartitionsMoved()
		time.Sleep(time.Second)
		require.Len(t, answer, 1)
		require.Equal(t, reason.PartitionMoved, reason.Of(<-answer))
	})
}
