package bulk_test

import (
	"fmt"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
)

func TestRedrive_of_a_task_that_is_not_dead_redrives_none_in_any_partition(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	ids := f.Kill("q", 8)
	waiting := matchingtest.Spec("x")
	f.Add("q", waiting)
	for _, wrong := range []string{uuid.NewString(), waiting.GetId()} {
		_, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: append(ids[:8:8], wrong)})
		require.Equal(t, reason.TaskNotFound, reason.Of(err))
		require.Equal(t, codes.NotFound, reason.From(err).Code())
		require.EqualValues(t, 8, f.Describe("q").GetCounts().GetDead())
	}
	n, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: ids})
	require.NoError(t, err)
	require.EqualValues(t, 8, n)
}

func TestRedrive_with_a_limit_takes_the_tasks_that_have_been_dead_longest(t *testing.T) {
	for _, partitions := range []int{1, 4} {
		t.Run(fmt.Sprintf("%d partitions", partitions), func(t *testing.T) {
			f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
			f.MakeQueue("q", partitions)
			ids := f.Kill("q", 8)
			n, err := f.Redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: 3})
			require.NoError(t, err)
			require.EqualValues(t, 3, n)
			for i, id := range ids {
				require.Equal(t, i < 5, f.Get("q", id).GetState() == v1.TaskState_TASK_STATE_DEAD, "the last ones died first")
			}
			n, err = f.Redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: 100})
			require.NoError(t, err)
			require.EqualValues(t, 5, n)
		})
	}
}

func TestRedrive_of_an_empty_list_redrives_nothing(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.Kill("q", 2)
	for _, req := range []*v1.RedriveDeadTasksRequest{{}, {Limit: 1}} {
		n, err := f.Redrive(req)
		require.NoError(t, err)
		require.Zero(t, n)
	}
	require.EqualValues(t, 2, f.Describe("q").GetCounts().GetDead())
}

func TestRedrive_of_ids_with_a_limit_takes_those_that_have_been_dead_longest(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 4)
	ids := f.Kill("q", 8)
	n, err := f.Redrive(&v1.RedriveDeadTasksRequest{Ids: append(ids[:6:6], ids[5]), Limit: 2})
	require.NoError(t, err)
	require.EqualValues(t, 2, n)
	for i, id := range ids {
		require.Equal(t, i == 4 || i == 5, f.Get("q", id).GetState() == v1.TaskState_TASK_STATE_READY, "task %d", i)
	}
}

func TestPurge_doesNotLoadPartitionsThatWereNeverUsed(t *testing.T) {
	f := matchingtest.NewFixture(t, matchingtest.NewStore(t, ""), nil)
	f.MakeQueue("q", 8)
	_, err := f.PurgeQueue(f.Ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, f.All())
}
