//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/history"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

const (
	// mainQueue is what producers and workers use.
	mainQueue = "main"
	// leaseTime is short, so that leases run out during a run.
	leaseTime = 2 * time.Second
	// callTime is how long a client waits for an answer before it asks another node.
	callTime = 3 * time.Second
	// tries is how often a client repeats what it does not know the outcome of.
	tries = 10
)

// client is a producer or a worker. It asks one node, and another when that one fails.
type client struct {
	rnd   *rand.Rand
	nodes []*recorded.Client
	at    int

	overHTTP bool
}

func newClient(rnd *rand.Rand, recorder *history.Recorder, nodes []*node, queue, name string, limit time.Duration) *client {
	c := &client{rnd: rnd, at: rnd.IntN(len(nodes))}
	for _, n := range nodes {
		r := recorded.New(n.conn, recorder, queue, name+" at "+n.name)
		r.Limit = limit
		c.nodes = append(c.nodes, r)
	}
	return c
}

func (c *client) node() *recorded.Client { return c.nodes[c.at] }
func (c *client) next()                  { c.at = (c.at + 1) % len(c.nodes) }

func (c *client) sendResults(on bool) {
	for _, n := range c.nodes {
		n.Results = on
	}
}

// insist repeats, through other nodes, what some tasks' outcome is unknown after. It returns those for
// which it stays so.
func insist[T any](ctx context.Context, c *client, tasks []T, do func(*recorded.Client, []T) ([]T, error)) []T {
	for range tries {
		if tasks, _ = do(c.node(), tasks); len(tasks) == 0 { // errors are in the history
			return nil
		}
		c.next()
		if !recorded.Pause(ctx, time.Duration(10+c.rnd.IntN(150))*time.Millisecond) {
			break
		}
	}
	return tasks
}

func (c *client) add(ctx context.Context, tasks ...*v1.TaskSpec) (unknown []*v1.TaskSpec) {
	return insist(ctx, c, tasks, func(r *recorded.Client, t []*v1.TaskSpec) ([]*v1.TaskSpec, error) { return r.Add(ctx, t) })
}

func (c *client) complete(ctx context.Context, tasks ...*v1.LeasedTask) {
	insist(ctx, c, tasks, func(r *recorded.Client, t []*v1.LeasedTask) ([]*v1.LeasedTask, error) { return r.Complete(ctx, t) })
}

func (c *client) fail(ctx context.Context, tasks []*v1.LeasedTask, forGood bool) {
	retry := time.Duration(c.rnd.IntN(500)) * time.Millisecond
	insist(ctx, c, tasks, func(r *recorded.Client, t []*v1.LeasedTask) ([]*v1.LeasedTask, error) {
		return r.Fail(ctx, t, retry, forGood)
	})
}

// poll takes tasks. After an error it goes to the next node and waits for a moment.
func (c *client) poll(ctx context.Context, most int, wait time.Duration) []*v1.LeasedTask {
	tasks, err := c.node().Poll(ctx, most, wait, leaseTime)
	if err != nil {
		c.next()
		recorded.Pause(ctx, time.Duration(10+c.rnd.IntN(100))*time.Millisecond)
	}
	return tasks
}

// load is producers and workers on one queue.
type load struct {
	recorder *history.Recorder
	nodes    []*node
	rate     int // tasks a second that are added
	seed     uint64
	mortal   bool // some tasks have a time to live
	noJSON   bool // see scenario
	// transport has the connections of the clients that use HTTP.
	transport *http.Transport

	// results: see scenario. It may be set while the load runs.
	results atomic.Bool
	// callers limits those who wait for results. Otherwise a backlog brings more of them, which on a busy machine adds to the backlog.
	callers *semaphore.Weighted
	// hurried: workers complete all that they get, as fast as they can.
	hurried atomic.Bool
	// calls is held by who calls the cluster, so that rest can wait for the answers.
	calls sync.RWMutex
	// unanswered counts adds that were given up.
	unanswered atomic.Int64

	adding, working         context.Context
	stopAdding, stopWorking context.CancelFunc
	stopCalls               context.CancelFunc
	producers, workers      sync.WaitGroup
}

const (
	producers = 6
	workers   = 6
	perAdd    = 5 // tasks at most
)

func startLoad(ctx context.Context, recorder *history.Recorder, nodes []*node, rate int, seed uint64, s scenario) *load {
	l := &load{recorder: recorder, nodes: nodes, rate: rate, seed: seed, mortal: s.mortal, noJSON: s.noJSON}
	l.transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	l.callers = semaphore.NewWeighted(int64(2 * rate))
	l.results.Store(s.results)
	ctx, l.stopCalls = context.WithCancel(ctx)
	l.adding, l.stopAdding = context.WithCancel(ctx)
	l.working, l.stopWorking = context.WithCancel(ctx)
	for i := range producers {
		c := l.client(fmt.Sprintf("producer %d", i), uint64(i), callTime)
		l.producers.Go(func() { l.produce(ctx, c) })
	}
	for i := range workers {
		c := l.client(fmt.Sprintf("worker %d", i), uint64(producers+i), callTime)
		l.workers.Go(func() { l.work(ctx, c) })
	}
	return l
}

// client makes a client with its own stream of random numbers. Every second one uses HTTP.
func (l *load) client(name string, stream uint64, limit time.Duration) *client {
	c := newClient(rand.New(rand.NewPCG(l.seed, stream)), l.recorder, l.nodes, mainQueue, name, limit)
	c.sendResults(l.results.Load())
	if stream%2 == 1 {
		l.useHTTP(c)
	}
	return c
}

