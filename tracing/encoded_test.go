package tracing_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/switchyardtest"
	"github.com/switchyard-dev/switchyard/tracing"
	"github.com/switchyard-dev/switchyard/values"
)

func TestWorker_thatEncodesErrorsPutsNoneIntoSpansOrLogs(t *testing.T) {
	codec, err := values.Encryption("test:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA=", values.EncryptionOptions{})
	require.NoError(t, err)
	s := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithValueCodecs(codec), switchyard.WithEncodedLogsAndErrors()))
	o, recorded := record()
	var printed bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&printed, nil))
	handler := switchyard.HandlerFunc(func(_ context.Context, job *switchyard.Job) error {
		job.Logger().Warn("quince")
		if job.Attempt == 1 {
			return switchyard.RetryAfter(0, errors.New("quince"))
		}
		panic("quince")
	})
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	stopped := make(chan error)
	opts := switchyard.WorkerOptions{Logger: logger, Middleware: []switchyard.Middleware{tracing.Worker(o), switchyard.Logging(logger)}}
	go func() { stopped <- switchyard.NewWorker(s.Client, "q", handler, opts).Run(ctx) }()

	added, err := s.Client.Add(ctx, "q", switchyard.Task{Kind: "k", MaxAttempts: 2})
	require.NoError(t, err)
	_, err = s.Client.Await(ctx, added.Ref())
	failed, ok := errors.AsType[*switchyard.TaskFailed](err)
	require.True(t, ok, err)
	require.Equal(t, "quince", failed.Message)
	require.Contains(t, failed.Stack, "encoded_test.go")
	stop()
	<-stopped

	require.Contains(t, printed.String(), "panic=(encrypted)")
	require.NotContains(t, printed.String(), "quince")
	require.Len(t, recorded.Ended(), 2)
	for _, span := range recorded.Ended() {
		require.NotContains(t, fmt.Sprint(span.Status(), span.Events(), span.Attributes()), "quince")
	}
}
