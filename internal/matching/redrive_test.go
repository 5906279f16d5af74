package matching

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// kill adds tasks that die one after the other, in the reverse of the order in which they were added.
func (f *fixture) kill(queue string, n int) (ids []string) {
	f.Helper()
	tokens := map[string][]byte{}
	for range n {
		s := spec("x")
		ids = append(ids, s.GetId())
		f.add(queue, s)
	}
	for len(tokens) < n {
		for _, t := range f.poll(queue, n, time.Second, time.Hour) {
			tokens[t.GetId()] = t.GetLeaseToken()
		}
	}
	for i := range ids {
		f.fail(queue, &v1.FailTasksRequest_Failure{LeaseToken: tokens[ids[n-1-i]], NotRetryable: true})
	}
	return ids
}

func (f *fixture) redrive(req *v1.RedriveDeadTasksRequest) (int64, error) {
	req.Namespace, req.Queue = "default", "q"
	resp, err := f.RedriveDeadTasks(f.ctx, req)
	return resp.GetRedriven(), err
}

func TestRedrive_of_a_task_that_is_not_dead_redrives_none_in_any_partition(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	ids := f.kill("q", 8)
	waiting := spec("x")
	f.add("q", waiting)
	for _, wrong := range []string{uuid.NewString(), waiting.GetId()} {
		_, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: append(ids[:8:8], wrong)})
		require.Equal(t, reason.TaskNotFound, reason.Of(err))
		require.Equal(t, codes.NotFound, reason.From(err).Code())
		require.EqualValues(t, 8, f.describe("q").GetCounts().GetDead())
	}
	n, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: ids})
	require.NoError(t, err)
	require.EqualValues(t, 8, n)
}

func TestRedrive_with_a_limit_takes_the_tasks_that_have_been_dead_longest(t *testing.T) {
	for _, partitions := range []int{1, 4} {
		t.Run(fmt.Sprintf("%d partitions", partitions), func(t *testing.T) {
			f := newFixture(t, newStore(t, ""), nil)
			f.makeQueue("q", partitions)
			ids := f.kill("q", 8)
			n, err := f.redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: 3})
			require.NoError(t, err)
			require.EqualValues(t, 3, n)
			for i, id := range ids {
				require.Equal(t, i < 5, f.get("q", id).GetState() == v1.TaskState_TASK_STATE_DEAD, "the last ones died first")
			}
			n, err = f.redrive(&v1.RedriveDeadTasksRequest{All: true, Limit: 100})
			require.NoError(t, err)
			require.EqualValues(t, 5, n)
		})
	}
}

func TestRedrive_of_an_empty_list_redrives_nothing(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.kill("q", 2)
	for _, req := range []*v1.RedriveDeadTasksRequest{{}, {Limit: 1}} {
		n, err := f.redrive(req)
		require.NoError(t, err)
		require.Zero(t, n)
	}
	require.EqualValues(t, 2, f.describe("q").GetCounts().GetDead())
}

func TestRedrive_of_ids_with_a_limit_takes_those_that_have_been_dead_longest(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 4)
	ids := f.kill("q", 8)
	n, err := f.redrive(&v1.RedriveDeadTasksRequest{Ids: append(ids[:6:6], ids[5]), Limit: 2})
	require.NoError(t, err)
	require.EqualValues(t, 2, n)
	for i, id := range ids {
		require.Equal(t, i == 4 || i == 5, f.get("q", id).GetState() == v1.TaskState_TASK_STATE_READY, "task %d", i)
	}
}

func TestPurge_doesNotLoadPartitionsThatWereNeverUsed(t *testing.T) {
	f := newFixture(t, newStore(t, ""), nil)
	f.makeQueue("q", 8)
	_, err := f.PurgeQueue(f.ctx, &v1.PurgeQueueRequest{Namespace: "default", Queue: "q"})
	require.NoError(t, err)
	require.Empty(t, f.All())
}
