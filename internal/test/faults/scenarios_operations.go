//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// The scenario "operations" is paced by their progress, so that the kills fall within them on any machine.
const (
	operatedTasks = 2000 // in each queue; all but every fourth are selected
	selectedTasks = operatedTasks * 3 / 4
	operationRate = 150
	tasksPerKill  = selectedTasks / 5
	leastKills    = 3
	selectedKind  = "selected"
	movedQueue    = "moved"
)

// operatedQueue is a queue with one operation.
type operatedQueue struct {
	request *v1.UpdateTasksRequest
	tasks   []*v1.TaskSpec // The payload of each is its ID, which tells a copy that has got another one.
	op      *v1.Operation  // as it was last seen
}

// operated is a run in which operations change many tasks.
type operated struct {
	*run
	queues []*operatedQueue
}

func operations(r *run) {
	o := &operated{run: r}
	r.putQueue(movedQueue, &v1.QueueConfig{Partitions: 4})
	redrive := o.fill(&v1.UpdateTasksRequest{Queue: "redrive", Action: v1.TaskAction_TASK_ACTION_REDRIVE})
	move := o.fill(&v1.UpdateTasksRequest{Queue: "move", Action: v1.TaskAction_TASK_ACTION_MOVE, ToQueue: movedQueue})
	priority := o.fill(&v1.UpdateTasksRequest{Queue: "priority", Action: v1.TaskAction_TASK_ACTION_SET_PRIORITY, Priority: 1})
	cancel := o.fill(&v1.UpdateTasksRequest{Queue: "cancel", Action: v1.TaskAction_TASK_ACTION_CANCEL})
	o.bury("redrive", "before")()

	// A redriven task dies again at once, so an operation that lost its place would find it a second time.
	deaths := o.bury("redrive", "again")
	if err := o.killUntilEnded(); err != nil {
		r.fault("%v", err)
	}
	twice := 0
	for _, n := range deaths() {
		twice += min(n-1, 1)
	}
	if twice > 0 {
		r.fault("%d tasks were redriven twice", twice)
	}
	for _, q := range o.queues {
		if op := q.op; op.GetState() != v1.Operation_STATE_DONE || op.GetChanged() != selectedTasks || op.GetSkipped() != 0 || op.GetExamined() != operatedTasks {
			r.fault("an operation has not looked at %d tasks and changed %d: %v", operatedTasks, selectedTasks, op)
		}
	}
	const absent, untouched = "", "TASK_STATE_READY 3 "
	o.expect("redrive", redrive, "TASK_STATE_DEAD 3 again", "TASK_STATE_DEAD 3 before")
	o.expect("move", move, absent, untouched)
	o.expect(movedQueue, move, untouched, absent)
	o.expect("priority", priority, "TASK_STATE_READY 1 ", untouched)
	o.expect("cancel", cancel, absent, untouched)
}

// insist repeats a call until it succeeds.
func (o *operated) insist(what string, call func(context.Context, *grpc.ClientConn) error) {
	if err := o.eventually(waitLimit, func() error { return o.ask(o.ctx, call) }); err != nil {
		o.fault("%s: %v", what, err)
	}
}

// fill creates the queue of a request, with its tasks.
func (o *operated) fill(req *v1.UpdateTasksRequest) *operatedQueue {
	req.OperationId, req.RateLimit, req.Filter = "the-one", operationRate, &v1.TaskFilter{Kinds: []string{selectedKind}}
	q := &operatedQueue{request: req}
	o.queues = append(o.queues, q)
	o.putQueue(req.Queue, &v1.QueueConfig{Partitions: 4})
	for i := range operatedTasks {
		id, kind := uuid.NewString(), selectedKind
		if i%4 == 0 {
			kind = "spared"
		}
		// Leases that are lost with a node must not use up the attempts.
		q.tasks = append(q.tasks, &v1.TaskSpec{Id: id, Kind: kind, Payload: []byte(id), MaxAttempts: 1000})
	}
	for tasks := range slices.Chunk(q.tasks, 250) {
		o.insist("adding to "+req.Queue, func(ctx context.Context, conn *grpc.ClientConn) error {
			resp, err := v1.NewTaskServiceClient(conn).AddTasks(ctx, &v1.AddTasksRequest{Queue: req.Queue, Tasks: tasks})
			for _, result := range resp.GetResults() {
				if result.GetError() != nil {
					return fmt.Errorf("%v", result.GetError())
				}
			}
			return err
		})
	}
	return q
}

