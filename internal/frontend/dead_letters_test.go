package frontend

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/frontend/method"
)

func TestIncludeFailedDependents_isRefusedWhileOlderNodesMayRun(t *testing.T) {
	f, err := New(Options{Backend: struct{ Backend }{}, Level: &feature.Gate{}})
	require.NoError(t, err)
	for _, include := range []bool{false, true} {
		_, err = f.UpdateTasks(t.Context(), &v1.UpdateTasksRequest{
			Queue: "q", All: true, Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: "other", IncludeFailedDependents: &include,
		})
		assert.Equal(t, reason.FeatureNotEnabled, reason.Of(err))
	}
}

func TestPurgeQueue_cannotBothRemoveDeadTasksAndKeepDeadLetters(t *testing.T) {
	f, err := New(Options{Backend: struct{ Backend }{}})
	require.NoError(t, err)
	_, err = f.PurgeQueue(t.Context(), &v1.PurgeQueueRequest{Queue: "q", IncludeDead: true, KeepDeadLetters: true})
	assert.Equal(t, reason.InvalidRequest, reason.Of(err))
}

func TestDeath_showsTheOriginOfALetterOnlyWithTheRightToPayloads(t *testing.T) {
	f, _ := restricted()
	id, _ := f.identify(t.Context())
	for queue, want := range map[string]string{"manage": "", "manage-payloads": "origin"} {
		letter := &v1.Task{State: v1.TaskState_TASK_STATE_READY, Death: &v1.Death{Queue: "origin"}}
		dead := &v1.Task{State: v1.TaskState_TASK_STATE_DEAD, Death: &v1.Death{Queue: queue}}
		method.Named("ListTasks").Redact.Apply(id, DefaultNamespace, queue, &v1.ListTasksResponse{Tasks: []*v1.Task{letter, dead}})
		assert.Equal(t, []string{want, queue}, []string{letter.Death.Queue, dead.Death.Queue})
	}
}
