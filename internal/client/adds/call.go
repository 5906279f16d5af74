package adds

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// Call is what one caller adds with one request: one task or several.
type Call struct {
	// Encoded holds the tasks as fields of an AddTasksRequest.
	Encoded []byte
	// Dependencies counts the entries of their After.
	Dependencies int
	// deadline is when the caller stops waiting.
	deadline time.Time
	// Outcomes has one place per task.
	Outcomes []Outcome
	// err is why the request failed, when done says that it is over.
	err  error
	done chan struct{}
	pool *sync.Pool
	// timer runs while it waits for others.
	timer *time.Timer
	// shared means that its request has other calls too.
	shared atomic.Bool
	// Repeated means that it was sent twice in one try, and apart that its next try should share no request.
	Repeated, apart bool
}

// NewCall returns a call for so many tasks.
func (a *Adder) NewCall(tasks int) *Call {
	call, ok := a.calls.Get().(*Call)
	if !ok {
		call = &Call{done: make(chan struct{}, 1), pool: a.calls}
	}
	call.Reset(tasks)
	return call
}

// Reset empties the call, and makes room for the outcomes of so many tasks.
func (call *Call) Reset(tasks int) {
	call.Encoded, call.Dependencies = call.Encoded[:0], 0
	call.Outcomes = slices.Grow(call.Outcomes[:0], tasks)[:tasks]
	clear(call.Outcomes)
	call.err = nil
	call.deadline = time.Time{}
	call.Repeated = false
	call.apart = false
}

// Recycle keeps the call for reuse. No request may still have it.
func (call *Call) Recycle() {
	const keep = 1 << 20
	if cap(call.Encoded) > keep {
		return
	}
	clear(call.Outcomes)
	call.pool.Put(call)
}

// Again waits before the next try of a call, and readies it.
func (call *Call) Again(ctx context.Context, tries *rpc.Attempts, err error) bool {
	if !tries.AgainBefore(ctx, call.deadline, err) {
		return false
	}
	clear(call.Outcomes)
	call.err = nil
	call.apart = !errclass.RefusedForNow(err)
	return true
}
