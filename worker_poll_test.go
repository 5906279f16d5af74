package switchyard

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestWorker_pollsAgainWhenItsKeyLapsesDuringAPoll(t *testing.T) {
	require.False(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, map[string]string{"lapsed": "true"}, "")))
	require.True(t, final(reason.New(codes.Unauthenticated, reason.Unauthenticated, nil, "")))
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

func TestClient_retriesWhatAProxyAnswersInTheServersPlace(t *testing.T) {
	for code, retried := range map[codes.Code]bool{
		codes.Unimplemented: true, codes.Unknown: true, codes.Internal: true, codes.Canceled: true,
		codes.Unauthenticated: false, codes.PermissionDenied: false,
	} {
		client := dialFake(t, startFake(t, func(f *fakeServer) { f.before = failFirst(1, "AddTasks", status.Error(code, "of a proxy")) }))
		_, err := client.Add(t.Context(), "q", Task{Kind: "k"})
		require.Equal(t, retried, err == nil, "%v: %v", code, err)
	}
}

func TestClient_doesNotRetryARequestThatItCannotEncode(t *testing.T) {
	_, err := dialFake(t, startFake(t)).ServerInfo(t.Context(), "\xff")
	require.Equal(t, codes.Internal, status.Code(err), err)
}

// unknownMethod and markUnimplemented make a fake server answer like a real one, and not like a proxy.
func unknownMethod(any, grpc.ServerStream) error { return ErrUnknownMethod }

func markUnimplemented(ctx context.Context, request any, _ *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	response, err := handler(ctx, request)
	if status.Code(err) == codes.Unimplemented {
		err = ErrUnknownMethod
	}
	return response, err
}
