package runner

import (
	"math"
	"runtime"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
)

// turn holds one iteration's events and work.
type turn struct {
	results, calls []partition.Event // those that were taken are nil
	work           partition.Work    // of the last turn, without what has been started
}

// Run runs the partition until it has stopped or failed, and all its work has ended. It returns the failure.
func (r *Runner) Run(c *partition.Partition) error {
	defer r.Discard()
	t := &turn{}
	if p := r.turns(c, t); p != nil {
		r.abandon(c, t, p)
	}
	r.env.partitions.Dec()
	r.Metrics.Leave()
	return r.fault
}

func (r *Runner) turns(c *partition.Partition, t *turn) (panicked *queues.PanicError) {
	defer func() {
		if v := recover(); v != nil {
			panicked = queues.Caught(v)
		}
	}()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	wake := int64(math.MaxInt64) // when the timer fires
	for {
		// When several events came at once, more are about to, and a turn for all of them costs little more than a turn for one.
		if len(t.results)+len(t.calls) > 1 {
			runtime.Gosched()
		}
		r.mu.Lock()
		t.results, r.results = r.results, t.results[:0]
		// While too much is waiting to be written, calls wait too.
		if t.calls = t.calls[:0]; !t.work.Full {
			t.calls, r.calls = r.calls, t.calls
		}
		stopped := r.stopped
		r.mu.Unlock()

		r.turn(c, t)
		if (stopped || t.work.Failure != nil) && t.work.Idle && r.exit() {
			r.Host.Leave(c)
			return nil
		}
		// The timer is reset only if it would fire too late.
		if t.work.Wake < wake {
			wake = t.work.Wake
			timer.Reset(time.Duration(max(wake-r.env.Monotonic(), 0)))
		}
		r.mu.Lock()
		idle := len(r.results) == 0 && (len(r.calls) == 0 || t.work.Full)
		r.mu.Unlock()
		if !idle {
			continue
		}
		select {
		case <-r.signal: // Its event has often been taken already.
			continue
		default:
		}
		select {
		case <-r.signal:
		case <-timer.C:
			wake = math.MaxInt64
		}
	}
}

// turn passes the events in, starts the resulting work, and publishes the partition's status.
func (r *Runner) turn(c *partition.Partition, t *turn) {
	now := r.env.Monotonic()
	r.Host.BeginTurn(now, c.Leases())
	c.UseLevel(r.env.Level.Level())
	c.Advance(now, r.env.Now())
	for _, events := range [...][]partition.Event{t.results, t.calls} {
		for i, ev := range events {
			c.Step(ev)
			events[i] = nil
		}
	}
	c.Ready(&t.work)
	if t.work.Failure != nil && r.fault == nil {
		r.fail(t.work.Failure)
	}
	r.Status.DueAt.Store(c.DueAt())
	r.start(&t.work)

	seen := c.Observe()
	r.Metrics.Update(&seen)
	r.Status.Waiting.Store(int64(seen.Polls + seen.Away))
	r.Status.Working.Store(seen.Working)
	r.Status.Leased.Store(seen.Counts.Leased > 0)
	r.Status.Backlog.Store(seen.Counts.Ready)
	r.Status.Added.Store(seen.Events[partition.StatAdded])
}

// start begins the work that the partition wants, and hands out its answers.
func (r *Runner) start(w *partition.Work) {
	for _, b := range w.Batches {
		r.write(b)
	}
	for _, read := range w.Reads {
		r.startRead(read)
	}
	for _, f := range w.Forwards {
		f.Start(r.Host)
	}
	for _, j := range w.Jobs {
		r.startJob(j)
	}
	for _, req := range w.Answers {
		answer(req, r.explain(req.Err))
	}
	w.Reset()
}

// explain turns a refusal of the partition into an error for its caller.
func (r *Runner) explain(err error) error {
	switch err {
	case partition.ErrDropped:
		return job.ErrUnloaded
	case partition.ErrTooManyPolls:
		return job.TooManyPolls(r.id, r.env.Limits.WaitingPolls)
	case partition.ErrTooManyKeys:
		return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": r.id.Queue},
			"a partition of queue %q has tasks of %d keys, which is its limit; let workers catch up, remove dead tasks, or raise matching.keys", r.id.Queue, r.env.Limits.Keys)
	}
	return err
}

// exit reports whether the goroutine may end, which it may not if an event has arrived meanwhile.
func (r *Runner) exit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.calls)+len(r.results) > 0 {
		return false
	}
	r.stopped = true
	return true
}

// fail refuses new calls, and breaks off those to other partitions, so that the goroutine ends soon and the partition
// can be loaded again.
func (r *Runner) fail(err error) {
	r.fault = err
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.endAlive()
}

func (r *Runner) Stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.stopped {
		r.stopped = true
		r.results = append(r.results, partition.Visit(func(*partition.Partition) { r.endServing() }), partition.Close{})
		r.ring()
	}
}
