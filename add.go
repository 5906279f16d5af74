package switchyard

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/coalesce"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/transport"
	"github.com/switchyard-dev/switchyard/internal/net/link"
)

// Add adds a task to a queue. When it returns without an error, the task is
// durable.
//
// After an error, the task may or may not have been added, unless the error has
// a reason that rules one of these out. It is safe to add the task again with
// the same ID within 10 minutes.
//
// Tasks of a key are in order if each Add starts after the one before has
// succeeded. Concurrent calls have no order.
//
// Add copies the task, so the caller can reuse its memory as soon as Add
// returns.
func (c *Client) Add(ctx context.Context, queue string, task Task) (AddResult, error) {
	if c.opts.addMiddleware != nil {
		return c.addWrapped(ctx, queue, task)
	}
	return c.add(ctx, queue, &task)
}

func (c *Client) add(ctx context.Context, queue string, task *Task) (AddResult, error) {
	id := task.ID
	if id == "" {
		id = NewID()
	}
	a, err := c.adder(queue)
	if err != nil {
		return AddResult{}, err
	}
	if err := c.requireForTask(ctx, task); err != nil {
		return AddResult{}, err
	}
	if c.opts.codecs != nil {
		encoded, err := c.encodeTask(ctx, *task, c.opts.codecs.Encode)
		if err != nil {
			return AddResult{}, err
		}
		task = &encoded
	}
	call := c.newAddCall(1)
	call.dependencies = len(task.After)
	if call.encoded, err = appendTask(call.encoded, task, id); err != nil {
		call.recycle()
		return AddResult{}, addError(ctx, queue, err)
	}
	tries := c.attempts(opAdd)
	defer func() { tries.end(err) }()
	var past errclass.PastTries
	for try := 1; ; try++ {
		call, err = a.add(ctx, call)
		past.Unsure = past.Unsure || call.repeated
		if errors.Is(err, errAbandoned) { // the call still belongs to its request
			err = ctx.Err()
			return AddResult{}, addError(ctx, queue, past.Explain(err))
		}
		if err == nil {
			err = call.outcomes[0].err
		}
		if err == nil {
			result := call.outcomes[0].result(queue, task, id, try > 1 || call.repeated)
			a.logWarning(&result)
			call.recycle()
			return result, nil
		}
		if !c.repeats(err, try) || !call.again(ctx, &tries, err) {
			call.recycle()
			return AddResult{}, addError(ctx, queue, past.Explain(err))
		}
		past.Note(err)
	}
}

// result returns what the outcome of a try means for a task that was sent with id.
func (o *addOutcome) result(queue string, task *Task, id string, repeated bool) AddResult {
	return AddResult{
		ID: cmp.Or(o.id, id),
		// Only an earlier try can have added an ID that the client generated.
		AlreadyAdded: o.alreadyAdded && (!repeated || task.ID != ""),
		Merged:       o.merged,
		Sequence:     o.sequence,
		Warning:      o.warning,
		Err:          o.err,
		queue:        queue,
		key:          task.Key,
	}
}

// logWarning logs the first warning about the adds to a queue. A producer is likely to get the same one again and again.
func (a *adder) logWarning(r *AddResult) {
	if r.Warning != "" && !a.warned.Swap(true) {
		a.client.opts.logger.Warn("an add may not do what is intended", "queue", r.queue, "id", r.ID, "warning", r.Warning)
	}
}

func addError(ctx context.Context, queue string, err error) error {
	return callError(ctx, opAdd, quote(queue), err)
}

// addCall is what one caller adds with one request: one task or several.
type addCall struct {
	// encoded holds the tasks as fields of an AddTasksRequest.
	encoded []byte
	// dependencies counts the entries of their After.
	dependencies int
	// deadline is when the caller stops waiting.
	deadline time.Time
	// outcomes has one place per task.
	outcomes []addOutcome
	// err is why the request failed, when done says that it is over.
	err  error
	done chan struct{}
	pool *sync.Pool
	// timer runs while it waits for others.
	timer *time.Timer
	// shared means that its request has other calls too.
	shared atomic.Bool
	// repeated means that it was sent twice in one try, and apart that its next try should share no request.
	repeated, apart bool
}

// newAddCall takes a call from the client's pool. A pool for all clients would carry channels into and out of the
// bubbles of package testing/synctest, which is fatal.
func (c *Client) newAddCall(tasks int) *addCall {
	call, ok := c.addCalls.Get().(*addCall)
	if !ok {
		call = &addCall{done: make(chan struct{}, 1), pool: &c.addCalls}
	}
	call.reset(tasks)
	return call
}

func (call *addCall) reset(tasks int) {
	call.encoded, call.dependencies = call.encoded[:0], 0
	call.outcomes = slices.Grow(call.outcomes[:0], tasks)[:tasks]
	clear(call.outcomes)
	call.err = nil
	call.deadline = time.Time{}
	call.repeated = false
	call.apart = false
}

