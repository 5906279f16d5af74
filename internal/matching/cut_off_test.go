package matching_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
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
	matchingtest.InBubble(t, func(t *testing.T) {
		peer := &distantPeer{}
		f := matchingtest.TimelessFixture(t, matching.Options{Router: matchingtest.NewStore(t, ""), Peers: peer})
		peer.MatchingServiceServer = f.Engine
		f.MakeQueue("q", 1)
		peer.broken.Store(true)
		began := time.Now()
		_, err := f.AddTasks(f.Ctx, &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}})
		require.True(t, reason.OtherAddress.Has(reason.Of(err)), err)
		require.Zero(t, time.Since(began))
	})
}

func TestAdd_stopsWaitingForALoadOnceItsPartitionHasMoved(t *testing.T) {
	matchingtest.InBubble(t, func(t *testing.T) {
		functions := storage.NewRegistry()
		matching.RegisterFunctions(functions)
		store, r := matchingtest.OpenStorage(t, "", functions, matchingtest.Buckets)
		var moved atomic.Bool
		f := matchingtest.TimelessFixture(t, matching.Options{Router: r, Owns: func(id routing.Partition) bool { return id != trend.Home && !moved.Load() }})
		f.MakeQueue("q", 1)
		f.UnloadAll("q", 1)
		require.NoError(t, store.SetBucketState(f.Ctx, f.BucketOf(routing.Root("default", "q")), shard.Sending, "elsewhere"))
		answer := make(chan error, 1)
		go func() {
			_, err := f.PartitionAddTasks(f.Ctx, &v1.PartitionAddTasksRequest{
				Header: &v1.PartitionHeader{}, Request: &v1.AddTasksRequest{Namespace: "default", Queue: "q", Tasks: []*v1.TaskSpec{matchingtest.Spec("x")}},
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
