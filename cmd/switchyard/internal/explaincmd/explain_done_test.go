package explaincmd

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func TestExplain_leavesTheTimeUntilDoneToAForecast(t *testing.T) {
	resp := &v1.ExplainQueueResponse{Explanation: &v1.QueueExplanation{DoneIn: durationpb.New(time.Minute), Workers: &v1.WorkerDemand{}}}
	shown := func() string {
		var out strings.Builder
		require.NoError(t, printQueueExplanation(&cli.App{Stdout: &out}, "q", resp, nil, time.Time{}))
		return out.String()
	}
	require.Contains(t, shown(), "\nDone")
	resp.Forecast = &v1.QueueForecast{}
	require.NotContains(t, shown(), "\nDone")
}

func TestExplain_showsTheCommandsOfAServerWithoutFindings(t *testing.T) {
	a, out := &cli.App{Getenv: func(string) string { return "" }}, &strings.Builder{}
	a.Bind(&cobra.Command{})
	a.Stdout = out
	require.NoError(t, printQueueExplanation(a, "q", &v1.ExplainQueueResponse{Explanation: &v1.QueueExplanation{
		Cause: v1.QueueExplanation_CAUSE_PAUSED, Summary: "paused", NextStep: "switchyard queue resume q",
		Silent:  &v1.SilentLeases{ReleaseCommand: "switchyard task update q --release --silent"},
		Workers: &v1.WorkerDemand{CappedBy: v1.QueueExplanation_CAUSE_PAUSED},
	}}, nil, time.Time{}))
	require.Regexp(t, `(?s)^q: paused\.\n.*capped: paused\nNext +switchyard queue resume q\nAlso +switchyard task update q --release --silent\n$`, out.String())
}
