package journal

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/test/taskfields"
)

// ownFields names what a task neither passes on to its children nor changes when it continues.
const ownFields = "id kind run_at delay time_to_live max_attempts retry lease_time timeout key unique keep_result keep_completed on_failure cost"

func stored(s *v1.TaskSpec) *rows.Found {
	f := &rows.Found{}
	convert.Body(&f.Body, routing.TaskID{1}, 1, 0, s)
	f.Constraints = f.Body.Constraints
	return f
}

func TestChild_inheritsOnlyThePriorityAndTheFairnessKey(t *testing.T) {
	caller := taskfields.Spec()
	r := &Run{task: stored(caller)}
	taskfields.RequireAllBut(t, caller, r.inherit(&v1.TaskSpec{}), ownFields, taskfields.Dependencies, "payload json_bytes headers")
}

func TestContinueAsNew_changesOnlyThePayloadAndTheHeaders(t *testing.T) {
	next := taskfields.Spec()
	task := stored(&v1.TaskSpec{})
	replaceContent(&task.Body, next)

	s := convert.MovedSpec(task, "q", false)
	require.Subset(t, s.Headers, next.Headers)
	s.Headers = next.Headers // A move adds some.
	taskfields.RequireAllBut(t, next, s, ownFields, taskfields.Dependencies, "priority fairness_key fairness_weight children_inherit")
}