// newTask makes a task, of which one in twenty is for later.
func (l *load) newTask(rnd *rand.Rand) *v1.TaskSpec {
	task := recorded.NewTask(100 + rnd.IntN(1000))
	if rnd.IntN(20) == 0 {
		task.RunAt = timestamppb.New(time.Now().Add(time.Duration(200+rnd.IntN(3000)) * time.Millisecond))
	}
	if l.results.Load() && rnd.IntN(2) == 0 {
		task.KeepCompleted = durationpb.New(time.Duration(1+rnd.IntN(5000)) * time.Millisecond)
	}
	if l.mortal {
		switch rnd.IntN(10) {
		case 0: // expires if it has to wait for long
			life := time.Duration(100+rnd.IntN(3000)) * time.Millisecond
			if task.RunAt != nil {
				life += time.Until(task.RunAt.AsTime())
			}
			task.TimeToLive = durationpb.New(life)
		case 1: // must not expire
			task.TimeToLive = durationpb.New(time.Hour)
		}
	}
	return task
}

// produce adds tasks. What was sent is followed to its end, also when no more are to be added.
func (l *load) produce(ctx context.Context, c *client) {
	for l.adding.Err() == nil {
		tasks := make([]*v1.TaskSpec, 1+c.rnd.IntN(perAdd))
		for i := range tasks {
			tasks[i] = l.newTask(c.rnd)
			if c.overHTTP && !l.noJSON {
				recorded.MakeJSON(tasks[i])
			}
		}
		l.calls.RLock()
		l.unanswered.Add(int64(len(c.add(ctx, tasks...))))
		l.calls.RUnlock()
		if l.results.Load() && l.callers.TryAcquire(1) {
			caller := l.client("caller", c.rnd.Uint64(), callTime)
			l.workers.Go(func() {
				defer l.callers.Release(1)
				l.await(caller, tasks)
			})
		}
		share := float64(len(tasks)*producers) / float64(l.rate) * (0.5 + c.rnd.Float64())
		recorded.Pause(l.adding, time.Duration(share*float64(time.Second)))
	}
}

// await waits for tasks until they are done, and a little later asks another node for them again.
func (l *load) await(c *client, tasks []*v1.TaskSpec) {
	for _, wait := range []time.Duration{time.Second, 0} {
		var open []string
		for _, t := range tasks {
			open = append(open, t.Id)
		}
		for err := error(nil); len(open) > 0 && l.working.Err() == nil; {
			if open, err = c.node().Await(l.working, open, wait); err != nil {
				c.next()
				recorded.Pause(l.working, 100*time.Millisecond)
			}
		}
		c.next()
		recorded.Pause(l.working, wait*time.Duration(c.rnd.IntN(5)))
	}
}

// impatient adds tasks one by one until the context ends, and repeats each as soon as it is not
// answered at once: with the same id, through another node.
func (l *load) impatient(ctx context.Context, name string, stream uint64) {
	c := l.client(name, stream, 250*time.Millisecond)
	for ctx.Err() == nil {
		tasks := []*v1.TaskSpec{recorded.NewTask(200)}
		for range 6 { // 60 tries: longer than any failover should take
			if tasks = c.add(l.working, tasks...); len(tasks) == 0 {
				break
			}
		}
		l.unanswered.Add(int64(len(tasks)))
		recorded.Pause(ctx, 80*time.Millisecond)
	}
}

// work takes tasks and does with them what workers do.
func (l *load) work(ctx context.Context, c *client) {
	var busy sync.WaitGroup
	defer busy.Wait()
	for l.working.Err() == nil {
		c.sendResults(l.results.Load())
		if l.hurried.Load() {
			c.complete(ctx, c.poll(ctx, 50, 300*time.Millisecond)...)
			continue
		}
		l.calls.RLock()
		tasks := c.poll(ctx, 6, time.Second)
		if l.results.Load() {
			_, _ = c.node().Checkpoint(ctx, tasks[:len(tasks)/2]) // errors are in the history
		}
		work := recorded.Plan(c.rnd, tasks)
		for _, task := range work.Extend {
			k := l.client("keeper", c.rnd.Uint64(), callTime)
			busy.Go(func() { l.keep(ctx, k, task) })
		}
		c.complete(ctx, work.Complete...)
		c.fail(ctx, work.Fail, false)
		c.fail(ctx, work.Dead, true)
		_, _ = c.node().Release(ctx, work.Release) // errors are in the history
		l.calls.RUnlock()
		// A little slower than the producers, so that there is a backlog.
		recorded.Pause(l.working, time.Duration(float64(len(tasks)*workers)/float64(l.rate)*1.1*float64(time.Second)))
	}
}

// keep works on a task for longer than a lease lasts.
func (l *load) keep(ctx context.Context, c *client, task *v1.LeasedTask) {
	for range 2 {
		recorded.Pause(l.working, leaseTime*6/10)
		l.calls.RLock()
		if _, err := c.node().Extend(ctx, []*v1.LeasedTask{task}, leaseTime); err != nil {
			c.next()
		}
		l.calls.RUnlock()
	}
	l.calls.RLock()
	defer l.calls.RUnlock()
	c.complete(ctx, task)
}

// rest waits until all calls are answered, and lets nobody call before goOn.
func (l *load) rest() (goOn func()) {
	l.calls.Lock()
	return l.calls.Unlock
}

// endProducers stops the producers and waits until their last tasks are answered.
func (l *load) endProducers() {
	l.stopAdding()
	l.producers.Wait()
}

func (l *load) end() {
	l.endProducers()
	l.stopWorking()
	l.workers.Wait()
	l.transport.CloseIdleConnections()
}

// abort is end without waiting for answers.
func (l *load) abort() {
	l.stopCalls()
	l.end()
}
