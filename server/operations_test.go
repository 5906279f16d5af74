package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestUpdateTasks_reachesOwnersAndRowsOnOtherNodes(t *testing.T) {
	c := newTestCluster(t)
	a := c.add("a", "s", RoleFrontend, RoleStorage)
	c.add("b", "", RoleMatching)
	c.add("c", "", RoleMatching)
	c.bootstrap(a)
	conn, tasks := connect(t, a.Server), tasksFor("default", 300)
	queues := v1.NewQueueServiceClient(conn)
	for _, name := range []string{"q", "other"} {
		await.NoError(t, "the queue exists", func() error {
			_, _ = queues.CreateQueue(shortly(t), &v1.CreateQueueRequest{Queue: name, Config: &v1.QueueConfig{Partitions: 8}})
			_, err := queues.DescribeQueue(shortly(t), &v1.DescribeQueueRequest{Queue: name})
			return err
		})
	}
	ready := func(queue string) int64 {
		var resp *v1.DescribeQueueResponse
		await.NoError(t, "the queue is described", func() (err error) {
			resp, err = queues.DescribeQueue(shortly(t), &v1.DescribeQueueRequest{Queue: queue})
			return err
		})
		return resp.GetCounts().GetReady()
	}
	await.NoError(t, "the tasks are added", func() error { _, err := v1.NewTaskServiceClient(conn).AddTasks(shortly(t), tasks); return err })
	added := ready("q")
	require.NotZero(t, added)

	// Repeating the request is also a way to follow the operation.
	var resp *v1.UpdateTasksResponse
	await.True(t, "the operation has ended", func() bool {
		resp, _ = queues.UpdateTasks(shortly(t), &v1.UpdateTasksRequest{Queue: "q", OperationId: "m", All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "other"})
		return resp.GetOperation().GetEndedAt() != nil
	})
	require.Equal(t, []int64{added, 0, added}, []int64{resp.GetOperation().GetChanged(), ready("q"), ready("other")})
}
