package sdk_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/server"
)

func TestCompleteAndPoll_answersEachCompletionAsCompleteDoes(t *testing.T) {
	client := connect(t, func(c *server.Config) {
		c.Matching.Partitions = 4
		c.Limits.MinLeaseTime = time.Millisecond
	})
	ctx := within(t)
	tasks := client.TaskService()
	lease := func(d time.Duration) *v1.LeasedTask {
		add(t, client, "q", 1, switchyard.Task{Kind: "k"})
		resp, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: "q", LeaseTime: durationpb.New(d)})
		require.NoError(t, err)
		return resp.Tasks[0]
	}
	get := func(task *v1.LeasedTask) *v1.Task {
		resp, err := tasks.GetTask(ctx, &v1.GetTaskRequest{Queue: "q", Id: task.Id})
		require.NoError(t, err)
		return resp.Task
	}
	good := lease(time.Hour)
	cancelled := lease(time.Hour)
	badResult := lease(time.Hour)
	expired := lease(time.Millisecond)
	_, err := tasks.CancelTask(ctx, &v1.CancelTaskRequest{Queue: "q", Id: cancelled.Id})
	require.NoError(t, err)
	await.True(t, "the lease expires", func() bool { return get(expired).State != v1.TaskState_TASK_STATE_LEASED })
	elsewhere := slices.Clone(good.LeaseToken)
	elsewhere[4] = 99 // its partition

	complete := &v1.CompleteTasksRequest{Queue: "ignored", AcceptExpired: true}
	var want, got []string
	for _, item := range []struct {
		token          []byte
		result, reason string
	}{
		{nil, "1", reason.InvalidLeaseToken},
		{badResult.LeaseToken, "{", reason.InvalidResult},
		{good.LeaseToken, `"good"`, ""},
		{good.LeaseToken, `"again"`, reason.TaskAlreadyCompleted},
		{[]byte("nonsense"), "1", reason.InvalidLeaseToken},
		{cancelled.LeaseToken, "1", reason.TaskCancelled},
		{elsewhere, "1", reason.InvalidLeaseToken},
		{expired.LeaseToken, `"late"`, ""},
	} {
		complete.LeaseTokens = append(complete.LeaseTokens, item.token)
		want = append(want, item.reason)
		complete.Results = append(complete.Results, &v1.Value{Payload: []byte(item.result), PayloadFormat: v1.PayloadFormat_PAYLOAD_FORMAT_JSON.Enum()})
	}
	// The expired task must not be leased again by this very poll.
	resp, err := tasks.PollTasks(ctx, &v1.PollTasksRequest{Queue: "q", Complete: complete, Kinds: []string{"other"}, OnlyKinds: true})
	require.NoError(t, err)
	for _, r := range resp.Completed.Results {
		got = append(got, r.GetError().GetReason())
	}
	require.Equal(t, want, got)
	require.Equal(t, `"good"`, string(get(good).GetResult().GetPayload()))
	require.Equal(t, `"late"`, string(get(expired).GetResult().GetPayload()))
}

func TestCompleteAndPoll_getsTheTaskThatTheCompletionLetsStart(t *testing.T) {
	client := connect(t)
	ctx := within(t)
	for queue, config := range map[string]*v1.QueueConfig{"ordered": {Ordered: true}, "limited": {Concurrency: new(int32(1))}} {
		_, err := client.QueueService().CreateQueue(ctx, &v1.CreateQueueRequest{Queue: queue, Config: config})
		require.NoError(t, err)
		last := &v1.CompleteTasksRequest{}
		for _, ref := range add(t, client, queue, 5, switchyard.Task{Kind: "k", Key: "one"}) {
			resp, err := client.TaskService().PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, MaxTasks: 5, Wait: durationpb.New(0), Complete: last})
			require.NoError(t, err)
			require.Len(t, resp.Completed.Results, len(last.LeaseTokens))
			require.Len(t, resp.Tasks, 1, queue)
			require.Equal(t, ref.ID, resp.Tasks[0].Id)
			last.LeaseTokens = [][]byte{resp.Tasks[0].LeaseToken}
		}
	}
}

func TestCompleteAndPoll_aRefusedPollStillReportsItsCompletions(t *testing.T) {
	client := connect(t)
	ctx := within(t)
	add(t, client, "q", 1, switchyard.Task{Kind: "k"})
	poll := &v1.PollTasksRequest{Queue: "q", Identity: "w"}
	resp, err := client.TaskService().PollTasks(ctx, poll)
	require.NoError(t, err)
	_, err = client.QueueService().EndWorkerPolls(ctx, &v1.EndWorkerPollsRequest{Queue: "q", Identity: "w"})
	require.NoError(t, err)

	poll.Complete = &v1.CompleteTasksRequest{LeaseTokens: [][]byte{resp.Tasks[0].LeaseToken}}
	resp, err = client.TaskService().PollTasks(ctx, poll)
	require.NoError(t, err)
	require.Len(t, resp.Completed.Results, 1)
	require.Nil(t, resp.Completed.Results[0].Error)

	poll.Complete = nil
	_, err = client.TaskService().PollTasks(ctx, poll)
	require.Error(t, err)
}

func TestCompleteAndPoll_isNotUsedBehindAnInterceptor(t *testing.T) {
	address, stop, err := startNode()
	require.NoError(t, err)
	defer stop()
	var piggybacked, handled atomic.Int32
	client, err := switchyard.Dial(address, switchyard.WithGRPC(grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if poll, ok := req.(*v1.PollTasksRequest); ok && poll.Complete != nil {
				piggybacked.Add(1)
			}
			return next(ctx, method, req, reply, cc, opts...)
		})))
	require.NoError(t, err)
	defer client.Close()
	ctx, cancel := context.WithCancel(within(t))
	defer cancel()
	const tasks = 300
	add(t, client, "q", 1, switchyard.Task{Kind: "k"})
	require.NoError(t, switchyard.NewWorker(client, "q", switchyard.HandlerFunc(func(ctx context.Context, _ *switchyard.Job) error {
		if handled.Add(1) >= tasks {
			cancel()
			return nil
		}
		_, err := client.Add(ctx, "q", switchyard.Task{Kind: "k"})
		return err
	}), switchyard.WorkerOptions{Concurrency: 1}).Run(ctx))
	require.EqualValues(t, tasks, handled.Load())
	require.Zero(t, piggybacked.Load())
}
