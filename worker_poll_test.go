package switchyard

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/client/polling"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestWorker_pollsAgainWhenItsKeyLapsesDuringAPoll(t *testing.T) {
	require.False(t, polling.Final(reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"}, "")))
	require.True(t, polling.Final(reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "")))
}

func TestWorker_outlastsEveryErrorWithoutAReason(t *testing.T) {
	for code := codes.Canceled; code <= codes.Unauthenticated; code++ {
		t.Run(code.String(), func(t *testing.T) {
			client := dialFake(t, startFake(t, func(f *fakeServer) { f.before = failFirst(2, "PollTasks", status.Error(code, "of a proxy")) }))
			addTasks(t, client, 1)
			w := startWorker(t, client, HandlerFunc(func(context.Context, *Job) error { return nil }), WorkerOptions{Polls: 1})
			await.True(t, "the task is completed", func() bool { return w.Stats().Completed == 1 || len(w.done) > 0 })
			require.NoError(t, w.end())
		})
	}
}
