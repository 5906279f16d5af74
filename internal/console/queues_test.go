package console_test

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

// fill adds empty tasks to a queue.
func fill(t testing.TB, n *consoletest.Node, queue string, tasks int) {
	t.Helper()
	req := &v1.AddTasksRequest{Queue: queue}
	for range tasks {
		req.Tasks = append(req.Tasks, &v1.TaskSpec{Kind: "job"})
	}
	added, err := n.Tasks.AddTasks(t.Context(), req)
	require.NoError(t, err)
	require.Nil(t, added.GetResults()[0].GetError())
}

func describeQueue(t testing.TB, n *consoletest.Node, queue string) *v1.DescribeQueueResponse {
	t.Helper()
	d, err := n.Queues.DescribeQueue(t.Context(), &v1.DescribeQueueRequest{Queue: queue})
	require.NoError(t, err)
	return d
}

func TestPurge_wantsTheNameTyped(t *testing.T) {
	n := consoletest.Start(t, consoletest.Protected(t))
	fill(t, n, "mail", 3)
	b := n.SignIn(consoletest.RootKey)
	require.Contains(t, b.Get("queues").Text(), "mail No workers")
	require.Contains(t, b.Get("queue/purge?queue=mail").Text(), "Purge 3 tasks")

	require.Equal(t, http.StatusUnprocessableEntity, b.Submit("queue/purge?queue=mail", "confirm", "male").StatusCode)
	require.EqualValues(t, 3, describeQueue(t, n, "mail").GetCounts().GetReady())

	require.Contains(t, b.Submit("queue/purge?queue=mail", "confirm", "mail").Text(), "Purged 3 tasks from mail.")
	require.Zero(t, describeQueue(t, n, "mail").GetCounts().GetReady())
	require.NotContains(t, b.Get("queues").Text(), "Purged", "a notice is shown once")
}
