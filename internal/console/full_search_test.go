package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
)

func TestTasks_aSearchOfEarlierErrorsSelectsNoBulkChange(t *testing.T) {
	t.Parallel()
	n := consoletest.Start(t)
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{{Kind: "send", FairnessKey: "<i>acme</i>"}, {Kind: "send"}}})
	require.NoError(t, err)
	polled, err := n.Tasks.PollTasks(t.Context(), &v1.PollTasksRequest{Queue: "mail", MaxTasks: 1})
	require.NoError(t, err)
	failure := &v1.FailTasksRequest_Failure{LeaseToken: polled.GetTasks()[0].GetLeaseToken(), Error: "status 503", NotRetryable: true}
	_, err = n.Tasks.FailTasks(t.Context(), &v1.FailTasksRequest{Queue: "mail", Failures: []*v1.FailTasksRequest_Failure{failure}})
	require.NoError(t, err)
	b := n.Browser()

	list := b.Get("tasks?queue=mail&failed-with=503").Text()
	require.Contains(t, list, "1 task matches")
	require.Contains(t, list, "cannot select them all")
	require.NotContains(t, b.Get("tasks?queue=mail&failed-with=503&select=all").Text(), "are selected")
	require.Contains(t, b.Get("tasks/change?action=cancel&select=all&queue=mail&failed-with=503").Text(), "replace the text")

	// Leaving out children is a filter, so the change has it too.
	question := b.Get("tasks/change?action=cancel&select=all&queue=mail&children=hidden").Text()
	require.Contains(t, question, "Cancel 2 tasks")
	require.Contains(t, question, "Children hidden")
}
