package switchyard

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// fakeServer is a small server of the wire with its tasks in memory. It is
// honest: it leases, expires, retries and refuses as the real one. On top it
// counts requests, can be slow as a disk is, and can fail on order.
type fakeServer struct {
	v1.UnimplementedTaskServiceServer
	v1.UnimplementedQueueServiceServer

	options []DialOption // that its clients need
	address string
	server  *grpc.Server
	// syncTime is how long a write to disk takes; all requests that wait when it
	// starts share it.
	syncTime time.Duration
	// before and after are asked around each request; an error is returned to
	// the caller, by after when the request has taken effect. May be nil.
	before, after func(method string, request any) error
	// item may return an error for one item of AddTasks, ExtendLeases or CompleteTasks.
	item func(method string) *v1.ItemError

	mu       sync.Mutex
	changed  chan struct{} // closed when tasks became ready
	queues   map[string]*fakeQueue
	requests map[string]int
	batches  map[string][]int // sizes

	syncMu   sync.Mutex
	syncing  bool
	toSync   int
	nextSync chan struct{}
	// heartbeat is what the last poll has promised.
	heartbeat int32
}

type fakeQueue struct {
	config  *v1.QueueConfig
	paused  bool
	tasks   map[string]*fakeTask
	order   []*fakeTask // not completed
	pollers map[string]*v1.Poller
}

type fakeTask struct {
	spec     *v1.TaskSpec
	state    v1.TaskState
	attempt  int32
	token    string
	readyAt  time.Time
	deadline time.Time
	lease    time.Duration
	added    time.Time
	lastErr  string
	worker   string
}

func newFake() *fakeServer {
	return &fakeServer{
		changed:  make(chan struct{}),
		queues:   map[string]*fakeQueue{},
		requests: map[string]int{},
		batches:  map[string][]int{},
		nextSync: make(chan struct{}),
	}
}

func startFake(t testing.TB, change ...func(*fakeServer)) *fakeServer {
	t.Helper()
	f := newFake()
	for _, c := range change {
		c(f)
	}
	f.listen(t, ports.Address(t))
	t.Cleanup(func() { f.server.Stop() })
	return f
}

func (f *fakeServer) listen(t testing.TB, address string) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	f.serve(listener)
}

func (f *fakeServer) serve(listener net.Listener) {
	f.address = listener.Addr().String()
	f.server = grpc.NewServer(grpc.ChainUnaryInterceptor(f.intercept, markUnimplemented), grpc.UnknownServiceHandler(unknownMethod), grpc.MaxRecvMsgSize(64<<20),
		grpc.InitialWindowSize(8<<20), grpc.InitialConnWindowSize(16<<20))
	v1.RegisterTaskServiceServer(f.server, f)
	v1.RegisterQueueServiceServer(f.server, f)
	go f.server.Serve(listener)
}

// inVirtualTime is for tests of timing. The timers in the client's pools must not enter or leave the bubble.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	bubble.WithEmptyPools(t, func(t *testing.T) {
		// A bubble must not end before the timers of its goroutines.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// startFakeInMemory is startFake without a socket, for virtual time.
func startFakeInMemory(t testing.TB, change ...func(*fakeServer)) *fakeServer {
	f := newFake()
	for _, c := range change {
		c(f)
	}
	listener := bufconn.Listen(1 << 16)
	f.serve(listener)
	t.Cleanup(f.server.Stop)
	f.address = "passthrough:///fake"
	f.options = []DialOption{WithGRPCOnly(), WithGRPC(grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	}))}
	return f
}

// dialNobody returns a client whose connections are refused, for virtual time.
func dialNobody(t testing.TB, opts ...DialOption) *Client {
	refuse := grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED })
	return dialFake(t, &fakeServer{address: "passthrough:///nobody"}, append(opts, WithGRPC(refuse))...)
}

