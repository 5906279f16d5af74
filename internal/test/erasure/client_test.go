package erasure

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const namespace, queue = "default", "chats"

// A client talks to one node.
type client struct {
	t      *testing.T
	tasks  v1.TaskServiceClient
	queues v1.QueueServiceClient
	steps  v1.StepServiceClient
}

func connect(t *testing.T, n *harness.Node) client {
	conn, err := grpc.NewClient(n.Addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() { conn.Close() })
	return client{t, v1.NewTaskServiceClient(conn), v1.NewQueueServiceClient(conn), v1.NewStepServiceClient(conn)}
}

// call repeats a request until it succeeds, since the tests kill nodes.
func call[Request, Response any](c client, method func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request) (r Response) {
	c.t.Helper()
	await.NoError(c.t, fmt.Sprintf("%T", req), func() (err error) {
		r, err = method(c.t.Context(), req)
		return err
	})
	return r
}

func (c client) add(tenant string, count, size int) {
	req := &v1.AddTasksRequest{Namespace: namespace, Queue: queue}
	for i := range count {
		req.Tasks = append(req.Tasks, &v1.TaskSpec{
			Id:          uuid.NewString(),
			Kind:        "chat",
			Payload:     []byte("the prompt of " + tenant + strings.Repeat(".", size)),
			Headers:     map[string]string{"tenant": tenant},
			FairnessKey: tenant,
			Key:         fmt.Sprint(tenant, "/", uuid.NewString()),
			Unique:      &v1.Unique{Value: fmt.Sprint(tenant, "/", size, "/", i)},
		})
	}
	call(c, c.tasks.AddTasks, req)
}

// work leases some tasks. It completes a third and lets a third die, each with a text that names the tenant.
func (c client) work(count int) {
	for done := 0; done < count; {
		poll := &v1.PollTasksRequest{
			Namespace: namespace, Queue: queue, Identity: "worker", MaxTasks: int32(count - done),
			Wait: durationpb.New(time.Second), LeaseTime: durationpb.New(8 * time.Second),
		}
		complete := &v1.CompleteTasksRequest{Namespace: namespace, Queue: queue, AcceptExpired: true}
		fail := &v1.FailTasksRequest{Namespace: namespace, Queue: queue}
		for _, task := range call(c, c.tasks.PollTasks, poll).Tasks {
			tenant := task.Headers["tenant"]
			c.narrate(task.LeaseToken, "a token for "+tenant)
			switch done++; done % 3 {
			case 0:
				complete.LeaseTokens = append(complete.LeaseTokens, task.LeaseToken)
				complete.Results = append(complete.Results, &v1.Value{Payload: []byte("the answer for " + tenant)})
			case 1:
				fail.Failures = append(fail.Failures, &v1.FailTasksRequest_Failure{LeaseToken: task.LeaseToken, Error: tenant + " has no credit", NotRetryable: true})
			}
		}
		if len(complete.LeaseTokens) > 0 {
			call(c, c.tasks.CompleteTasks, complete)
		}
		if len(fail.Failures) > 0 {
			call(c, c.tasks.FailTasks, fail)
		}
	}
}

// narrate writes to a task's log and to a stream.
func (c client) narrate(lease []byte, text string) {
	lines := &v1.AppendLogsRequest_Batch{LeaseToken: lease, Lines: []*v1.LogLine{{Text: text}}}
	call(c, c.steps.AppendLogs, &v1.AppendLogsRequest{Namespace: namespace, Queue: queue, Batches: []*v1.AppendLogsRequest_Batch{lines}})
	values := &v1.WriteStreamsRequest_StreamBatch{LeaseToken: lease, Stream: "answer", Writer: "w", Values: []*v1.Value{{Payload: []byte(text)}}}
	call(c, c.steps.WriteStreams, &v1.WriteStreamsRequest{Namespace: namespace, Queue: queue, Batches: []*v1.WriteStreamsRequest_StreamBatch{values}})
}

// fill gives two tenants small and large tasks in all states.
func (c client) fill() {
	for _, tenant := range []string{erased, kept} {
		c.add(tenant, 45, 0)
		c.add(tenant, 5, 20_000)
	}
	c.work(60)
}

func (c client) erase() {
	call(c, c.queues.EraseTasks, &v1.EraseTasksRequest{Namespace: namespace, ErasureId: "ticket-1", Filter: &v1.TaskFilter{FairnessKey: erased}})
}

func (c client) await(what string, ok func(*v1.Erasure) bool) (e *v1.Erasure) {
	c.t.Helper()
	await.NoError(c.t, what, func() error {
		e = call(c, c.queues.GetErasure, &v1.GetErasureRequest{Namespace: namespace, Id: "ticket-1"}).Erasure
		if !ok(e) {
			return fmt.Errorf("the erasure is %v", e)
		}
		return nil
	})
	return e
}

func (c client) awaitDone() {
	c.t.Helper()
	e := c.await("the end", func(e *v1.Erasure) bool { return e.State == v1.ErasureState_ERASURE_STATE_DONE })
	require.EqualValues(c.t, 50, e.Erased)
	require.Empty(c.t, e.Pending)
	c.t.Logf("erasing took %v, and cleaning %v", e.ErasedAt.AsTime().Sub(e.StartedAt.AsTime()), e.EndedAt.AsTime().Sub(e.ErasedAt.AsTime()))
}
