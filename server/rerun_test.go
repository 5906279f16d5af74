package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

func TestRerun_copiesEveryFieldButTheTimesAndTheUniqueValue(t *testing.T) {
	server := inMemory(t, func(*Config) {})
	tasks := v1.NewTaskServiceClient(connect(t, server))
	s := taskfields.Spec("run_at delay", taskfields.Dependencies)
	_, err := tasks.AddTasks(shortly(t), &v1.AddTasksRequest{Queue: "q", Tasks: []*v1.TaskSpec{s}})
	require.NoError(t, err)
	token := firstItem(t, server, "poll", `{"wait": "60s"}`, "tasks")["leaseToken"]
	require.Nil(t, firstItem(t, server, "complete", `{"leaseTokens": [`+string(token)+`]}`, "results")["error"])

	again, err := tasks.RerunTask(shortly(t), &v1.RerunTaskRequest{Queue: "q", Id: s.GetId(), Key: s.GetKey()})
	require.NoError(t, err)
	got, err := tasks.GetTask(shortly(t), &v1.GetTaskRequest{Queue: "q", Id: again.GetId(), Key: s.GetKey()})
	require.NoError(t, err)
	taskfields.Require(t, taskfields.Without(s, "id time_to_live unique"), got.GetTask())
}
