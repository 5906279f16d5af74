package matching_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestSticky_an_add_fails_at_once_when_the_worker_is_not_there_and_loads_nothing(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	require.Equal(t, reason.StickyWorkerUnavailable, reason.Of(f.AddSticky("q", "host:1", matchingtest.Spec("x"))))
	require.Empty(t, f.All())
}

func TestSticky_tasks_go_to_their_worker_only(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "host:1", 0))
	require.NoError(t, err)
	require.NoError(t, f.AddSticky("q", "host:1", matchingtest.Spec("mine")))
	require.Equal(t, reason.StickyWorkerUnavailable, reason.Of(f.AddSticky("q", "host:2", matchingtest.Spec("x"))), "each worker has its own")
	require.Empty(t, f.Poll("q", 10, 0, 0), "the queue's other workers do not get it")
	resp, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "host:1", 10*time.Second))
	require.NoError(t, err)
	require.Len(t, resp.GetTasks(), 1)
	f.Add("q", matchingtest.Spec("normal"))
	normal := f.Poll("q", 1, 10*time.Second, 0)
	for i, why := range f.Complete("q", resp.GetTasks()[0], normal[0]) {
		require.Empty(t, why, "token %d goes where its lease is", i)
	}
}

func TestSticky_an_add_is_refused_when_the_worker_has_not_polled_for_ten_seconds(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", 0))
	require.NoError(t, err)
	o := f.Present(routing.Partition{Namespace: "default", Queue: "q", Sticky: "w"})
	require.NoError(t, f.AddSticky("q", "w", matchingtest.Spec("x")))
	o.Status.PolledAt.Store(f.Monotonic() - int64(owner.StickyAbsence) - 1)
	require.Equal(t, reason.StickyWorkerUnavailable, reason.Of(f.AddSticky("q", "w", matchingtest.Spec("x"))))
}

func TestSticky_a_queue_is_forgotten_a_day_after_its_last_use(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	id := routing.Partition{Namespace: "default", Queue: "q", Sticky: "w"}
	_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", 0))
	require.NoError(t, err)
	require.NoError(t, f.AddSticky("q", "w", matchingtest.Spec("x")))
	f.ForgetSticky(f.Ctx, id.Sibling(0))
	require.NotNil(t, f.Present(id), "it was used just now")

	require.NoError(t, f.NoteSticky(f.Ctx, id, time.Now().Add(-25*time.Hour).UnixNano()))
	f.ForgetSticky(f.Ctx, id.Sibling(0))
	require.Nil(t, f.Present(id))
	_, ok, err := f.StoredMeta(f.Ctx, id)
	require.NoError(t, err)
	require.False(t, ok, "its rows are gone")
	ids, err := f.StickyQueues(f.Ctx, id.Sibling(0), 1<<62)
	require.NoError(t, err)
	require.Empty(t, ids)
}

func TestSticky_queues_go_with_their_queue(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	_, err := f.PollTasks(f.Ctx, matchingtest.StickyPoll("q", "w", 0))
	require.NoError(t, err)
	require.NoError(t, f.AddSticky("q", "w", matchingtest.Spec("x")))
	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q"})
	require.Equal(t, reason.QueueNotEmpty, reason.Of(err))
	_, err = f.DeleteQueue(f.Ctx, &v1.DeleteQueueRequest{Namespace: "default", Queue: "q", Force: true})
	require.NoError(t, err)
	_, ok, err := f.StoredMeta(f.Ctx, routing.Partition{Namespace: "default", Queue: "q", Sticky: "w"})
	require.NoError(t, err)
	require.False(t, ok)
}

func TestSticky_a_purge_removes_waiting_tasks_and_spares_leases(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 1)
	poll := func(worker string, wait time.Duration) []*v1.LeasedTask {
		req := matchingtest.StickyPoll("q", worker, wait)
		req.LeaseTime, req.MaxTasks = durationpb.New(time.Hour), 1
		resp, err := f.PollTasks(f.Ctx, req)
		require.NoError(t, err)
		return resp.GetTasks()
	}
	for _, worker := range []string{"gone", "busy"} {
		await.NoError(t, "the tasks are added", func() error {
			poll(worker, 0)
			return f.AddSticky("q", worker, matchingtest.Spec("x"), matchingtest.Spec("y"))
		})
	}
	leased := poll("busy", await.Limit)
	resp, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.EqualValues(t, 3, resp.GetPurged())
	require.Empty(t, poll("gone", 0))
	require.Equal(t, []string{""}, f.Complete("q", leased...))
}
