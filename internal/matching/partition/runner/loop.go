package runner

import (
	"math"
	"runtime"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/base/stack"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
)

// loop is what turns are taken with. Only the goroutine that takes a turn uses it.
type loop struct {
	partition *partition.Partition
	turn      turn
	abandoned bool        // the partition has panicked
	timer     *time.Timer // nil until the partition has something to wait for
	wake      int64       // when the timer fires
	ended     func(fault error)
}

// turn holds one iteration's events and work.
type turn struct {
	results, calls []partition.Event // those that were taken are nil
	work           partition.Work    // of the last turn, without what has been started
}

// Start takes the first turn of a partition. When the partition has stopped or failed, and all its work has ended, ended gets the failure.
func (r *Runner) Start(c *partition.Partition, ended func(fault error)) {
	r.loop = loop{partition: c, wake: math.MaxInt64, ended: ended}
	r.takeOneTurn()
}

// takeOneTurn is for a caller who would otherwise only wait. It saves the way to another goroutine, but leaves further turns to one.
func (r *Runner) takeOneTurn() {
	if r.takeTurn() {
		go r.takeTurns()
	}
}

// takeTurns is the partition's goroutine, which exists only while there are events.
func (r *Runner) takeTurns() {
	stack.Grow()
	for t := &r.loop.turn; ; {
		// When several events came at once, more are about to, and a turn for all of them costs little more than a turn for one.
		if len(t.results)+len(t.calls) > 1 {
			runtime.Gosched()
		}
		if !r.takeTurn() {
			return
		}
	}
}

// takeTurn takes a turn with the events that wait, and reports whether another one must follow. If not, the next event finds the
// runner resting.
func (r *Runner) takeTurn() (more bool) {
	l, t := &r.loop, &r.loop.turn
	r.mu.Lock()
	t.results, r.results = r.results, t.results[:0]
	// While too much is waiting to be written, calls wait too.
	if t.calls = t.calls[:0]; !t.work.Full || l.abandoned {
		t.calls, r.calls = r.calls, t.calls
	}
	if r.rung {
		r.rung, l.wake = false, math.MaxInt64
	}
	stopped := r.stopped
	r.mu.Unlock()

	if r.guardedTurn(stopped) {
		go r.end()
		return false
	}
	// The timer is reset only if it would fire too late.
	if t.work.Wake < l.wake && !l.abandoned {
		l.wake = t.work.Wake
		if d := time.Duration(max(l.wake-r.env.Monotonic(), 0)); l.timer == nil {
			l.timer = time.AfterFunc(d, r.ring)
		} else {
			l.timer.Reset(d)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.resting = len(r.results) == 0 && (len(r.calls) == 0 || t.work.Full && !l.abandoned) && !r.rung
	return !r.resting
}

// guardedTurn takes a turn and survives its panic. It reports whether it was the last one.
func (r *Runner) guardedTurn(stopped bool) (last bool) {
	c, t := r.loop.partition, &r.loop.turn
	if r.loop.abandoned {
		return r.windDown(c, t)
	}
	defer func() {
		if v := recover(); v != nil {
			last = r.abandon(c, t, apierr.Caught(v))
		}
	}()
	r.turn(c, t)
	if last = (stopped || t.work.Failure != nil) && t.work.Idle && r.exit(); last {
		r.Host.Leave(c)
	}
	return last
}

// ring is called by the timer.
func (r *Runner) ring() {
	r.mu.Lock()
	r.rung = true
	woken := r.rouse()
	r.mu.Unlock()
	if woken {
		r.takeTurns()
	}
}

// end follows the last turn.
func (r *Runner) end() {
	ended := r.loop.ended
	if r.loop.timer != nil {
		r.loop.timer.Stop()
	}
	r.loop = loop{} // Whoever still refers to the runner must not keep the partition in memory.
	r.env.partitions.Dec()
	r.Metrics.Leave()
	r.Discard()
	ended(r.fault)
}

// turn passes the events in, starts the resulting work, and publishes the partition's status.
func (r *Runner) turn(c *partition.Partition, t *turn) {
	now := r.env.Monotonic()
	r.Host.BeginTurn(now, c.Leases())
	c.UseLevel(r.env.Level.Level())
	c.Advance(now, r.env.Now())
	c.SetDiskFull(r.env.Router.NoRoom(r.bucket))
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
	r.Status.Traffic.Store(seen.Events[partition.StatAdded] + seen.Events[partition.StatDispatched])
}

// start begins the work that the partition wants, and hands out its answers.
func (r *Runner) start(w *partition.Work) {
	for _, b := range w.Batches {
		if !r.env.cork.intercept(r, b) {
			r.write(b)
		}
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
		return background.ErrUnloaded
	case partition.ErrTooManyPolls:
		return background.TooManyPolls(r.id, r.env.Limits.WaitingPolls)
	case partition.ErrPollAbandoned:
		return background.ErrPollAbandoned
	case partition.ErrTooManyKeys:
		return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": r.id.Queue},
			"a partition of queue %q has tasks of %d keys, which is its limit; let workers catch up, remove dead tasks, or raise matching.keys", r.id.Queue, r.env.Limits.Keys)
	}
	return err
}

// exit reports whether the runner may end, which it may not if an event has arrived meanwhile.
func (r *Runner) exit() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.calls)+len(r.results) > 0 {
		return false
	}
	r.stopped = true
	return true
}

// fail refuses new calls, and breaks off those to other partitions, so that the runner ends soon and the partition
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
		if r.rouse() {
			go r.takeTurns()
		}
	}
}
