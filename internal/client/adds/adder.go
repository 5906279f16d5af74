package adds

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// ErrAbandoned says that the caller's context ended while its call was on its
// way: the call still belongs to the request.
var ErrAbandoned = errors.New("switchyard: the caller is no longer waiting")

// Adder adds the tasks of one queue in shared requests.
type Adder struct {
	client *rpc.Client
	calls  *sync.Pool
	// prefix is the encoded start of each request.
	prefix []byte
	route  *transport.Route
	share  coalesce.Batcher[*Call]
	warned logged
	// apartBytes is the weight of the calls in progress outside of share.
	apartBytes atomic.Int64
}

// maxIdleAdders is the number of adders beyond which those without work are dropped.
const maxIdleAdders = 1024

// Adders has those of a client.
type Adders struct {
	client *rpc.Client
	limits coalesce.Limits
	// calls is not shared between clients. That would carry channels into and out of the bubbles of package testing/synctest,
	// which is fatal.
	calls sync.Pool

	mu      sync.RWMutex
	closed  bool
	byQueue map[string]*Adder
}

// Init must be called first. The limits are those of the requests for one queue.
func (all *Adders) Init(client *rpc.Client, limits coalesce.Limits) {
	all.client = client
	all.limits = limits
	all.byQueue = map[string]*Adder{}
}

// Close refuses further adds. It reports whether it is the first call.
func (all *Adders) Close() bool {
	all.mu.Lock()
	defer all.mu.Unlock()
	first := !all.closed
	all.closed = true
	return first
}

// For returns the adder of a queue.
func (all *Adders) For(queue string) (*Adder, error) {
	all.mu.RLock()
	a, closed := all.byQueue[queue], all.closed
	all.mu.RUnlock()
	switch {
	case closed:
		return nil, rpc.ErrClosed
	case a != nil:
		return a, nil
	case queue == "":
		return nil, rpc.ErrNoQueue
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	if a := all.byQueue[queue]; a != nil {
		return a, nil
	}
	if len(all.byQueue) >= maxIdleAdders {
		// One that is picked up at this moment by a caller works on; it just shares nothing with its successor.
		maps.DeleteFunc(all.byQueue, func(_ string, other *Adder) bool { return other.share.Idle() })
	}
	c := all.client
	a = &Adder{client: c, calls: &all.calls, route: c.NewRoute(), prefix: wire.AppendQueuePrefix(nil, c.Namespace, queue)}
	a.share = coalesce.Batcher[*Call]{Limits: all.limits, Send: a.send, Running: &c.Flights}
	all.byQueue[queue] = a
	return a, nil
}

// Limits returns those of its requests.
func (a *Adder) Limits() coalesce.Limits { return a.share.Limits }

// Tasks returns how many tasks wait for a request, or are in one.
func (a *Adder) Tasks() int { return a.share.Tasks() }

// Warn logs each warning about the adds to a queue once. A producer is likely to get the same one again and again.
func (a *Adder) Warn(queue, id, warning string) {
	if warning != "" && a.warned.isNew(warning) {
		a.client.Logger.Warn("an add may not do what is intended", "queue", queue, "id", id, "warning", warning)
	}
}

// Add makes one try of a call. The error is of the whole request; the outcomes
// have those of the tasks. The caller goes on with the returned call, which is a
// copy if a request still has the original.
func (a *Adder) Add(ctx context.Context, call *Call) (*Call, error) {
	if err := ctx.Err(); err != nil {
		return call, err
	}
	if call.deadline.IsZero() {
		deadline, ok := ctx.Deadline()
		if !ok {
			deadline = time.Now().Add(a.client.Timeout)
		}
		call.deadline = deadline
	}
	if call.apart {
		if release, ok := a.reserveApart(call); ok {
			defer release()
			return call, a.sendOwn(ctx, call)
		}
	}
	call.shared.Store(false)
	tasks := len(call.Outcomes)
	if a.share.Submit(call, tasks, a.weight(call), true) {
		defer a.share.Landed(tasks)
		return call, a.sendOwn(ctx, call)
	}
	return a.awaitShared(ctx, call)
}

// weight returns how many bytes of a shared request a call takes up. Dependencies weigh
// so much that a request is full before it has more of them than the server allows.
func (a *Adder) weight(call *Call) int {
	return max(len(call.Encoded), call.Dependencies*(a.share.Limits.Bytes/api.MaxRequestDependencies+1))
}

// sendOwn sends a call alone, under its caller's context.
func (a *Adder) sendOwn(ctx context.Context, call *Call) error {
	if _, ok := ctx.Deadline(); !ok {
		timed := link.WithDeadline(ctx, call.deadline)
		defer timed.Release()
		ctx = timed
	}
	return a.invoke(ctx, []*Call{call})
}

// send sends the calls of several callers, and lets them go when the answer is
// there. The request goes on until the last of them stops waiting.
func (a *Adder) send(calls []*Call) {
	latest := calls[0].deadline
	for _, call := range calls {
		call.shared.Store(len(calls) > 1)
		if call.deadline.After(latest) {
			latest = call.deadline
		}
	}
	ctx, cancel := context.WithDeadline(a.client.Ctx, latest)
	err := a.invoke(ctx, calls)
	cancel()
	for _, call := range calls {
		call.err = err
		call.done <- struct{}{}
	}
}

func (a *Adder) invoke(ctx context.Context, calls []*Call) error {
	err := a.client.Invoke(ctx, a.route, v1.TaskService_AddTasks_FullMethodName,
		&request{a.prefix, calls}, &response{calls, a.route})
	if err != nil && a.client.Ctx.Err() != nil {
		return rpc.ErrClosed
	}
	return err
}
