package fanout

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestBatch_isRefusedOnlyIfNoPartitionMayHaveStoredItsPart(t *testing.T) {
	const added = ""
	for answers, want := range map[[2]string]string{
		{reason.DiskFull, reason.DiskFull}:       reason.DiskFull,
		{added, reason.DiskFull}:                 added,
		{added, reason.Overloaded}:               reason.OutcomeUnknown,
		{reason.OutcomeUnknown, reason.DiskFull}: reason.OutcomeUnknown,
		{reason.NotReady, reason.OutcomeUnknown}: reason.OutcomeUnknown,
	} {
		results := make([]*v1.AddTasksResponse_Result, 2)
		err := split(map[int][]int{0: {0}, 1: {1}}, results, func(to int, _ []int) ([]*v1.AddTasksResponse_Result, error) {
			if r := answers[to]; r != added {
				return nil, reason.New(reason.Code(r), r, nil, "no")
			}
			return []*v1.AddTasksResponse_Result{{}}, nil
		})
		err = partlyAdded(&v1.AddTasksRequest{Tasks: make([]*v1.TaskSpec, 2)}, results, err)
		require.Equal(t, want, reason.Of(err), answers)
		if err == nil {
			require.Equal(t, answers, [2]string{results[0].GetError().GetReason(), results[1].GetError().GetReason()})
		}
	}
}

func TestBatch_withItemErrorsKeepsTheResultsOfThePartitionsThatHaveAnswered(t *testing.T) {
	results := []*v1.AddTasksResponse_Result{{}, nil}
	req := &v1.AddTasksRequest{Tasks: make([]*v1.TaskSpec, 2), ItemErrors: true}
	require.NoError(t, partlyAdded(req, results, reason.New(reason.Code(reason.NoMajority), reason.NoMajority, nil, "down")))
	require.Nil(t, results[0].GetError())
	require.Equal(t, reason.NoMajority, results[1].GetError().GetReason())
}
