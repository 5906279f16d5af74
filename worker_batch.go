package switchyard

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// BatchOptions are the settings of a BatchHandler.
type BatchOptions struct {
	// Size is the most tasks in one call, 1 to 1000. The default is 100.
	Size int
	// Wait is how long the first task waits for the batch to fill. The default is
	// 100 ms. A task with a timeout waits for a small share of that at most.
	Wait time.Duration
}

// BatchItem is one task in the call of a batch handler. Its result, its progress
// and its checkpoints are set as for any Job.
type BatchItem struct {
	*Job
	ctx      context.Context
	err      error
	answered bool
}

// Context returns the context that a Handler would get for this task. It ends,
// for example, when the task is cancelled.
func (i *BatchItem) Context() context.Context { return i.ctx }

// Done answers for the task with what a Handler would return, such as nil, an
// error or Snooze. The answer is sent when the batch handler has returned.
func (i *BatchItem) Done(err error) { i.err, i.answered = err, true }

// BatchHandler returns a Handler that passes several tasks to one call of f, for
// example to insert them with one statement. What f returns, or its panic, is the
// answer for all items on which it has not called Done. ctx ends when the
// contexts of all items have ended.
//
// A call counts once towards WorkerOptions.Concurrency, and a batch that is
// still filling does not count. Middleware runs for each task, around its wait
// and the call. A worker that stops releases the batches that have not started.
// Tasks that TasksPerKey has fetched together come one at a time. So does a task
// in its last retry, so that it cannot die of another task in its batch.
//
// BatchHandler panics if the options are invalid.
func BatchHandler(opts BatchOptions, f func(ctx context.Context, items []*BatchItem) error) Handler {
	setDefault(&opts.Size, 100)
	setDefault(&opts.Wait, 100*time.Millisecond)
	if opts.Size < 1 || opts.Size > maxPollTasks || opts.Wait < 0 {
		panic(fmt.Sprintf("switchyard: BatchOptions are %+v; Size must be 1 to %d, and Wait cannot be negative", opts, maxPollTasks))
	}
	return &batchHandler{opts, f}
}

type batchHandler struct {
	BatchOptions
	f func(ctx context.Context, items []*BatchItem) error
}

// A gatherFunc in the context of Run forms batches in place of the worker, which would wait in real time. It returns when the
// item's batch has run, or never will. Package switchyardtest spells out the same types, so that the SDK links nothing for tests.
type (
	gatherKey  = struct{ SwitchyardtestGather struct{} }
	gatherFunc = func(handler any, size int, item any, call func(items []any))
)

// HandleTask keeps the job on its slot until the batch has run, so that all that looks after running jobs applies. The
// slot no longer counts as a handler, and the batch takes its turn on another one.
func (h *batchHandler) HandleTask(ctx context.Context, job *Job) error {
	item, own := &BatchItem{Job: job, ctx: ctx}, job.own()
	if own.slot == nil || own.slot.inGroup || own.alone || (own.Attempt > 1 && own.LastAttempt()) {
		h.run(ctx, []*BatchItem{item})
		return item.err
	}
	w := own.source.worker
	if gather, ok := w.jobsCtx.Value(gatherKey{}).(gatherFunc); ok {
		item.err = ErrRelease // if the test ends first
		gather(h, h.Size, item, func(gathered []any) {
			items := make([]*BatchItem, len(gathered))
			for i, item := range gathered {
				items[i] = item.(*BatchItem)
			}
			h.runTogether(w, items)
		})
		return item.err
	}
	// Like any task that waits in the worker, it is handed back if the handlers stay busy.
	fill, maxWait := h.Wait, h.Wait+longestSilence
	if own.Timeout > 0 {
		maxWait = min(maxWait, time.Until(own.startBy()))
		fill = min(fill, maxWait/2)
	}
	b := w.batches.join(w, h, item, fill)
	w.park(own.slot)
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	why := ErrRelease
	select {
	case <-b.done:
		return item.err
	case <-ctx.Done():
		why = ctx.Err()
	case <-timer.C:
	case <-w.stopping:
	case <-w.limit.allStuck():
	}
	if w.batches.leave(w, b, item) {
		return why
	}
	<-b.done
	return item.err
}

