package steps_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/steps"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func publish(ctx context.Context, job *switchyard.Job) error {
	source, err := steps.Run(ctx, "fetch", func(ctx context.Context) ([]byte, error) { return download(ctx, job.Payload) })
	if err != nil {
		return err
	}
	files, err := steps.Gather[string](ctx, "encode", "media",
		switchyard.Task{Kind: "720p", Payload: source}, switchyard.Task{Kind: "1080p", Payload: source})
	if err != nil {
		return err // A wait is an error too.
	}
	approved, _, err := steps.Receive[bool](ctx, "review", 72*time.Hour)
	if err != nil || !approved {
		return err
	}
	if err := steps.Sleep(ctx, "embargo", time.Hour); err != nil {
		return err
	}
	return steps.Do(ctx, "upload", func(ctx context.Context) error { return upload(ctx, files, steps.Key(ctx, "upload")) })
}

var effects []string

func download(_ context.Context, film []byte) ([]byte, error) {
	effects = append(effects, "download")
	return film, nil
}

func upload(_ context.Context, files []string, _ string) error {
	effects = append(effects, files...)
	return nil
}

func TestDrain_skipsSleepsAndStopsAtSignals(t *testing.T) {
	handler := switchyard.HandlerFunc(func(ctx context.Context, job *switchyard.Job) error {
		if job.Kind == "publish" {
			return publish(ctx, job)
		}
		return job.SetResultJSON(string(job.Payload) + "." + job.Kind)
	})
	var lengths []int
	for _, opts := range [][]switchyardtest.DrainOption{nil, {switchyardtest.RestartAfterSteps()}} {
		yard := switchyardtest.Start(t)
		effects = nil
		task := add(t, yard, switchyard.Task{Kind: "publish", Payload: []byte("film")})
		runs := yard.Drain(t, handler, opts...)
		require.Equal(t, "review", runs[len(runs)-1].Task.WaitingAt)
		yard.RequireAdded(t, "media", switchyard.Task{Kind: "720p"})

		require.NoError(t, yard.Client.Signal(t.Context(), task, "review", true))
		yard.Drain(t, handler, opts...).RequireCompleted(t)
		require.Equal(t, []string{"download", "film.720p", "film.1080p"}, effects)
		lengths = append(lengths, len(runs))
	}
	require.Greater(t, lengths[1], lengths[0], "the handler is restarted")
}
