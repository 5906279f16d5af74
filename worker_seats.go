package switchyard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// seat is the place of one handler: what runs there, for the lease renewer.
type seat struct {
	mu     sync.Mutex
	job    *Job // nil between two jobs
	cancel context.CancelCauseFunc
	// extendAt is when the lease is to be extended; extending: that is on its
	// way.
	extendAt  time.Time
	extending bool
	// lost is what the server said when the lease was gone.
	lost     error
	progress seatProgress
	// group is set instead of job while the seat runs a group.
	group atomic.Pointer[[]*groupSeat]
	// inGroup marks the seat of a group's member.
	inGroup bool
	// parked says that its job waits in a batch, and that another seat has taken its place.
	parked atomic.Bool
}

// cancelled reports whether a lease was lost because its task was removed. The server then keeps the task's slot for as
// long as the worker extends the lease, or until it releases it.
func cancelled(lost error) bool {
	return errors.Is(lost, ErrTaskCancelled) || errors.Is(lost, ErrTaskNotFound)
}

// vacate takes the job off the seat, and returns why its lease is lost, if it is.
func (s *seat) vacate() (lost error) {
	s.mu.Lock()
	cancel, lost := s.cancel, s.lost
	s.job, s.cancel, s.progress = nil, nil, seatProgress{}
	s.mu.Unlock()
	cancel(context.Canceled)
	return lost
}

// lose cancels the job because of what the server said, and reports whether that is news. Called with mu held.
func (s *seat) lose(err error) bool {
	if s.lost != nil {
		return false
	}
	s.lost = err
	switch {
	case errors.Is(err, ErrTaskCancelled):
		err = cancellation{err}
	case leaseOver(err) && status.Code(err) == codes.DeadlineExceeded: // by a clock that is ahead, as in switchyardtest
		err = ErrAttemptTimedOut
	case !errors.Is(err, ErrLeaseLost):
		err = fmt.Errorf("%w: %w", ErrLeaseLost, err)
	}
	s.cancel(err)
	return true
}

// cancellation is the cause for a cancelled task. It also matches ErrLeaseLost, which is all that older handlers ask for.
type cancellation struct{ error }

func (c cancellation) Unwrap() []error { return []error{c.error, ErrLeaseLost} }

// seats are those of a worker.
type seats struct {
	mu  sync.Mutex
	all map[*seat]struct{}
}

func (ss *seats) add() *seat {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.all == nil {
		ss.all = map[*seat]struct{}{}
	}
	s := new(seat)
	ss.all[s] = struct{}{}
	return s
}

func (ss *seats) remove(s *seat) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.all, s)
}

// each calls f for each seat that has a job, with the seat's lock held.
func (ss *seats) each(f func(*seat)) {
	visit := func(s *seat) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.job != nil {
			f(s)
		}
	}
	ss.mu.Lock()
	defer ss.mu.Unlock()
	for s := range ss.all {
		visit(s)
		if group := s.group.Load(); group != nil {
			for _, g := range *group {
				visit(&g.seat)
			}
		}
	}
}
