package steps_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

// BenchmarkAgent sends an agent 10,000 messages, one at a time. It answers each in a step, and continues as new after 50. The figures are the
// median times from a message to its answer.
func BenchmarkAgent(b *testing.B) {
	const messages, turns, window = 10_000, 50, 200
	client := switchyardtest.Start(b).Client
	answered := make(chan struct{}, 1)
	work(b.Context(), b, client, "q", func(ctx context.Context, _ *switchyard.Job) error {
		for turn := range turns {
			_, err := steps.NextMessage[int](ctx, fmt.Sprint("turn ", turn), steps.NoTimeout, "chat")
			err = cmp.Or(err, steps.Do(ctx, fmt.Sprint("answer ", turn), func(context.Context) error {
				answered <- struct{}{}
				return nil
			}))
			if err != nil {
				return err
			}
		}
		return steps.ContinueAsNew(ctx, switchyard.Task{})
	})
	for b.Loop() {
		agent, err := client.Add(b.Context(), "q", switchyard.Task{Kind: "agent"})
		require.NoError(b, err)
		took := make([]time.Duration, messages+window/2)
		for i := range took {
			time.Sleep(2 * time.Millisecond) // The agent is suspended meanwhile.
			began := time.Now()
			_, err := client.Send(b.Context(), agent.Ref(), "chat", i)
			require.NoError(b, err)
			<-answered
			took[i] = time.Since(began)
		}
		for _, n := range []int{100, 1000, messages} {
			around := slices.Sorted(slices.Values(took[n-window/2 : n+window/2]))
			b.ReportMetric(float64(around[window/2].Microseconds()), fmt.Sprint("µs/message-", n))
		}
	}
}
