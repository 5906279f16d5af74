package sdk_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestReal_aBusyWorkerDoesNotBringBackItsDeletedQueue(t *testing.T) {
	client, ctx := connect(t), within(t)
	_, err := client.Add(ctx, "q", switchyard.Task{Kind: "k"})
	require.NoError(t, err)
	deletes := switchyard.HandlerFunc(func(context.Context, *switchyard.Job) error { return client.Queues().Delete(ctx, "q", true) })
	err = switchyard.NewWorker(client, "q", deletes, switchyard.WorkerOptions{Concurrency: 1, Prefetch: -1}).Run(ctx)
	require.ErrorIs(t, err, switchyard.ErrQueueNotFound)

	_, err = client.TaskService().PollTasks(ctx, &v1.PollTasksRequest{Queue: "q", StickyWorker: "w", QueueMustExist: true})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
	_, err = client.CallService().PollCalls(ctx, &v1.PollCallsRequest{Queue: "q", QueueMustExist: true})
	require.Equal(t, reason.QueueNotFound, reason.Of(err))
}
