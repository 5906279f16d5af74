package runview

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func step(typ v1.StepType, state v1.StepState, from, to int64) *v1.Step {
	return &v1.Step{Type: typ, State: state, Details: &v1.StepDetails{StartedAt: &timestamppb.Timestamp{Seconds: from}, EndedAt: &timestamppb.Timestamp{Seconds: to}}}
}

func TestRows_showTheFailedAndUnfinishedChildrenOfALargeGather(t *testing.T) {
	line := Timeline{Now: time.Unix(110, 0)}
	line.Add(step(v1.StepType_STEP_TYPE_GATHER, v1.StepState_STEP_STATE_WAITING, 10, 0))
	for range 998 {
		line.Add(step(v1.StepType_STEP_TYPE_CHILD, v1.StepState_STEP_STATE_COMPLETED, 10, 20))
	}
	waiting := line.Add(step(v1.StepType_STEP_TYPE_CHILD, v1.StepState_STEP_STATE_WAITING, 10, 0))
	failed := line.Add(step(v1.StepType_STEP_TYPE_CHILD, v1.StepState_STEP_STATE_FAILED, 10, 60))
	rows, span := Rows(line.Entries)
	require.Len(t, rows, 1+shownChildren)
	require.Same(t, failed, rows[1].Entry)
	require.Same(t, waiting, rows[2].Entry)
	require.Equal(t, 1000-shownChildren, rows[shownChildren].Unshown)
	require.Equal(t, 100*time.Second, span)
	require.InDelta(t, 50, rows[1].Width, 1)
}

func TestTimeline_tellsAWaitThatTimedOutFromOneThatWasAbandoned(t *testing.T) {
	line := Timeline{Now: time.Unix(110, 0), Stopped: true}
	require.Equal(t, "Timed out", line.Add(step(v1.StepType_STEP_TYPE_RECEIVE, v1.StepState_STEP_STATE_COMPLETED, 10, 20)).Status.Word)
	abandoned := line.Add(step(v1.StepType_STEP_TYPE_RECEIVE, v1.StepState_STEP_STATE_WAITING, 20, 0))
	require.Equal(t, "Unfinished", abandoned.Status.Word)
	require.Zero(t, abandoned.Took())
}
