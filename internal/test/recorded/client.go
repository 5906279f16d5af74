package recorded

import (
	"context"
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	switchyardv1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
)

// Client speaks the wire directly, one request at a time and without retries of
// its own, so that each record of the history is one request. Its methods may be
// called concurrently; its fields are not changed while it is used.
type Client struct {
	// Name is who asked, in the records and for the server.
	Name string
	// Queue is what all requests are about.
	Queue string
	// Recorder gets the records.
	Recorder *history.Recorder
	// Limit bounds every request; polls get it on top of their wait.
	Limit time.Duration
	// TasksPerKey is the max_tasks_per_key of polls.
	TasksPerKey int
	// Results makes each completion carry a result, which differs from lease to lease.
	Results bool

	Tasks  switchyardv1.TaskServiceClient
	Queues switchyardv1.QueueServiceClient
}

// defaultLimit is the Limit of a new Client.
const defaultLimit = 5 * time.Second

// Dial makes a connection to an address that may come and go. The caller closes it.
func Dial(addr string) (*grpc.ClientConn, error) {
	quick := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, Jitter: 0.2, MaxDelay: 100 * time.Millisecond}
	return grpc.NewClient(addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: quick, MinConnectTimeout: time.Second}),
		grpc.WithDisableRetry(), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(32<<20)))
}

// New makes a client of a queue.
func New(conn *grpc.ClientConn, recorder *history.Recorder, queue, name string) *Client {
	return &Client{
		Name: name, Queue: queue, Recorder: recorder, Limit: defaultLimit,
		Tasks:  switchyardv1.NewTaskServiceClient(conn),
		Queues: switchyardv1.NewQueueServiceClient(conn),
	}
}

// outcomeOf says what an error of a request or of an item tells about its
// effect. Only codes by which the server refuses are taken as a no.
func outcomeOf(err error) history.Outcome {
	switch status.Code(err) {
	case codes.OK:
		return history.OK
	case codes.InvalidArgument, codes.NotFound, codes.AlreadyExists, codes.FailedPrecondition, codes.OutOfRange,
		codes.PermissionDenied, codes.Unauthenticated, codes.Unimplemented, codes.ResourceExhausted:
		return history.Refused
	default:
		return history.Unknown
	}
}

// itemOutcome is outcomeOf for one item of a request that was answered.
func itemOutcome(item *switchyardv1.ItemError) (history.Outcome, string) {
	if item == nil {
		return history.OK, ""
	}
	if item.Reason == reason.TaskAlreadyCompleted {
		return history.Already, item.Reason
	}
	return outcomeOf(status.Error(codes.Code(item.Code), item.Message)), item.Reason
}

// NewTask makes a task whose content tells its own checksum.
func NewTask(size int) *switchyardv1.TaskSpec {
	id := uuid.Must(uuid.NewV7())
	payload := make([]byte, size)
	for i := 0; i < size; i += len(id) {
		copy(payload[i:], id[:])
	}
	return &switchyardv1.TaskSpec{Id: id.String(), Kind: "crash", Payload: payload, MaxAttempts: 1000}
}

func checksum(kind string, payload []byte) uint32 {
	sum := crc32.NewIEEE()
	sum.Write([]byte(kind))
	sum.Write(binary.LittleEndian.AppendUint32(nil, uint32(len(payload))))
	sum.Write(payload)
	return sum.Sum32() | 1 // 0 means "not taken"
}

// Add sends one AddTasks request and returns the tasks whose outcome is not known.
func (c *Client) Add(ctx context.Context, tasks []*switchyardv1.TaskSpec) (unknown []*switchyardv1.TaskSpec, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	records := make([]history.Record, len(tasks))
	start := c.Recorder.Now()
	response, err := c.Tasks.AddTasks(ctx, &switchyardv1.AddTasksRequest{Queue: c.Queue, Tasks: tasks})
	end := c.Recorder.Now()
	for i, task := range tasks {
		outcome, note := outcomeOf(err), reason.Of(err)
		if err == nil {
			result := response.Results[i]
			if outcome, note = itemOutcome(result.Error); outcome == history.OK && result.AlreadyAdded {
				outcome = history.Already
			}
		}
		if outcome == history.Unknown {
			unknown = append(unknown, task)
		}
		records[i] = history.Record{
			Op: history.Add, Outcome: outcome, Client: c.Name, Task: task.Id, Start: start, End: end,
			Sum: checksum(task.Kind, task.Payload), Note: note, TimeToLive: int64(task.TimeToLive.AsDuration()), Position: i,
		}
		noteConstraints(&records[i], task)
		if err == nil && response.Results[i].Merged {
			records[i].Outcome, records[i].Into = history.Merged, response.Results[i].Id
		}
		if task.RunAt != nil {
			records[i].Deadline = task.RunAt.AsTime().UnixNano()
		}
	}
	c.Recorder.Record(records...)
	return unknown, err
}

