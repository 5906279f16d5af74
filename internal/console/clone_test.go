package console_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/consoletest"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

func TestClone_copiesEachFieldOrSaysThatItDoesNot(t *testing.T) {
	n := consoletest.Start(t)
	b := n.Browser()
	s := taskfields.Spec("delay", taskfields.Dependencies)
	_, err := n.Tasks.AddTasks(t.Context(), &v1.AddTasksRequest{Queue: "mail", Tasks: []*v1.TaskSpec{s}})
	require.NoError(t, err)
	form := b.Get("add?queue=mail&key=" + s.GetKey() + "&clone=" + s.GetId())
	for fields, words := range map[string]string{
		"id":                 "an ID of its own",
		"run_at":             "the start time",
		"unique":             "the unique value",
		"max_attempts retry": "the retry settings",
		"lease_time":         "the lease time",
		"time_to_live":       "the expiry",
		"on_failure":         "the failure handler",
		"children_inherit":   "inherit nothing",
	} {
		require.Contains(t, form.Text(), words)
		s = taskfields.Without(s, fields)
	}

	p := submitAsShown(b, form)
	got, err := n.Tasks.GetTask(t.Context(), &v1.GetTaskRequest{Queue: "mail", Id: p.Request.URL.Query().Get("id"), Key: s.GetKey()})
	require.NoError(t, err, p.Text())
	taskfields.Require(t, s, got.GetTask())
}