// run calls the function, and gives each item its answer.
func (h *batchHandler) run(ctx context.Context, items []*BatchItem) {
	err := errGoexit // in case the call does not return
	// The function gets a goroutine of its own, because it may end it.
	var call sync.WaitGroup
	call.Go(func() {
		defer func() {
			if value := recover(); value != nil {
				err = newPanicError(value)
			}
		}()
		err = h.f(ctx, slices.Clone(items))
	})
	call.Wait()
	for _, item := range items {
		if !item.answered {
			item.err = err
		}
	}
}

// park puts a new slot in the place of s, which goes when its job has ended.
func (w *Worker) park(s *slot) {
	if s.parked.CompareAndSwap(false, true) {
		w.handlers.Add(1)
		go func() { w.serve(w.slots.add(), true) }()
	}
}

// batches has the batches of a worker that are filling.
type batches struct {
	mu      sync.Mutex
	filling map[*batchHandler]*taskBatch
}

// taskBatch is the tasks of one call. It fills, waits for a slot, and runs. Until then, it belongs to batches.mu.
type taskBatch struct {
	handler *batchHandler
	items   []*BatchItem
	fillBy  time.Time
	timer   *time.Timer
	started bool
	done    chan struct{}
}

// join adds an item to a batch that is closed within fill.
func (bs *batches) join(w *Worker, h *batchHandler, item *BatchItem, fill time.Duration) *taskBatch {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	b, fillBy := bs.filling[h], time.Now().Add(fill)
	if b == nil {
		b = &taskBatch{handler: h, fillBy: fillBy, done: make(chan struct{})}
		b.timer = time.AfterFunc(fill, func() {
			bs.mu.Lock()
			defer bs.mu.Unlock()
			bs.close(w, b)
		})
		bs.filling[h] = b
		w.jobs.want(h.Size - 1)
	} else {
		if fillBy.Before(b.fillBy) {
			b.fillBy = fillBy
			b.timer.Reset(fill)
		}
		w.jobs.want(-1)
	}
	if b.items = append(b.items, item); len(b.items) == h.Size {
		bs.close(w, b)
	}
	return b
}

// leave takes an item out of its batch, unless that has started.
func (bs *batches) leave(w *Worker, b *taskBatch, item *BatchItem) bool {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b.started {
		return false
	}
	b.items = slices.DeleteFunc(b.items, func(other *BatchItem) bool { return other == item })
	if bs.filling[b.handler] == b {
		if w.jobs.want(1); len(b.items) == 0 {
			bs.close(w, b)
		}
	}
	return true
}

// close lets a batch wait for a slot. Called with mu held.
func (bs *batches) close(w *Worker, b *taskBatch) {
	if bs.filling[b.handler] != b {
		return
	}
	delete(bs.filling, b.handler)
	b.timer.Stop()
	w.jobs.want(len(b.items) - b.handler.Size)
	if len(b.items) > 0 {
		w.jobs.runNext(func() { bs.run(w, b) })
	}
}

func (bs *batches) run(w *Worker, b *taskBatch) {
	bs.mu.Lock()
	b.started = true
	bs.mu.Unlock()
	defer close(b.done)
	if len(b.items) > 0 {
		b.handler.runTogether(w, b.items)
	}
}

// runTogether is run with a context that ends when those of all items have.
func (h *batchHandler) runTogether(w *Worker, items []*BatchItem) {
	ctx, cancel := context.WithCancelCause(w.jobsCtx)
	defer cancel(nil)
	var ended atomic.Int64
	for _, item := range items {
		defer context.AfterFunc(item.ctx, func() {
			if int(ended.Add(1)) == len(items) {
				cancel(context.Cause(item.ctx))
			}
		})()
	}
	if w.limit != nil {
		call := &handlerCall{items: items}
		ctx = w.limit.begin(ctx, call)
		defer w.limit.end(call)
	}
	h.run(ctx, items)
}