// bury starts a worker that makes all tasks of a queue dead. The result waits until none is alive, and returns how many
// deaths of each task were acknowledged.
func (o *operated) bury(queue, why string) (wait func() map[string]int) {
	deaths := map[string]int{}
	working, stop := context.WithCancel(o.ctx)
	var worker sync.WaitGroup
	work := func(ctx context.Context, conn *grpc.ClientConn) error {
		c := v1.NewTaskServiceClient(conn)
		polled, err := c.PollTasks(ctx, &v1.PollTasksRequest{Queue: queue, MaxTasks: 250, Wait: durationpb.New(200 * time.Millisecond), LeaseTime: durationpb.New(leaseTime)})
		if len(polled.GetTasks()) == 0 {
			return err
		}
		req := &v1.FailTasksRequest{Queue: queue}
		for _, t := range polled.GetTasks() {
			req.Failures = append(req.Failures, &v1.FailTasksRequest_Failure{LeaseToken: t.GetLeaseToken(), Error: why, NotRetryable: true})
		}
		failed, err := c.FailTasks(ctx, req)
		for i, result := range failed.GetResults() {
			if result.GetError() == nil {
				deaths[polled.GetTasks()[i].GetId()]++
			}
		}
		return err
	}
	worker.Go(func() {
		for working.Err() == nil {
			// The last poll is not cut short, or it could take a task of the next worker.
			if o.askFor(o.ctx, callTime, work) != nil {
				recorded.Pause(working, 50*time.Millisecond)
			}
		}
	})
	return func() map[string]int {
		o.insist("burying the tasks of "+queue, func(ctx context.Context, conn *grpc.ClientConn) error {
			d, err := v1.NewQueueServiceClient(conn).DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: queue})
			if n := d.GetCounts(); err == nil && n.GetDead() != operatedTasks {
				return fmt.Errorf("it counts %v", n)
			}
			return err
		})
		stop()
		worker.Wait()
		return deaths
	}
}

// killUntilEnded starts the operations, and kills a node whenever all of them have got further.
func (o *operated) killUntilEnded() error {
	for kills := 0; ; kills++ {
		var least int64
		var ended int
		err := o.eventually(waitLimit, func() (err error) {
			if least, ended, err = o.follow(); err == nil && ended < len(o.queues) && least < int64(kills+1)*tasksPerKill {
				err = fmt.Errorf("an operation is stuck after %d tasks", least)
			}
			return err
		})
		if err != nil || ended == len(o.queues) {
			if err == nil && kills < leastKills {
				err = fmt.Errorf("the operations have met only %d kills, which proves little", kills)
			}
			return err
		}
		// Each node owns some of the partitions, and has its turn.
		n := o.nodes[(kills/2+int(o.seed%3))%len(o.nodes)]
		if m := o.master("s1"); kills%2 == 0 && m != nil {
			n = m
		}
		o.say("kill %s; the slowest operation has changed %d tasks", n.name, least)
		n.kill()
		recorded.Pause(o.ctx, time.Duration(o.rnd.IntN(700))*time.Millisecond)
		o.start(n)
	}
}

// follow repeats the requests, which must start nothing new. It returns the progress of the slowest operation that runs.
func (o *operated) follow() (least int64, ended int, err error) {
	least = selectedTasks
	for _, q := range o.queues {
		err := o.askQueues(o.ctx, func(ctx context.Context, c v1.QueueServiceClient) error {
			resp, err := c.UpdateTasks(ctx, q.request)
			if err == nil {
				q.op = resp.GetOperation()
			}
			return err
		})
		switch {
		case err != nil:
			return 0, 0, err
		case q.op.GetEndedAt() != nil:
			ended++
		default:
			least = min(least, q.op.GetChanged())
		}
	}
	return least, ended, nil
}

// expect checks the state, priority and last error that the tasks of q have in a queue. Each may be there only once.
func (o *operated) expect(queue string, q *operatedQueue, selected, spared string) {
	found := map[string]string{}
	for req, more := (&v1.ListTasksRequest{Queue: queue, PageSize: 1000, IncludePayloads: true}), true; more; more = req.PageToken != "" {
		var page *v1.ListTasksResponse
		o.insist("listing "+queue, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			page, err = v1.NewTaskServiceClient(conn).ListTasks(ctx, req)
			return err
		})
		for _, t := range page.GetTasks() {
			found[string(t.GetPayload())] += fmt.Sprintf("%v %d %s", t.GetState(), t.GetPriority(), t.GetLastError())
		}
		req.PageToken = page.GetNextPageToken()
	}
	var wrong []string
	for _, t := range q.tasks {
		want := spared
		if t.Kind == selectedKind {
			want = selected
		}
		if got := found[t.Id]; got != want {
			wrong = append(wrong, fmt.Sprintf("%s is %q instead of %q", t.Id, got, want))
		}
	}
	if len(wrong) > 0 {
		o.fault("queue %s has %d tasks lost, doubled or wrongly changed; %s", queue, len(wrong), wrong[0])
	}
}
