package main

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestExplain_leavesTheTimeUntilDoneToAForecast(t *testing.T) {
	resp := &v1.ExplainQueueResponse{Explanation: &v1.QueueExplanation{DoneIn: durationpb.New(time.Minute), Workers: &v1.WorkerDemand{}}}
	shown := func() string {
		var out strings.Builder
		require.NoError(t, (&app{stdout: &out}).printQueueExplanation("q", resp, nil, nil, time.Time{}))
		return out.String()
	}
	require.Contains(t, shown(), "\nDone")
	resp.Forecast = &v1.QueueForecast{}
	require.NotContains(t, shown(), "\nDone")
}