// Poll asks for up to most tasks and waits up to wait for the first. lease 0 takes the tasks' own lease time.
func (c *Client) Poll(ctx context.Context, most int, wait, lease time.Duration) ([]*switchyardv1.LeasedTask, error) {
	ctx, cancel := context.WithTimeout(ctx, wait+c.Limit)
	defer cancel()
	request := &switchyardv1.PollTasksRequest{Queue: c.Queue, Identity: c.Name, MaxTasks: int32(most), Wait: durationpb.New(wait)}
	request.MaxTasksPerKey = int32(c.TasksPerKey)
	if lease > 0 {
		request.LeaseTime = durationpb.New(lease)
	}
	start := c.Recorder.Now()
	response, err := c.Tasks.PollTasks(ctx, request)
	end := c.Recorder.Now()
	if err != nil {
		return nil, err
	}
	records := make([]history.Record, len(response.Tasks))
	for i, task := range response.Tasks {
		records[i] = history.Record{
			Op: history.Deliver, Outcome: history.OK, Client: c.Name, Task: task.Id, Token: task.LeaseToken, Start: start, End: end,
			Deadline: task.LeaseDeadline.AsTime().UnixNano(), Attempt: task.Attempt, Sum: checksum(task.Kind, task.Payload),
			LeaseTime: int64(lease), Position: i, Fire: fireOf(task), Resumes: sumOf(task.Checkpoint),
		}
	}
	c.Recorder.Record(records...)
	return response.Tasks, nil
}

// under records one request about leased tasks and returns those whose outcome is not known. send
// returns, for each task, the item's error and may fill in its record.
func (c *Client) under(ctx context.Context, op history.Op, tasks []*switchyardv1.LeasedTask,
	send func(ctx context.Context, tokens [][]byte, records []history.Record) ([]*switchyardv1.ItemError, error)) (unknown []*switchyardv1.LeasedTask, err error) {
	if len(tasks) == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	records := make([]history.Record, len(tasks))
	tokens := make([][]byte, len(tasks))
	for i, task := range tasks {
		records[i] = history.Record{Op: op, Client: c.Name, Task: task.Id, Token: task.LeaseToken}
		tokens[i] = task.LeaseToken
	}
	start := c.Recorder.Now()
	items, err := send(ctx, tokens, records)
	end := c.Recorder.Now()
	for i := range records {
		records[i].Start, records[i].End = start, end
		if err != nil {
			records[i].Outcome, records[i].Note = outcomeOf(err), reason.Of(err)
		} else {
			records[i].Outcome, records[i].Note = itemOutcome(items[i])
		}
		if op != history.Complete && records[i].Outcome == history.Already {
			records[i].Outcome = history.Refused // "it is completed" is a no to anything else
		}
		if records[i].Outcome != history.OK {
			records[i].Deadline, records[i].Dead = 0, false
		}
		if records[i].Outcome == history.Unknown {
			unknown = append(unknown, tasks[i])
		}
	}
	c.Recorder.Record(records...)
	return unknown, err
}

// Complete completes tasks and returns those whose outcome is not known.
func (c *Client) Complete(ctx context.Context, tasks []*switchyardv1.LeasedTask) ([]*switchyardv1.LeasedTask, error) {
	return c.under(ctx, history.Complete, tasks, func(ctx context.Context, tokens [][]byte, records []history.Record) ([]*switchyardv1.ItemError, error) {
		request := &switchyardv1.CompleteTasksRequest{Queue: c.Queue, LeaseTokens: tokens}
		for i := 0; c.Results && i < len(tokens); i++ {
			request.Results = append(request.Results, &switchyardv1.Value{Payload: tokens[i]})
			records[i].Sum = sumOf(request.Results[i])
		}
		response, err := c.Tasks.CompleteTasks(ctx, request)
		return itemErrors(response.GetResults()), err
	})
}

