package worker

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A server whose disks are full refuses large results, steps and checkpoints, and keeps their leases. The worker sends them again
// until there is space.

// fullDiskPause is the pause between two such tries.
const fullDiskPause = time.Second

func (w *Worker) warnOfFullDisk(err error) {
	w.log.Write(slog.LevelWarn, "disk full", "a task waits for space on the server's disks", "err", err)
}

// postpone takes the acks that wait for space, so that they hold up no others, and submits them again later. It returns the rest.
func (r *results) postpone(q *resultQueue, acks []ack) (rest []ack) {
	var later []ack
	for _, a := range acks {
		if a.waited && !a.ordered {
			a.tried = true
			later = append(later, a)
		} else {
			rest = append(rest, a)
		}
	}
	if later == nil {
		return rest
	}
	r.running.Add(1)
	go func() {
		defer r.running.Done()
		pace.Sleep(r.ctx, fullDiskPause) // If the worker stops, sending fails and reports them as lost.
		for _, a := range later {
			q.share.Submit(a, 1, a.size(), false)
		}
	}()
	return rest
}

// diskWait has the waits of an attempt for space.
type diskWait struct {
	open    atomic.Int32
	endedAt atomic.Pointer[time.Time]
}

func (d *diskWait) happened() bool { return d.open.Load() > 0 || d.endedAt.Load() != nil }

// excuses reports whether an attempt is within its timeout, if that starts anew after each wait.
func (d *diskWait) excuses(timeout time.Duration, now time.Time) bool {
	if d.open.Load() > 0 {
		return true
	}
	at := d.endedAt.Load()
	return at != nil && now.Sub(*at) < timeout
}

// awaitSpace repeats a write that a full disk has refused with err. It outlasts the timeout of the attempt, but no other end of ctx.
func (r *recorder) awaitSpace(ctx context.Context, err error, send func(context.Context) error) error {
	r.disk.open.Add(1)
	defer func() {
		r.disk.endedAt.Store(new(time.Now()))
		r.disk.open.Add(-1)
	}()
	for r.worker.results.again(err) {
		if errclass.FullDisk(err) {
			r.worker.warnOfFullDisk(err)
		}
		if !pace.Sleep(r.ctx, fullDiskPause) {
			return context.Cause(r.ctx)
		}
		if cause := context.Cause(ctx); cause != nil && cause != taskerr.ErrAttemptTimedOut {
			return cause
		}
		err = r.sendOnce(send)
	}
	return err
}

// sendOnce gives send the time of one call. If that passes, the error is one that is worth another try.
func (r *recorder) sendOnce(send func(context.Context) error) error {
	ctx, cancel := context.WithTimeoutCause(r.ctx, r.worker.client.Timeout, errTryTimedOut)
	defer cancel()
	return send(ctx)
}

var errTryTimedOut = status.Error(codes.DeadlineExceeded, "the server has not answered in time")

// releaseIfInterrupted returns the outcome of a handler whose context has ended only because it had to wait for space. The deadline of
// a context cannot be moved, so the task goes on from its step or checkpoint under a new lease.
func releaseIfInterrupted(err error) error {
	_, decided := errors.AsType[*taskerr.Marked](err)
	if err == nil || decided || errors.Is(err, taskerr.ErrRelease) {
		return err
	}
	return taskerr.ErrRelease
}
