package worker

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// The timeout of a job in a batch counts from the start of the call. From when the job joins a batch, each extension defers the
// server's timeout, so the job also keeps its lease while the call goes on for others.

// hasBatchHandlers spares other programs the cost of a pausableDeadline. A worker cannot tell in advance which jobs will reach a
// batch handler, because middleware hides it.
var hasBatchHandlers atomic.Bool

// ExpectBatches must be called before a job is passed to a BatchHandler.
func ExpectBatches() { hasBatchHandlers.Store(true) }

// batchTimeout is the part of a slot that belongs to this file.
type batchTimeout struct {
	deadline *pausableDeadline
	// deferred says that extensions defer the server's timeout.
	deferred bool
	paused   bool
	// callEnds is when the last job of the call times out.
	callEnds time.Time
}

// withTimeout returns the context of an attempt that has a timeout.
func (j *Job) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	at := j.received.Add(j.timeout)
	if !hasBatchHandlers.Load() {
		return context.WithDeadlineCause(ctx, at, taskerr.ErrAttemptTimedOut)
	}
	deadline := newPausableDeadline(ctx, at)
	j.slot.mu.Lock()
	defer j.slot.mu.Unlock()
	j.slot.batch.deadline = deadline
	return deadline, deadline.release
}

// pauseTimeout reports whether the timeout of the job stands still until restartTimeout.
func (j *Job) pauseTimeout(ctx context.Context) bool {
	if !j.source.worker.client.Facts(ctx).Has(rpc.FeatureDeferredTimeouts) {
		return false
	}
	s := j.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.job != j || s.batch.deadline == nil || !s.batch.deadline.pause() {
		return false
	}
	s.batch.deferred = true
	s.batch.paused = true
	// Extensions before this moment have left the timeout where it was.
	if due := j.received.Add(untilExtension(j.lease)); due.Before(s.extendAt) {
		s.extendAt = due
	}
	return true
}

// restartTimeout gives a job whose timeout is paused all of it, from now.
func (j *Job) restartTimeout(now, callEnds time.Time) {
	s := j.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.job == j && s.batch.paused {
		j.received = now
		s.batch.paused = false
		s.batch.callEnds = callEnds
		s.batch.deadline.resume(now.Add(j.timeout))
	}
}

// timeoutToDefer returns the defer_timeout of the slot's next extension, or 0. Called with mu held.
func (s *slot) timeoutToDefer() time.Duration {
	if !s.batch.deferred {
		return 0
	}
	return s.job.timeout
}

// pausableDeadline is like the context of context.WithDeadlineCause, but its deadline can move. That lets middleware keep its
// context while a batch fills.
type pausableDeadline struct {
	// Context ends first, and has the cause.
	context.Context
	cancel context.CancelCauseFunc
	// done differs from the channel of Context, or derived contexts would take their error from there.
	done      chan struct{}
	closeOnce sync.Once
	unwatch   func() bool
	timer     *time.Timer
	expired   atomic.Bool
	// at is nil during a pause.
	at atomic.Pointer[time.Time]
}

func newPausableDeadline(parent context.Context, at time.Time) *pausableDeadline {
	d := &pausableDeadline{done: make(chan struct{})}
	d.Context, d.cancel = context.WithCancelCause(parent)
	d.at.Store(&at)
	d.unwatch = context.AfterFunc(d.Context, d.closeDone)
	d.timer = time.AfterFunc(time.Until(at), d.expire)
	return d
}

func (d *pausableDeadline) Deadline() (time.Time, bool) {
	if at := d.at.Load(); at != nil {
		return *at, true
	}
	return d.Context.Deadline()
}

func (d *pausableDeadline) Done() <-chan struct{} { return d.done }

func (d *pausableDeadline) Err() error {
	err := d.Context.Err()
	if err == nil {
		return nil
	}
	d.closeDone()
	if d.expired.Load() {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc saves derived contexts a goroutine each.
func (d *pausableDeadline) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(d.Context, f)
}

func (d *pausableDeadline) closeDone() { d.closeOnce.Do(func() { close(d.done) }) }

func (d *pausableDeadline) expire() {
	if d.Context.Err() == nil {
		d.expired.Store(true)
		d.cancel(taskerr.ErrAttemptTimedOut)
	}
}

// pause reports false if the deadline has passed.
func (d *pausableDeadline) pause() bool {
	stopped := d.timer.Stop()
	if stopped {
		d.at.Store(nil)
	}
	return stopped
}

func (d *pausableDeadline) resume(at time.Time) {
	d.at.Store(&at)
	d.timer.Reset(time.Until(at))
}

func (d *pausableDeadline) release() {
	d.timer.Stop()
	d.unwatch()
	d.cancel(nil)
	d.closeDone()
}
