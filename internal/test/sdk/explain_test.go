package sdk_test

import (
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestReal_aWorkerNamesTheKindsOfItsMux(t *testing.T) {
	done := func(context.Context, *switchyard.Job) error { return nil }
	for name, c := range map[string]struct {
		also  func(*switchyard.Mux)
		kinds []string
		never switchyard.WaitCause
	}{
		"as they are":     {func(*switchyard.Mux) {}, []string{"mail", "sms"}, switchyard.WaitNoWorkerOfKind},
		"with a fallback": {also: func(m *switchyard.Mux) { m.Fallback(switchyard.HandlerFunc(done)) }},
		"too long":        {also: func(m *switchyard.Mux) { m.HandleFunc(strings.Repeat("k", 10_000), done) }},
		"not UTF-8":       {also: func(m *switchyard.Mux) { m.HandleFunc("\xff", done) }},
	} {
		t.Run(name, func(t *testing.T) {
			client, mux := connect(t), switchyard.NewMux()
			mux.HandleFunc("sms", done)
			mux.HandleFunc("mail", done)
			c.also(mux)
			task, err := client.Add(within(t), "q", switchyard.Task{Kind: "fax", Delay: time.Hour})
			require.NoError(t, err)
			_, stop := work(t, client, mux, switchyard.WorkerOptions{Polls: 1})
			defer stop()
			var pollers []switchyard.Poller
			await.True(t, "the worker polls", func() bool {
				d, err := client.Queues().Describe(within(t), "q")
				if err == nil {
					pollers = d.Pollers
				}
				return len(pollers) > 0
			})
			require.Equal(t, c.kinds, pollers[0].Kinds)
			why, err := client.Explain(within(t), "q", task.ID)
			require.NoError(t, err)
			require.Equal(t, c.never, why.Start.Never)
		})
	}
}

func TestReal_aWhatIfOutOfRangeIsRefused(t *testing.T) {
	client := connect(t)
	task, err := client.Add(within(t), "q", switchyard.Task{Kind: "k"})
	require.NoError(t, err)
	for _, change := range []switchyard.WhatIf{{MoreWorkers: math.MaxInt}, {RateLimit: new(-1.0)}, {RateLimit: new(math.NaN())}} {
		_, err := client.ExplainWhatIf(within(t), "q", task.ID, change)
		require.ErrorContains(t, err, "it must be")
	}
	why, err := client.ExplainWhatIf(within(t), "q", task.ID, switchyard.WhatIf{MoreWorkers: 1, RateLimit: new(math.Inf(1))})
	require.NoError(t, err)
	require.Equal(t, switchyard.Estimate{}, *why.WhatIfStart)

	_, err = client.Queues().Forecast(within(t), "q", switchyard.WhatIf{MoreWorkers: math.MinInt})
	require.ErrorContains(t, err, "it must be")
	whole, err := client.Queues().Forecast(within(t), "q", switchyard.WhatIf{MoreWorkers: 1})
	require.NoError(t, err)
	require.Equal(t, switchyard.WaitNoWorker, whole.Present.CaughtUp.Never)
	require.Equal(t, switchyard.QueueOutcome{Workers: 1}, whole.Changed)
}
