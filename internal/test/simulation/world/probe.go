package world

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/network"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/plan"
	"github.com/switchyard-dev/switchyard/internal/test/simulation/process"
	"github.com/switchyard-dev/switchyard/steps"
)

// probeLease is so long that a task whose lease was lost on its way counts as stuck. A live worker must give that back.
const probeLease = 10 * time.Minute

// withSteps is the kind of a task that is suspended once before it counts as delivered.
const withSteps = "steps"

// A probe is an application with the SDK's defaults. It adds a task to a queue of its own, waits until its worker gets that, and
// begins again. Its tasks use the features of the load.
type probe struct {
	name string
	// node is the only one that it calls, or nil. It then runs on that machine, and starts and ends with the server.
	node    *node
	process process.Process
	queue   string
	// partitions is the most that the queue may have had.
	partitions int32
	features   plan.Load
	// hurry ends the pause between two tasks.
	hurry chan struct{}
	// task is the ID of the one on its way.
	task string

	// waitsFor says what it has been waiting for since a given time, or is empty.
	waitsFor  string
	since     time.Duration
	lastError error
	// excused is when it was last seen to be owed nothing.
	excused time.Duration
	// delivered is when it began to add the last task that has reached its worker.
	delivered time.Duration
}

func (w *world) startProbe(n *node) *probe {
	p := &probe{name: "the client of all nodes", node: n, hurry: make(chan struct{}, 1), partitions: int32(w.Plan.Load.Partitions), features: w.Plan.Load}
	queue, host, targets := "probe", w.clients, w.nodes
	if n != nil {
		p.name = "the client of " + n.name
		// The polls of its predecessor may still wait somewhere, and nobody would give their tasks back.
		queue = fmt.Sprintf("probe-%s-%d", n.name, n.starts)
		host = n.host
		targets = []*node{n}
	}
	p.queue = queue
	p.process.Go(func() {
		label(queue)
		p.run(w.dial(queue, host, targets))
	})
	return p
}

// buckets returns those that the probe's queue needs: one for its settings, and one for each partition.
func (p *probe) buckets(q *fanout.Queues) []shard.BucketID {
	all := []shard.BucketID{q.NamespaceBucket(switchyard.DefaultNamespace)}
	for n := range p.partitions {
		all = append(all, q.BucketOf(routing.Root(switchyard.DefaultNamespace, p.queue).Sibling(n)))
	}
	return all
}

// dial returns a client of the SDK.
func (w *world) dial(name string, from *network.Host, to []*node, options ...switchyard.DialOption) *switchyard.Client {
	var addresses []string
	for _, n := range to {
		addresses = append(addresses, n.host.Address(publicPort))
	}
	options = append(options, switchyard.WithGRPC(transport.WithDialer(from.Dial)), switchyard.WithIdentity(name), switchyard.WithLogger(w.logger(name)))
	client, err := switchyard.Dial(strings.Join(addresses, ","), options...)
	w.must(err)
	return client
}

func (p *probe) run(client *switchyard.Client) {
	handled := make(chan struct{}, 1)
	handle := func(ctx context.Context, job *switchyard.Job) error {
		if job.Kind == withSteps {
			if err := steps.Sleep(ctx, "nap", tick); err != nil {
				return err
			}
		}
		if job.ID == p.task {
			p.task = ""
			handled <- struct{}{}
		}
		return nil
	}
	worker := switchyard.NewWorker(client, p.queue, switchyard.HandlerFunc(handle), switchyard.WorkerOptions{LeaseTime: probeLease})
	go func() { p.lastError = worker.Run(context.Background()) }()
	var previous []switchyard.TaskRef
	for {
		began := process.Now()
		task := p.drawTask(previous)
		previous = []switchyard.TaskRef{{Queue: p.queue, ID: task.ID}}
		p.task = task.ID
		p.wait("waits for an add")
		for ; ; time.Sleep(tick) {
			if _, p.lastError = client.Add(context.Background(), p.queue, task); p.lastError == nil {
				break
			}
		}
		p.wait("waits for the delivery of task " + p.task)
		<-handled
		p.delivered = began
		p.wait("")
		select {
		case <-time.After(between(500*time.Millisecond, 1500*time.Millisecond)):
		case <-p.hurry:
		}
	}
}

// drawTask returns a task that can run as soon as the previous one has been completed.
func (p *probe) drawTask(previous []switchyard.TaskRef) switchyard.Task {
	sometimes := func(used bool) bool { return used && rand.IntN(3) == 0 }
	task := switchyard.Task{ID: switchyard.NewID(), Kind: "probe"}
	if sometimes(p.features.Keys) {
		task.Key = someKey()
	}
	if sometimes(p.features.Unique) {
		task.Unique = switchyard.KeepFirst(task.ID)
	}
	if sometimes(p.features.Dependencies) {
		task.After = previous
	}
	if sometimes(p.features.Steps) {
		task.Kind = withSteps
	}
	return task
}

func (p *probe) wait(what string) {
	p.waitsFor = what
	p.since = process.Now()
}

// lookUp adds to the timeline what each node says of its log, and of the probe's task.
func (w *world) lookUp(p *probe) {
	for _, n := range w.nodes {
		if n.server != nil {
			s := n.server.status
			w.say("%s is %s in term %d: %d logged, %d committed, %d applied, %d in flight; %s", n.name, s.State, s.Term, s.Logged, s.Committed, s.Applied, s.InFlight, s.Warning)
		}
	}
	request := &v1.GetTaskRequest{Queue: p.queue, Id: p.task}
	for i, conn := range w.operator.conns {
		ctx, cancel := context.WithTimeout(context.Background(), tick)
		found, err := v1.NewTaskServiceClient(conn).GetTask(ctx, request)
		cancel()
		w.say("%s says of task %s: %v, error %v", w.nodes[i].name, request.Id, found.GetTask(), err)
	}
}
