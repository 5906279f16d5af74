package steps_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

type oldAccount struct {
	Users []struct{ AllowTraining bool }
}

type newAccount struct {
	Users []struct{ TrainingAllowed bool }
}

// signUp has an account in its payload, and one as the value of a step.
func signUp[Account any](ctx context.Context, job *switchyard.Job) error {
	account, err := switchyard.DecodePayload[Account](job)
	if err == nil {
		_, err = steps.Run(ctx, "look up", func(context.Context) (Account, error) { return account, nil })
	}
	if err == nil {
		_, _, err = steps.Receive[any](ctx, "go", steps.NoTimeout)
	}
	return err
}

func TestDroppedFields_areNeverSilent(t *testing.T) {
	const field = "does not read: Users.*.AllowTraining"
	for policy, check := range map[switchyard.DroppedFields]func(*testing.T, *v1.Task){
		switchyard.WarnOfDroppedFields: func(t *testing.T, task *v1.Task) {
			require.Equal(t, []string{
				"stored fields are dropped: the payload has fields that steps_test.newAccount " + field,
				`stored fields are dropped: the value of step "look up" has fields that steps_test.newAccount ` + field,
			}, task.GetRun().GetWorkerWarnings())
			require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, task.GetState())
		},
		switchyard.FailOnDroppedFields: func(t *testing.T, task *v1.Task) { require.Contains(t, task.GetLastError(), field) },
		switchyard.IgnoreDroppedFields: func(t *testing.T, task *v1.Task) {
			require.Empty(t, task.GetRun().GetWorkerWarnings())
			require.Equal(t, v1.TaskState_TASK_STATE_COMPLETED, task.GetState())
		},
	} {
		yard := switchyardtest.Start(t)
		task := add(t, yard, switchyard.Task{Kind: "k", Payload: []byte(`{"Users": [{"AllowTraining": false}]}`), MaxAttempts: 1})
		yard.Drain(t, switchyard.HandlerFunc(signUp[oldAccount]))
		require.NoError(t, yard.Client.Signal(t.Context(), task, "go", nil))
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error)
		worker := switchyard.NewWorker(yard.Client, "q", switchyard.HandlerFunc(signUp[newAccount]), switchyard.WorkerOptions{DroppedFields: policy})
		go func() { stopped <- worker.Run(ctx) }()
		var got *v1.GetTaskResponse
		await.True(t, "the task has ended or died", func() bool {
			got, _ = yard.Client.TaskService().GetTask(ctx, &v1.GetTaskRequest{Queue: "q", Id: task.ID})
			return got.GetTask().GetState() == v1.TaskState_TASK_STATE_COMPLETED || got.GetTask().GetState() == v1.TaskState_TASK_STATE_DEAD
		})
		stop()
		require.NoError(t, <-stopped)
		check(t, got.GetTask())
	}
}

func TestRenamed_tooLateMakesTheTaskDead(t *testing.T) {
	yard := switchyardtest.Start(t)
	task := add(t, yard, switchyard.Task{Kind: "k"})
	yard.Drain(t, switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		steps.Key(ctx, "pay")
		steps.Renamed(ctx, "pay", "charge")
		return nil
	}))
	info, err := yard.Client.Get(t.Context(), "q", task.ID)
	require.NoError(t, err)
	require.Equal(t, switchyard.TaskDead, info.State)
	require.Contains(t, info.LastError, "call Renamed before")
}