// Release gives tasks back and returns those whose outcome is not known.
func (c *Client) Release(ctx context.Context, tasks []*switchyardv1.LeasedTask) ([]*switchyardv1.LeasedTask, error) {
	return c.under(ctx, history.Release, tasks, func(ctx context.Context, tokens [][]byte, _ []history.Record) ([]*switchyardv1.ItemError, error) {
		response, err := c.Tasks.ReleaseTasks(ctx, &switchyardv1.ReleaseTasksRequest{Queue: c.Queue, LeaseTokens: tokens})
		return itemErrors(response.GetResults()), err
	})
}

// Fail fails tasks, to be retried after a time or never, and returns those whose outcome is not known.
func (c *Client) Fail(ctx context.Context, tasks []*switchyardv1.LeasedTask, retry time.Duration, forGood bool) ([]*switchyardv1.LeasedTask, error) {
	return c.under(ctx, history.Fail, tasks, func(ctx context.Context, tokens [][]byte, records []history.Record) ([]*switchyardv1.ItemError, error) {
		request := &switchyardv1.FailTasksRequest{Queue: c.Queue}
		for _, token := range tokens {
			request.Failures = append(request.Failures, &switchyardv1.FailTasksRequest_Failure{
				LeaseToken: token, Error: "on purpose", RetryDelay: durationpb.New(retry), NotRetryable: forGood})
		}
		sent := c.Recorder.Now()
		response, err := c.Tasks.FailTasks(ctx, request)
		items := make([]*switchyardv1.ItemError, len(response.GetResults()))
		for i, result := range response.GetResults() {
			items[i] = result.Error
			records[i].Dead = result.State == switchyardv1.TaskState_TASK_STATE_DEAD
			if result.RetryAt != nil {
				records[i].Deadline = result.RetryAt.AsTime().UnixNano()
			}
			// The promise is the pause. Its end is told by the partition's clock, which gains a little with each owner whose clock is ahead.
			if retry > 0 {
				records[i].Deadline = min(records[i].Deadline, sent+int64(retry))
			}
		}
		return items, err
	})
}

// Extend renews leases for the given duration, and returns the tasks for which that is not known.
func (c *Client) Extend(ctx context.Context, tasks []*switchyardv1.LeasedTask, lease time.Duration) ([]*switchyardv1.LeasedTask, error) {
	return c.under(ctx, history.Extend, tasks, func(ctx context.Context, tokens [][]byte, records []history.Record) ([]*switchyardv1.ItemError, error) {
		request := &switchyardv1.ExtendLeasesRequest{Queue: c.Queue}
		for i, token := range tokens {
			records[i].LeaseTime = int64(lease)
			request.Extensions = append(request.Extensions, &switchyardv1.ExtendLeasesRequest_Extension{
				LeaseToken: token, LeaseTime: durationpb.New(lease)})
		}
		response, err := c.Tasks.ExtendLeases(ctx, request)
		items := make([]*switchyardv1.ItemError, len(response.GetResults()))
		for i, result := range response.GetResults() {
			items[i] = result.Error
			if result.LeaseDeadline != nil {
				records[i].Deadline = result.LeaseDeadline.AsTime().UnixNano()
			}
		}
		return items, err
	})
}

func itemErrors(results []*switchyardv1.ItemResult) []*switchyardv1.ItemError {
	items := make([]*switchyardv1.ItemError, len(results))
	for i, result := range results {
		items[i] = result.Error
	}
	return items
}

// Counts asks how many tasks the queue has.
func (c *Client) Counts(ctx context.Context) (*switchyardv1.QueueCounts, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	response, err := c.Queues.DescribeQueue(ctx, &switchyardv1.DescribeQueueRequest{Queue: c.Queue})
	if err != nil {
		return nil, err
	}
	return response.Counts, nil
}

// RecordDead records every dead task as left in the queue and returns how many
// there are.
func (c *Client) RecordDead(ctx context.Context) (int, error) {
	n, token := 0, ""
	for {
		at := c.Recorder.Now()
		page, err := c.deadPage(ctx, token)
		if err != nil {
			return n, err
		}
		for _, task := range page.Tasks {
			n++
			c.Recorder.Record(history.Record{Op: history.Left, Outcome: history.OK, Client: c.Name, Task: task.Id, Start: at, End: at, Dead: true, Note: "dead"})
		}
		if token = page.NextPageToken; token == "" {
			return n, nil
		}
	}
}

func (c *Client) deadPage(ctx context.Context, token string) (*switchyardv1.ListDeadTasksResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Limit)
	defer cancel()
	return c.Queues.ListDeadTasks(ctx, &switchyardv1.ListDeadTasksRequest{Queue: c.Queue, PageSize: 1000, PageToken: token})
}