func dialFake(t testing.TB, f *fakeServer, opts ...DialOption) *Client {
	t.Helper()
	client, err := Dial(f.address, slices.Concat(opts, f.options)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func (f *fakeServer) intercept(ctx context.Context, request any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	method := info.FullMethod[strings.LastIndexByte(info.FullMethod, '/')+1:]
	f.mu.Lock()
	f.requests[method]++
	f.mu.Unlock()
	if f.before != nil {
		if err := f.before(method, request); err != nil {
			return nil, err
		}
	}
	response, err := handler(ctx, request)
	if err == nil && f.after != nil {
		err = f.after(method, request)
	}
	return response, err
}

func (f *fakeServer) count(method string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.requests[method]
}

// commit returns when what was written before is on the pretended disk.
func (f *fakeServer) commit() {
	if f.syncTime == 0 {
		return
	}
	f.syncMu.Lock()
	f.toSync++
	done := f.nextSync
	if !f.syncing {
		f.syncing = true
		go f.syncLoop()
	}
	f.syncMu.Unlock()
	<-done
}

// syncLoop syncs as long as there is something to sync. Who comes during a sync
// waits for the next one.
func (f *fakeServer) syncLoop() {
	for {
		f.syncMu.Lock()
		if f.toSync == 0 {
			f.syncing = false
			f.syncMu.Unlock()
			return
		}
		f.toSync = 0
		group := f.nextSync
		f.nextSync = make(chan struct{})
		f.syncMu.Unlock()
		time.Sleep(f.syncTime)
		close(group)
	}
}

func (f *fakeServer) queue(name string, make bool) (*fakeQueue, error) {
	q := f.queues[name]
	if q == nil && !make {
		return nil, reason.New(codes.NotFound, reason.QueueNotFound, nil, "queue %q does not exist", name)
	}
	if q == nil {
		q = &fakeQueue{config: &v1.QueueConfig{}, tasks: map[string]*fakeTask{}, pollers: map[string]*v1.Poller{}}
		f.queues[name] = q
	}
	return q, nil
}

func (f *fakeServer) itemError(method string) *v1.ItemError {
	if f.item == nil {
		return nil
	}
	return f.item(method)
}

func (f *fakeServer) wake() {
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeServer) AddTasks(ctx context.Context, r *v1.AddTasksRequest) (*v1.AddTasksResponse, error) {
	f.mu.Lock()
	f.batches["AddTasks"] = append(f.batches["AddTasks"], len(r.Tasks))
	q, _ := f.queue(r.Queue, true)
	out := &v1.AddTasksResponse{}
	for _, spec := range r.Tasks {
		result := &v1.AddTasksResponse_Result{Id: spec.Id}
		out.Results = append(out.Results, result)
		if strings.HasPrefix(spec.Kind, "bad") {
			result.Error = &v1.ItemError{Code: int32(codes.InvalidArgument), Reason: reason.InvalidKind, Message: "the kind is bad"}
			continue
		}
		if result.Error = f.itemError("AddTasks"); result.Error != nil {
			continue
		}
		if q.tasks[spec.Id] != nil {
			result.AlreadyAdded = true
			continue
		}
		task := &fakeTask{spec: spec, state: v1.TaskState_TASK_STATE_READY, added: time.Now()}
		at := task.added.Add(spec.GetDelay().AsDuration())
		if runAt := spec.GetRunAt(); runAt != nil && runAt.AsTime().After(at) {
			at = runAt.AsTime()
		}
		if at.After(task.added) {
			task.state, task.readyAt = v1.TaskState_TASK_STATE_DELAYED, at
		}
		q.tasks[spec.Id] = task
		q.order = append(q.order, task)
	}
	f.wake()
	f.mu.Unlock()
	f.commit()
	return out, nil
}

// ready says whether a task can be leased at now, after moving it on as time
// demands.
func (task *fakeTask) ready(now time.Time) bool {
	switch task.state {
	case v1.TaskState_TASK_STATE_DELAYED, v1.TaskState_TASK_STATE_RETRYING:
		if !now.Before(task.readyAt) {
			task.state = v1.TaskState_TASK_STATE_READY
		}
	case v1.TaskState_TASK_STATE_LEASED:
		if !now.Before(task.deadline) {
			task.state = v1.TaskState_TASK_STATE_READY
		}
	}
	return task.state == v1.TaskState_TASK_STATE_READY
}

func (f *fakeServer) PollTasks(ctx context.Context, r *v1.PollTasksRequest) (*v1.PollTasksResponse, error) {
	end := time.Now().Add(r.GetWait().AsDuration())
	for {
		f.mu.Lock()
		q, err := f.queue(r.Queue, false)
		if err != nil {
			f.mu.Unlock()
			return nil, err
		}
		now := time.Now()
		f.heartbeat = r.GetHeartbeatSeconds()
		q.pollers[r.Identity] = &v1.Poller{Identity: r.Identity, LastPollAt: timestamppb.New(now)}
		out := &v1.PollTasksResponse{}
		for _, task := range q.order {
			if len(out.Tasks) == int(max(r.MaxTasks, 1)) || q.paused {
				break
			}
			if task.ready(now) {
				out.Tasks = append(out.Tasks, task.grant(r, now))
			}
		}
		changed := f.changed
		f.mu.Unlock()
		if len(out.Tasks) > 0 || !now.Before(end) {
			f.mu.Lock()
			f.batches["PollTasks"] = append(f.batches["PollTasks"], len(out.Tasks))
			f.mu.Unlock()
			out.ServerTime = timestamppb.Now()
			return out, nil
		}
		// Delays and leases end without a wake; look now and then.
		timer := time.NewTimer(min(time.Until(end), 5*time.Millisecond))
		select {
		case <-ctx.Done():
			timer.Stop()
			return nil, ctx.Err()
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
}

func (task *fakeTask) grant(r *v1.PollTasksRequest, now time.Time) *v1.LeasedTask {
	task.lease = 30 * time.Second
	if d := task.spec.GetLeaseTime(); d != nil {
		task.lease = d.AsDuration()
	}
	if r.LeaseTime != nil {
		task.lease = r.LeaseTime.AsDuration()
	}
	task.attempt++
	task.state = v1.TaskState_TASK_STATE_LEASED
	task.deadline = now.Add(task.lease)
	task.token = fmt.Sprintf("%s/%d/%d", task.spec.Id, task.attempt, now.UnixNano())
	task.worker = r.Identity
	return &v1.LeasedTask{
		Id: task.spec.Id, Kind: task.spec.Kind, Payload: task.spec.Payload, Headers: task.spec.Headers,
		Attempt: task.attempt, MaxAttempts: task.maxAttempts(),
		AddedAt: timestamppb.New(task.added), LeaseDeadline: timestamppb.New(task.deadline),
		LeaseToken: []byte(task.token), LastError: task.lastErr, Key: task.spec.Key,
	}
}

func (task *fakeTask) maxAttempts() int32 {
	if task.spec.MaxAttempts == 0 {
		return 25
	}
	return task.spec.MaxAttempts
}

// held finds the task of a lease token, or says why it is not held any more.
func (f *fakeServer) held(queue string, token []byte) (*fakeQueue, *fakeTask, *v1.ItemError) {
	refuse := func(r, text string) *v1.ItemError {
		return &v1.ItemError{Code: int32(reason.Code(r)), Reason: r, Message: text}
	}
	id, _, ok := strings.Cut(string(token), "/")
	q := f.queues[queue]
	if q == nil || !ok {
		return nil, nil, refuse(reason.InvalidLeaseToken, "no token of this queue")
	}
	task := q.tasks[id]
	switch {
	case task == nil:
		return nil, nil, refuse(reason.TaskNotFound, "no such task")
	case task.state == v1.TaskState_TASK_STATE_COMPLETED:
		return nil, nil, refuse(reason.TaskAlreadyCompleted, "the task is completed")
	case task.state == v1.TaskState_TASK_STATE_CANCELLED:
		return nil, nil, refuse(reason.TaskCancelled, "the task is cancelled")
	case task.state != v1.TaskState_TASK_STATE_LEASED || task.token != string(token):
		return nil, nil, refuse(reason.LeaseLost, "the token is of an older lease")
	}
	return q, task, nil
}

func (q *fakeQueue) remove(task *fakeTask) {
	if i := slices.Index(q.order, task); i >= 0 {
		q.order = slices.Delete(q.order, i, i+1)
	}
}

func (f *fakeServer) CompleteTasks(ctx context.Context, r *v1.CompleteTasksRequest) (*v1.CompleteTasksResponse, error) {
	f.mu.Lock()
	f.batches["CompleteTasks"] = append(f.batches["CompleteTasks"], len(r.LeaseTokens))
	out := &v1.CompleteTasksResponse{}
	for _, token := range r.LeaseTokens {
		q, task, refused := f.held(r.Queue, token)
		if refused == nil {
			refused = f.itemError("CompleteTasks")
		}
		out.Results = append(out.Results, &v1.ItemResult{Error: refused})
		if refused == nil {
			task.state = v1.TaskState_TASK_STATE_COMPLETED
			q.remove(task)
		}
	}
	f.mu.Unlock()
	f.commit()
	return out, nil
}

func (f *fakeServer) FailTasks(ctx context.Context, r *v1.FailTasksRequest) (*v1.FailTasksResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := &v1.FailTasksResponse{}
	for _, failure := range r.Failures {
		_, task, refused := f.held(r.Queue, failure.LeaseToken)
		result := &v1.FailTasksResponse_Result{Error: refused}
		out.Results = append(out.Results, result)
		if refused != nil {
			continue
		}
		task.lastErr, task.worker = failure.Error, ""
		if failure.NotRetryable || task.attempt >= task.maxAttempts() {
			task.state = v1.TaskState_TASK_STATE_DEAD
		} else {
			task.state = v1.TaskState_TASK_STATE_RETRYING
			backoff := time.Second
			if d := task.spec.GetRetry().GetInitialBackoff(); d != nil {
				backoff = d.AsDuration()
			}
			if failure.RetryDelay != nil {
				backoff = failure.RetryDelay.AsDuration()
			}
			task.readyAt = time.Now().Add(backoff)
		}
		result.State = task.state
	}
	f.wake()
	return out, nil
}

func (f *fakeServer) ExtendLeases(ctx context.Context, r *v1.ExtendLeasesRequest) (*v1.ExtendLeasesResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := &v1.ExtendLeasesResponse{}
	for _, e := range r.Extensions {
		_, task, refused := f.held(r.Queue, e.LeaseToken)
		if refused == nil {
			refused = f.itemError("ExtendLeases")
		}
		result := &v1.ExtendLeasesResponse_Result{Error: refused}
		out.Results = append(out.Results, result)
		if refused == nil {
			if e.LeaseTime != nil {
				task.lease = e.LeaseTime.AsDuration()
			}
			task.deadline = time.Now().Add(task.lease)
			result.LeaseDeadline = timestamppb.New(task.deadline)
		}
	}
	return out, nil
}

func (f *fakeServer) ReleaseTasks(ctx context.Context, r *v1.ReleaseTasksRequest) (*v1.ReleaseTasksResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := &v1.ReleaseTasksResponse{}
	for _, token := range r.LeaseTokens {
		_, task, refused := f.held(r.Queue, token)
		out.Results = append(out.Results, &v1.ItemResult{Error: refused})
		if refused == nil {
			task.state, task.worker = v1.TaskState_TASK_STATE_READY, ""
			task.attempt--
			if r.Delay != nil {
				task.state, task.readyAt = v1.TaskState_TASK_STATE_DELAYED, time.Now().Add(r.Delay.AsDuration())
			}
		}
	}
	f.wake()
	return out, nil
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

func (f *fakeServer) GetTask(ctx context.Context, r *v1.GetTaskRequest) (*v1.GetTaskResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	task, err := f.find(r.Queue, r.Id)
	if err != nil {
		return nil, err
	}
	return &v1.GetTaskResponse{Task: task.info(r.Namespace, r.Queue)}, nil
}

func (task *fakeTask) info(namespace, queue string) *v1.Task {
	return &v1.Task{
		Id: task.spec.Id, Namespace: namespace, Queue: queue, Kind: task.spec.Kind, Payload: task.spec.Payload,
		Headers: task.spec.Headers, State: task.state, Attempt: task.attempt, MaxAttempts: task.maxAttempts(),
		AddedAt: timestamppb.New(task.added), LastError: task.lastErr, WorkerIdentity: task.worker,
	}
}

func (f *fakeServer) find(queue, id string) (*fakeTask, error) {
	q, err := f.queue(queue, false)
	if err != nil {
		return nil, err
	}
	if task := q.tasks[id]; task != nil {
		return task, nil
	}
	return nil, reason.New(codes.NotFound, reason.TaskNotFound, nil, "task %s is not known", id)
}

func (f *fakeServer) CancelTask(ctx context.Context, r *v1.CancelTaskRequest) (*v1.CancelTaskResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	task, err := f.find(r.Queue, r.Id)
	switch {
	case err != nil:
		return nil, err
	case task.state == v1.TaskState_TASK_STATE_COMPLETED:
		return nil, reason.New(codes.FailedPrecondition, reason.TaskAlreadyCompleted, nil, "task %s is completed", r.Id)
	case task.state == v1.TaskState_TASK_STATE_CANCELLED:
		return nil, reason.New(codes.FailedPrecondition, reason.TaskCancelled, nil, "task %s is cancelled", r.Id)
	}
	was := task.state
	task.state = v1.TaskState_TASK_STATE_CANCELLED
	f.queues[r.Queue].remove(task)
	return &v1.CancelTaskResponse{State: was}, nil
}

func (f *fakeServer) CreateQueue(ctx context.Context, r *v1.CreateQueueRequest) (*v1.CreateQueueResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.queues[r.Queue] != nil {
		return nil, reason.New(codes.AlreadyExists, reason.QueueAlreadyExists, nil, "queue %q exists", r.Queue)
	}
	q, _ := f.queue(r.Queue, true)
	q.config = r.Config
	return &v1.CreateQueueResponse{Queue: q.info(r.Namespace, r.Queue)}, nil
}

func (q *fakeQueue) info(namespace, name string) *v1.Queue {
	return &v1.Queue{Namespace: namespace, Name: name, Config: q.config, Paused: q.paused}
}

func (f *fakeServer) DescribeQueue(ctx context.Context, r *v1.DescribeQueueRequest) (*v1.DescribeQueueResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	q, err := f.queue(r.Queue, false)
	if err != nil {
		return nil, err
	}
	return &v1.DescribeQueueResponse{Queue: q.info(r.Namespace, r.Queue)}, nil
}

func (f *fakeServer) DeleteQueue(ctx context.Context, r *v1.DeleteQueueRequest) (*v1.DeleteQueueResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, err := f.queue(r.Queue, false); err != nil {
		return nil, err
	}
	delete(f.queues, r.Queue)
	return &v1.DeleteQueueResponse{}, nil
}

func (f *fakeServer) PauseQueue(_ context.Context, r *v1.PauseQueueRequest) (*v1.PauseQueueResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.queues[r.Queue].paused = true
	return &v1.PauseQueueResponse{}, nil
}
