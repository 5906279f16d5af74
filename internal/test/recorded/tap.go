package recorded

import (
	"context"
	"math"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// Tap is a connection that records the requests of another client, such as each try of the SDK. It passes them on
// unchanged. It is safe for concurrent use.
type Tap struct {
	grpc.ClientConnInterface
	// Recorder gets the records, so all requests must be about one queue.
	Recorder *history.Recorder

	leased sync.Map // lease token → *v1.LeasedTask
}

// Invoke implements grpc.ClientConnInterface. It lets a Client make the same request, and gives it the real one's answer.
func (t *Tap) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) (err error) {
	send := func() error { return t.ClientConnInterface.Invoke(ctx, method, args, reply, opts...) }
	if poll, ok := args.(*v1.PollTasksRequest); ok && poll.Complete != nil {
		send = t.completing(ctx, poll.Complete, reply.(*v1.PollTasksResponse), send)
	}
	c := t.client(send, reply)
	switch request := args.(type) {
	case *v1.AddTasksRequest:
		_, err = c.Add(ctx, request.Tasks)
	case *v1.PollTasksRequest:
		var tasks []*v1.LeasedTask
		tasks, err = c.Poll(ctx, 0, 0, request.LeaseTime.AsDuration())
		for _, task := range tasks {
			t.leased.Store(string(task.LeaseToken), task)
		}
	case *v1.CompleteTasksRequest:
		_, err = c.Complete(ctx, tasksOf(t, request.LeaseTokens, itself))
	case *v1.ReleaseTasksRequest:
		_, err = c.Release(ctx, tasksOf(t, request.LeaseTokens, itself))
	case *v1.FailTasksRequest:
		_, err = c.Fail(ctx, tasksOf(t, request.Failures, (*v1.FailTasksRequest_Failure).GetLeaseToken), shortestDelay(request), false)
	case *v1.ExtendLeasesRequest:
		tasks := tasksOf(t, request.Extensions, (*v1.ExtendLeasesRequest_Extension).GetLeaseToken)
		_, err = c.Extend(ctx, tasks, request.Extensions[0].LeaseTime.AsDuration()) // a worker asks the same for all
	default:
		err = send()
	}
	return err
}

func (t *Tap) client(send func() error, reply any) *Client {
	return &Client{Name: "SDK", Recorder: t.Recorder, Tasks: v1.NewTaskServiceClient(standIn{send: send, reply: reply})}
}

// completing makes the sending of a poll count as a call of its completions too. No error of a poll says what became of them.
func (t *Tap) completing(ctx context.Context, request *v1.CompleteTasksRequest, reply *v1.PollTasksResponse, send func() error) func() error {
	return func() (err error) {
		completed := &v1.CompleteTasksResponse{}
		_, _ = t.client(func() error {
			if err = send(); err != nil || reply.Completed == nil {
				return reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the poll has not answered its completions: %v", err)
			}
			completed.Results = reply.Completed.Results
			return nil
		}, completed).Complete(ctx, tasksOf(t, request.LeaseTokens, itself))
		return err
	}
}

// shortestDelay returns 0 if a failure leaves its pause to the queue.
func shortestDelay(request *v1.FailTasksRequest) time.Duration {
	shortest := time.Duration(math.MaxInt64)
	for _, f := range request.Failures {
		shortest = min(shortest, f.RetryDelay.AsDuration())
	}
	return shortest
}

func itself(token []byte) []byte { return token }

// tasksOf returns the tasks whose leases the items of a request name.
func tasksOf[T any](t *Tap, items []T, token func(T) []byte) (tasks []*v1.LeasedTask) {
	for _, item := range items {
		task, _ := t.leased.Load(string(token(item))) // every token has come through the tap
		tasks = append(tasks, task.(*v1.LeasedTask))
	}
	return tasks
}

// standIn answers whatever it is asked with the reply to another request.
type standIn struct {
	grpc.ClientConnInterface
	send  func() error
	reply any
}

func (s standIn) Invoke(_ context.Context, _ string, _, reply any, _ ...grpc.CallOption) error {
	err := s.send()
	if err == nil {
		proto.Merge(reply.(proto.Message), s.reply.(proto.Message))
	}
	return err
}
