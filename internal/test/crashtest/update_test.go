package crashtest

import (
	"cmp"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var deadTasks = flag.Int("dead-tasks", 0, "number of dead tasks that an operation changes; default 5,000, or 1,000,000 in the long form")

// After the restart, the test only reads the operation, which loads no partition. So the server has to resume by itself.
// The times are logged and not judged.
func TestKill_anOperationGoesOnAndChangesEachDeadTaskOnce(t *testing.T) {
	processTest(t)
	// A small operation would be over before the kill, unless it has a rate limit.
	size, rate := cmp.Or(*deadTasks, 5000), 4000.0
	if tier.Long() || *deadTasks > 0 {
		size, rate = cmp.Or(*deadTasks, 1_000_000), 0
	}
	n := newNode(t, t.TempDir())
	n.start()
	client, err := switchyard.Dial(n.Addr)
	require.NoError(t, err)
	defer client.Close()
	ctx, queues := t.Context(), client.Queues()
	_, err = queues.Create(ctx, "q", switchyard.QueueConfig{Partitions: 4})
	require.NoError(t, err)
	makeDead(t, client, size)

	began := time.Now()
	op, err := queues.UpdateTasks(ctx, "q", switchyard.TaskUpdate{All: true, Action: switchyard.ActionRedrive, RateLimit: rate})
	require.NoError(t, err)
	reached := func(changed int) func() bool {
		return func() bool {
			op, err = queues.Operation(ctx, "q", op.ID)
			require.NoError(t, err)
			return op.Changed >= int64(changed)
		}
	}
	await.True(t, "the operation is under way", reached(size/5))
	n.Kill()
	killed := op
	n.start()
	// Each tenth has its own limit of time, so that the size does not matter.
	for tenth := 1; tenth <= 10; tenth++ {
		await.True(t, "the operation goes on", reached(size*tenth/10))
	}
	op, err = queues.WaitOperation(ctx, "q", op.ID)
	require.NoError(t, err)
	t.Logf("%d dead tasks were redriven in %v, with a kill after %d", size, time.Since(began).Round(time.Millisecond), killed.Changed)

	require.Equal(t, []any{switchyard.OperationDone, int64(size), int64(size)}, []any{op.State, op.Changed, op.Examined})
	described, err := client.QueueService().DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: "q"})
	require.NoError(t, err)
	require.Zero(t, described.GetCounts().GetDead())
	// Due tasks count as delayed until their timers have been read.
	require.EqualValues(t, size, described.GetCounts().GetReady())
	n.Kill()
	t.Logf("since its restart, the server has used %v of processor time", n.State().UserTime()+n.State().SystemTime())
}

// makeDead gives the queue "q" n dead tasks of 100 bytes.
func makeDead(t *testing.T, client *switchyard.Client, n int) {
	var g errgroup.Group
	g.SetLimit(4)
	ctx, service, payload := t.Context(), client.TaskService(), make([]byte, 100)
	for left := n; left > 0; left -= 1000 {
		g.Go(func() error {
			add := &v1.AddTasksRequest{Queue: "q"}
			for range min(left, 1000) {
				add.Tasks = append(add.Tasks, &v1.TaskSpec{Kind: "k", Payload: payload})
			}
			_, err := service.AddTasks(ctx, add)
			for owed := len(add.Tasks); owed > 0 && err == nil; {
				var polled *v1.PollTasksResponse
				polled, err = service.PollTasks(ctx, &v1.PollTasksRequest{
					Queue: "q", Identity: "test", MaxTasks: int32(owed), Wait: durationpb.New(time.Second), LeaseTime: durationpb.New(time.Hour),
				})
				fail := &v1.FailTasksRequest{Queue: "q"}
				for _, task := range polled.GetTasks() {
					fail.Failures = append(fail.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.GetLeaseToken(), Error: "timeout after 30s", NotRetryable: true})
				}
				if owed -= len(fail.Failures); len(fail.Failures) > 0 {
					_, err = service.FailTasks(ctx, fail)
				}
			}
			return err
		})
	}
	require.NoError(t, g.Wait())
}