// recycle must not be called for a call that a request still has.
func (call *addCall) recycle() {
	const keep = 1 << 20
	if cap(call.encoded) > keep {
		return
	}
	clear(call.outcomes)
	call.pool.Put(call)
}

// errAbandoned says that the caller's context ended while its call was on its
// way: the call still belongs to the request.
var errAbandoned = errors.New("switchyard: the caller is no longer waiting")

// adder adds the tasks of one queue in shared requests.
type adder struct {
	client *Client
	// prefix is the encoded start of each request.
	prefix []byte
	route  *transport.Route
	share  coalesce.Batcher[*addCall]
	warned atomic.Bool
	// apartBytes is the weight of the calls in progress outside of share.
	apartBytes atomic.Int64
}

// Adders without work are dropped when there are more than this.
const maxIdleAdders = 1024

func (c *Client) adder(queue string) (*adder, error) {
	c.mu.RLock()
	a, closed := c.adders[queue], c.closed
	c.mu.RUnlock()
	if closed {
		return nil, ErrClientClosed
	}
	if a != nil {
		return a, nil
	}
	if queue == "" {
		return nil, errNoQueue
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.adders[queue]; a != nil {
		return a, nil
	}
	if len(c.adders) >= maxIdleAdders {
		for name, other := range c.adders {
			// One that is picked up at this moment by a caller works on; it just
			// shares nothing with its successor.
			if other.share.Idle() {
				delete(c.adders, name)
			}
		}
	}
	a = &adder{client: c, route: c.newRoute(), prefix: appendQueuePrefix(nil, c.opts.namespace, queue)}
	a.share = coalesce.Batcher[*addCall]{
		Limits: coalesce.Limits{
			Tasks:    c.opts.sharing.MaxTasks,
			Bytes:    min(c.opts.sharing.MaxBytes, 1<<30), // so that weights cannot overflow
			Requests: c.opts.sharing.MaxRequests,
			Gather:   true,
		},
		Send:    a.send,
		Running: &c.flights,
	}
	c.adders[queue] = a
	return a, nil
}

// add makes one try of a call. The error is of the whole request; the outcomes
// have those of the tasks. The caller goes on with the returned call, which is a
// copy if a request still has the original.
func (a *adder) add(ctx context.Context, call *addCall) (*addCall, error) {
	if err := ctx.Err(); err != nil {
		return call, err
	}
	if call.deadline.IsZero() {
		deadline, ok := ctx.Deadline()
		if !ok {
			deadline = time.Now().Add(a.client.opts.timeout)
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
	tasks := len(call.outcomes)
	if a.share.Submit(call, tasks, a.weight(call), true) {
		defer a.share.Landed(tasks)
		return call, a.sendOwn(ctx, call)
	}
	return a.awaitShared(ctx, call)
}

// weight returns how many bytes of a shared request a call takes up. Dependencies weigh
// so much that a request is full before it has more of them than the server allows.
func (a *adder) weight(call *addCall) int {
	return max(len(call.encoded), call.dependencies*(a.share.Limits.Bytes/api.MaxRequestDependencies+1))
}

// sendOwn sends a call alone, under its caller's context.
func (a *adder) sendOwn(ctx context.Context, call *addCall) error {
	if _, ok := ctx.Deadline(); !ok {
		timed := link.WithDeadline(ctx, call.deadline)
		defer timed.Release()
		ctx = timed
	}
	return a.invoke(ctx, []*addCall{call})
}

// send sends the calls of several callers, and lets them go when the answer is
// there. The request goes on until the last of them stops waiting.
func (a *adder) send(calls []*addCall) {
	latest := calls[0].deadline
	for _, call := range calls {
		call.shared.Store(len(calls) > 1)
		if call.deadline.After(latest) {
			latest = call.deadline
		}
	}
	ctx, cancel := context.WithDeadline(a.client.ctx, latest)
	err := a.invoke(ctx, calls)
	cancel()
	for _, call := range calls {
		call.err = err
		call.done <- struct{}{}
	}
}

func (a *adder) invoke(ctx context.Context, calls []*addCall) error {
	err := a.client.invoke(ctx, a.route, v1.TaskService_AddTasks_FullMethodName,
		&addRequest{a.prefix, calls}, &addResponse{calls, a.route})
	if err != nil && a.client.ctx.Err() != nil {
		return ErrClientClosed
	}
	return err
}

// again waits before the next try of a call, and readies it.
func (call *addCall) again(ctx context.Context, tries *attempts, err error) bool {
	if !tries.againBefore(ctx, call.deadline, err) {
		return false
	}
	clear(call.outcomes)
	call.err = nil
	call.apart = !errclass.RefusedForNow(err)
	return true
}
