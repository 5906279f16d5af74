package console_test

import (
	"html"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestTasks_searchesAndChangesSayHowManyValuesTheyCouldNotRead(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	sealed := envelope.Marshal([]string{envelope.Encryption}, []byte("secret"), nil)
	var tasks []*v1.TaskSpec
	for range 30 {
		tasks = append(tasks, &v1.TaskSpec{Kind: "send", Payload: sealed}, &v1.TaskSpec{Kind: "send", Payload: []byte("about codecs")})
	}
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: tasks})
	require.NoError(t, err)
	const all = "Could not read 30 encrypted, offloaded or unrestored values"
	b := n.Browser()

	require.Contains(t, b.Get("tasks?text=nothing").Text(), all)
	require.NotContains(t, b.Get("tasks?queue=mail").Text(), "offloaded values")
	next := b.Get("tasks?queue=mail&payload=codecs").Find(`href="([^"]*)">Next<`)
	require.Contains(t, b.Get(strings.TrimPrefix(html.UnescapeString(next), "/console/")).Text(), all, "the pages add up")
	require.Contains(t, b.Get("tasks?queue=mail&payload=codecs&select=all").Text(), all)

	change := "tasks/change?action=cancel&select=all&queue=mail&payload=codecs"
	question := b.Get(change).Text()
	require.Contains(t, question, "Cancel 30 tasks")
	require.Contains(t, question, all)
	_, err = n.Queues.UpdateTasks(t.Context(), &v1.UpdateTasksRequest{
		Queue: "mail", Filter: &v1.TaskFilter{PayloadContains: "codecs"}, Action: v1.TaskAction_TASK_ACTION_CANCEL,
	})
	require.NoError(t, err)
	require.Contains(t, awaitText(t, b, "queues", "Cancelled 30 tasks").Text(), all)
}
