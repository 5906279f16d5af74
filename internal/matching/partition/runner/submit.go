package runner

import (
	"context"
	"math"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
)

// mailbox has the events that wait for the next turn.
type mailbox struct {
	mu       sync.Mutex
	calls    []partition.Event // from callers
	results  []partition.Event // of work that the goroutine has started
	stopped  bool              // calls are refused
	lastUsed int64             // the last call that counts as use, on the monotonic clock
	rung     bool              // the timer has fired
	resting  bool              // no goroutine takes turns, and the next event has to find one
}

// rouse reports whether its caller, who holds the lock, must see to the next turn.
func (m *mailbox) rouse() bool {
	was := m.resting
	m.resting = false
	return was
}

// Submit hands over an event of a caller. Unless use is set, it does not keep the partition from becoming idle. If the
// runner is resting, the caller takes the turn.
func (r *Runner) Submit(ev partition.Event, use bool) error {
	limit := r.env.Limits.PendingCalls
	switch ev.(type) {
	case partition.CancelPoll, partition.CancelAwait, partition.WithdrawOffer: // They make room.
		limit = math.MaxInt
	}
	woken, err := r.submit(ev, use, limit)
	if woken {
		r.takeOneTurn()
	}
	return err
}

// submit queues an event. If woken is set, its caller must see to the next turn.
func (r *Runner) submit(ev partition.Event, use bool, limit int) (woken bool, err error) {
	expect(ev)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return false, background.ErrUnloaded
	}
	if len(r.calls) >= limit {
		return false, reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": r.id.Queue},
			"queue %q has %d calls waiting, which is its limit; retry later with fewer concurrent calls", r.id.Queue, limit)
	}
	if use {
		r.lastUsed = r.env.Monotonic()
	}
	r.calls = append(r.calls, ev)
	return r.rouse(), nil
}

// Post never takes a turn itself, so it may be called under any lock, and on the store's goroutines.
func (r *Runner) Post(ev partition.Event) {
	r.mu.Lock()
	r.results = append(r.results, ev)
	woken := r.rouse()
	r.mu.Unlock()
	if woken {
		go r.takeTurns()
	}
}

func (r *Runner) Do(ctx context.Context, req partition.AnyRequest) error {
	return r.Call(ctx, req, true)
}

// Call is Submit followed by Wait.
func (r *Runner) Call(ctx context.Context, req partition.AnyRequest, use bool) error {
	if err := r.Submit(req, use); err != nil {
		return err
	}
	return Wait(ctx, req)
}

func (r *Runner) Request(req partition.AnyRequest) error {
	woken, err := r.submit(req, false, math.MaxInt)
	if err != nil {
		return err
	}
	if woken {
		r.takeOneTurn()
	}
	<-Answered(req) // bounded by the timeout of a write
	return req.Base().Err
}

// Withdraw submits an event that ends a waiting request, and waits for the answer. That comes at once, or when the
// leases that the request was given are durable, or when it is back from another partition.
func (r *Runner) Withdraw(req partition.AnyRequest, ev partition.Event) {
	_ = r.Submit(ev, false) // A partition that is stopping answers all requests.
	<-Answered(req)
}

// LastUsed returns when a client last called the partition, on the monotonic clock.
func (r *Runner) LastUsed() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lastUsed
}

// Pending returns how many calls wait for a turn.
func (r *Runner) Pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.calls)
}

// Touch counts as use.
func (r *Runner) Touch() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastUsed = r.env.Monotonic()
}

// Signal wakes the caller of a request, once for each answer. It is the request's Caller, or embedded in it.
type Signal chan struct{}

func (s Signal) signal() Signal { return s }

var signals = sync.Pool{New: func() any { return make(Signal, 1) }}

// NewSignal is for a request that has a Caller of its own. The others get one when they are submitted.
func NewSignal() Signal { return signals.Get().(Signal) }

func signalOf(req *partition.Request) Signal {
	return req.Caller.(interface{ signal() Signal }).signal()
}

func expect(ev partition.Event) {
	if req, ok := ev.(partition.AnyRequest); ok && req.Base().Caller == nil {
		req.Base().Caller = NewSignal()
	}
}

// answer never blocks, since a request is answered once.
func answer(req *partition.Request, err error) {
	req.Err = err
	signalOf(req) <- struct{}{}
}

// Answered receives once, when a request that was submitted has been answered.
func Answered(req partition.AnyRequest) <-chan struct{} { return signalOf(req.Base()) }

// Wait returns the error of a request that was submitted, or that of ctx.
func Wait(ctx context.Context, req partition.AnyRequest) error {
	select {
	case <-Answered(req):
		return req.Base().Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Recycle keeps the signal of a request for another one. Its answer must have been received.
func Recycle(req partition.AnyRequest) {
	b := req.Base()
	signals.Put(signalOf(b))
	b.Caller = nil
}
