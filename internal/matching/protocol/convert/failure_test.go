package convert

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

func TestHandlerSpec_takesEveryFieldFromTheHandlerOrTheFailedTask(t *testing.T) {
	failed := taskfields.Spec()
	// The handler's settings must not be mistaken for those of the task.
	failed.Kind = "other"
	failed.MaxAttempts++
	failed.Retry = &v1.RetryPolicy{}
	failed.Timeout.Seconds++
	failed.LeaseTime.Seconds++
	var b rows.Body
	Body(&b, routing.TaskID{1}, 1, 0, failed)

	s, queue := HandlerSpec(rows.Failure{}, &b, "q")
	require.Equal(t, failed.GetOnFailure().GetQueue(), queue)
	taskfields.RequireAllBut(t, failed.GetOnFailure(), s, "queue on_cancel")
	delete(s.Headers, api.HeaderFailure)
	taskfields.RequireAllBut(t, failed, s, "kind max_attempts retry timeout lease_time", taskfields.Dependencies,
		"id run_at delay time_to_live key unique keep_result keep_completed on_failure children_inherit cost")
}
