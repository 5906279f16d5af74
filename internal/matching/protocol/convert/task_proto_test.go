package convert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestFillDeaths_completesTheAnswersOfOlderNodes(t *testing.T) {
	letter := map[string]string{api.HeaderDeadLetter: "true", api.HeaderOriginQueue: "origin", api.HeaderAttempts: "2"}
	for name, c := range map[string]struct {
		task  *v1.Task
		queue string
		cause v1.DeathCause
	}{
		"none":            {},
		"ready":           {task: &v1.Task{State: v1.TaskState_TASK_STATE_READY}},
		"dead":            {&v1.Task{Queue: "q", State: v1.TaskState_TASK_STATE_DEAD, Attempt: 1}, "q", v1.DeathCause_DEATH_CAUSE_FAILED},
		"dependent":       {&v1.Task{Queue: "q", State: v1.TaskState_TASK_STATE_DEAD, LastError: api.DependencyFailed}, "q", v1.DeathCause_DEATH_CAUSE_DEPENDENCY_FAILED},
		"leased letter":   {&v1.Task{State: v1.TaskState_TASK_STATE_LEASED, Attempt: 1, Headers: letter}, "origin", v1.DeathCause_DEATH_CAUSE_FAILED},
		"retrying letter": {task: &v1.Task{State: v1.TaskState_TASK_STATE_RETRYING, Attempt: 1, Headers: letter}},
	} {
		FillDeaths(c.task)
		require.Equal(t, []any{c.queue, c.cause}, []any{c.task.GetDeath().GetQueue(), c.task.GetDeath().GetCause()}, name)
	}
}
