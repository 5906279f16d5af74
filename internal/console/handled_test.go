package console_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestRedrive_skipsHandledFailuresUnlessTheyAreIncluded(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "films", Tasks: []*v1.TaskSpec{{Kind: "ship", OnFailure: &v1.FailureHandler{Kind: "refund"}}}})
	require.NoError(t, err)
	id := killNext(t, n, "films", "sold out")
	workOff(t, n, "films", "")
	b := n.SignIn(consoletest.RootKey)
	require.Regexp(t, "Its failure has been handled.*Failure handler", b.Get("task?queue=films&id="+id).Text())

	const redrive = "tasks/change?queue=films&action=redrive&select=all"
	b.Submit(redrive)
	await.True(t, "the task is skipped", func() bool { return strings.Contains(b.Get("queue?queue=films").Text(), "Skipped 1 task: handled") })
	b.Submit(redrive, "handled", "on")
	await.True(t, "the task is redriven", func() bool { return describeQueue(t, n, "films").GetCounts().GetReady() == 1 })
}

func TestPurge_keepsStartedRunsUnlessTheyAreIncluded(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t, consoletest.Protected(t))
	task, _ := startTask(t, n, &v1.TaskSpec{Kind: "upload", LeaseTime: anHour}, "")
	recordSteps(t, n, task, &stepRecord{Name: "review", Type: v1.StepType_STEP_TYPE_RECEIVE})
	b := n.SignIn(consoletest.RootKey)
	require.Contains(t, b.Submit("queue/purge?queue=films", "confirm", "films").Text(), "Purged 0 tasks from films. Kept 1 task")
	require.Contains(t, b.Submit("queue/purge?queue=films", "confirm", "films", "started", "on").Text(), "Purged 1 task from films. That includes 1 task")
}
