package link

import (
	"context"
	"sync"
	"time"

	gstatus "google.golang.org/grpc/status"
)

// Deadline is a context with a deadline that costs no timer when it is passed to [Client.Invoke], because a connection has one timer for
// all its calls. For everybody else it is what context.WithDeadline returns.
type Deadline struct {
	parent context.Context
	at     time.Time

	once   sync.Once
	timed  context.Context
	cancel context.CancelFunc
}

// WithDeadline returns a context that ends with parent, or at a time before parent's deadline. Call Release when it is no longer needed.
func WithDeadline(parent context.Context, at time.Time) *Deadline {
	return &Deadline{parent: parent, at: at}
}

func (d *Deadline) real() context.Context {
	d.once.Do(func() { d.timed, d.cancel = context.WithDeadline(d.parent, d.at) })
	return d.timed
}

// Release frees the timer, if somebody has needed one.
func (d *Deadline) Release() {
	d.once.Do(func() { d.timed = d.parent })
	if d.cancel != nil {
		d.cancel()
	}
}

func (d *Deadline) Deadline() (time.Time, bool) { return d.at, true }
func (d *Deadline) Done() <-chan struct{}       { return d.real().Done() }
func (d *Deadline) Err() error                  { return d.real().Err() }
func (d *Deadline) Value(key any) any           { return d.real().Value(key) }

var errExpired = gstatus.FromContextError(context.DeadlineExceeded).Err()

// watchDeadline makes the timer fire no later than at. Its caller holds the lock.
func (x *clientConn) watchDeadline(at time.Time) {
	if !x.expiresAt.IsZero() && !at.Before(x.expiresAt) {
		return
	}
	if x.expiresAt = at; x.expiry == nil {
		x.expiry = time.AfterFunc(time.Until(at), x.expire)
	} else {
		x.expiry.Reset(time.Until(at))
	}
}

// expire ends the calls whose deadlines have passed.
func (x *clientConn) expire() {
	x.cmu.Lock()
	defer x.cmu.Unlock()
	x.expiresAt = time.Time{}
	now := time.Now()
	for id, p := range x.calls {
		switch {
		case p.deadline.IsZero():
		case p.deadline.After(now):
			x.watchDeadline(p.deadline)
		default:
			delete(x.calls, id)
			p.done <- errExpired
		}
	}
}
