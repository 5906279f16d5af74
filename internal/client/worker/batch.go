package worker

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
	"github.com/switchyard-dev/switchyard/internal/client/valuecodec"
)

// BatchHandler passes several jobs to one call; see switchyard.BatchHandler.
type BatchHandler struct {
	Size        int
	Wait        time.Duration
	RetrySingly bool
	OneRequest  bool
	// Call must not change or keep items.
	Call func(ctx context.Context, items []*BatchItem) error
	// PanicError is as in Program.
	PanicError func(value any) error

	warnedOfOneAttempt, warnedOfShortWait sync.Once
}

// BatchItem is one job in such a call.
type BatchItem struct {
	// View is the *switchyard.BatchItem, and Ctx the context of the job's handler.
	View     any
	Ctx      context.Context
	job      *Job
	err      error
	answered bool
}

// Answer sets the outcome of the item, whatever the call returns.
func (i *BatchItem) Answer(err error) {
	i.err = err
	i.answered = true
}

// A gatherFunc in the context of Run forms batches in place of the worker, which would wait in real time. It returns when the
// item's batch has run, or never will. Package switchyardtest spells out the same types, so that the SDK links nothing for tests.
type (
	gatherKey  = struct{ SwitchyardtestGather struct{} }
	gatherFunc = func(handler any, size int, item any, call func(items []any))
)

// Handle keeps the job on its slot until the batch has run, so that all that looks after running jobs applies. The
// slot no longer counts as a handler, and the batch takes its turn on another one. own is nil if a test has made the job.
func (h *BatchHandler) Handle(item *BatchItem, own *Job) error {
	ctx := item.Ctx
	if own == nil || own.slot == nil {
		_ = h.run(ctx, []*BatchItem{item}) // The item has it.
		return item.err
	}
	w := own.source.worker
	item.job = own
	if h.OneRequest {
		// The worker cannot see the kinds of a handler that is wrapped, or that takes all.
		w.ExpectRequests(own.Kind(), h.Size)
	}
	if own.runsSingly() {
		w.batches.withdraw(w, own)
		_ = h.run(ctx, []*BatchItem{item}) // The item has it.
		return item.err
	}
	if gather, ok := w.jobsCtx.Value(gatherKey{}).(gatherFunc); ok {
		item.err = taskerr.ErrRelease // if the test ends first
		gather(h, h.Size, item, func(gathered []any) {
			items := make([]*BatchItem, len(gathered))
			for i, item := range gathered {
				items[i] = item.(*BatchItem)
			}
			h.runTogether(w, items)
		})
		return item.err
	}
	h.warnOfOneAttempt(w, own)
	// Like any task that waits in the worker, it is handed back if the handlers stay busy.
	fill, maxWait := h.Wait, h.Wait+LongestSilence
	if own.timeout > 0 && !own.pauseTimeout(ctx) {
		h.warnOfShortWait(ctx, w, own)
		maxWait = min(maxWait, time.Until(own.startBy()))
		fill = min(fill, maxWait/2)
	}
	var b *taskBatch
	if own.request != nil {
		b = w.batches.joinRequest(w, h, item)
	} else {
		b = w.batches.join(w, h, item, fill)
	}
	w.park(own.slot)
	timer := time.NewTimer(maxWait)
	defer timer.Stop()
	why := taskerr.ErrRelease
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
		own.restartTimeout(time.Now(), time.Time{})
		return why
	}
	<-b.done
	return item.err
}

func (j *Job) runsSingly() bool {
	return j.slot.inGroup || j.alone || (j.suspect && j.request != nil) || (j.Attempt() > 1 && j.LastAttempt())
}

func (h *BatchHandler) warnOfOneAttempt(w *Worker, job *Job) {
	if h.RetrySingly || h.Size == 1 || job.MaxAttempts() != 1 {
		return
	}
	advice := "set RetrySingly, or give them more attempts"
	if h.OneRequest {
		advice = "give them more attempts"
	}
	h.warnedOfOneAttempt.Do(func() {
		w.log.Write(slog.LevelWarn, "one attempt "+job.Kind(),
			"batched tasks have one attempt, so one bad task can kill its whole batch; "+advice, "kind", job.Kind())
	})
}

// warnOfShortWait is for a job whose timeout runs while it waits.
func (h *BatchHandler) warnOfShortWait(ctx context.Context, w *Worker, job *Job) {
	most := job.timeout / timeoutShare / 2
	if h.Size == 1 || h.Wait <= most || ctx.Err() != nil {
		return
	}
	h.warnedOfShortWait.Do(func() {
		w.log.Write(slog.LevelWarn, "short wait "+job.Kind(),
			"a timeout shortens the wait of a batch until the server is upgraded", "kind", job.Kind(), "wait", h.Wait, "timeout", job.timeout, "at_most", most)
	})
}

// run calls the function, gives each item its answer, and returns the error of the call.
func (h *BatchHandler) run(ctx context.Context, items []*BatchItem) error {
	err := errGoexit // in case the call does not return
	// The function gets a goroutine of its own, because it may end it.
	var call sync.WaitGroup
	call.Go(func() {
		defer func() {
			if value := recover(); value != nil {
				err = h.PanicError(value)
			}
		}()
		if unpaid := payForCall(ctx, items[0].job); unpaid != nil {
			err = unpaid
			return
		}
		err = h.Call(ctx, items)
	})
	call.Wait()
	for _, item := range items {
		if !item.answered {
			item.err = err
		}
	}
	return err
}

// runSingly calls the function again for each item that has only the error of its batch.
func (h *BatchHandler) runSingly(ctx context.Context, items []*BatchItem) {
	for _, item := range items {
		if item.answered {
			continue
		}
		item.err = item.Ctx.Err()
		if item.err != nil {
			continue
		}
		item.job.SetResult(valuecodec.Value{})
		ctx, cancel := context.WithCancelCause(ctx)
		stop := context.AfterFunc(item.Ctx, func() { cancel(context.Cause(item.Ctx)) })
		_ = h.run(ctx, []*BatchItem{item}) // The item has it.
		stop()
		cancel(nil)
	}
}

// mayBeOfOneItem reports whether a call has failed, and has not just asked to wait.
func (w *Worker) mayBeOfOneItem(err error) bool {
	return err != nil && !errors.Is(err, taskerr.ErrRelease) && w.program.Describe(err).RetryDelay == nil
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
	filling map[batchKey]*taskBatch
	// sizes has the kinds whose batches are one request. It is replaced, never changed.
	sizes atomic.Pointer[map[string]int32]
}

// batchKey is the same for tasks that can share a call. One without a timeout could keep the others in it for ever.
type batchKey struct {
	handler *BatchHandler
	timed   bool
}

// taskBatch is the tasks of one call. It fills, waits for a slot, and runs. Until then, it belongs to batches.mu.
type taskBatch struct {
	batchKey
	items   []*BatchItem
	fillBy  time.Time
	timer   *time.Timer
	started bool
	done    chan struct{}
}

// join adds an item to a batch that is closed within fill.
func (bs *batches) join(w *Worker, h *BatchHandler, item *BatchItem, fill time.Duration) *taskBatch {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	key := batchKey{h, item.job.timeout > 0}
	b := bs.filling[key]
	fillBy := time.Now().Add(fill)
	if b == nil {
		b = &taskBatch{batchKey: key, fillBy: fillBy, done: make(chan struct{})}
		b.timer = time.AfterFunc(fill, func() {
			bs.mu.Lock()
			defer bs.mu.Unlock()
			bs.close(w, b)
		})
		bs.filling[key] = b
		w.jobs.want(h.Size - 1)
	} else {
		if fillBy.Before(b.fillBy) {
			b.fillBy = fillBy
			b.timer.Reset(fill)
		}
		w.jobs.want(-1)
	}
	b.items = append(b.items, item)
	if len(b.items) == h.Size {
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
	if bs.filling[b.batchKey] == b {
		w.jobs.want(1)
		if len(b.items) == 0 {
			bs.close(w, b)
		}
	}
	return true
}

// close lets a batch wait for a slot. Called with mu held.
func (bs *batches) close(w *Worker, b *taskBatch) {
	if bs.filling[b.batchKey] != b {
		return
	}
	delete(bs.filling, b.batchKey)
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
	if b.timed {
		restartTimeouts(b.items, time.Now())
	}
	if len(b.items) > 0 {
		b.handler.runTogether(w, b.items)
	}
}

func restartTimeouts(items []*BatchItem, now time.Time) {
	var longest time.Duration
	for _, item := range items {
		longest = max(longest, item.job.timeout)
	}
	for _, item := range items {
		if item.job.timeout > 0 { // A batch that the server has formed can have others too.
			item.job.restartTimeout(now, now.Add(longest))
		}
	}
}

// runTogether is run with a context that ends when those of all items have.
func (h *BatchHandler) runTogether(w *Worker, items []*BatchItem) {
	ctx, cancel := context.WithCancelCause(w.jobsCtx)
	defer cancel(nil)
	var ended atomic.Int64
	for _, item := range items {
		defer context.AfterFunc(item.Ctx, func() {
			if int(ended.Add(1)) == len(items) {
				cancel(context.Cause(item.Ctx))
			}
		})()
	}
	if w.limit != nil {
		call := &handlerCall{items: items}
		ctx = w.limit.begin(ctx, call)
		defer w.limit.end(call)
	}
	err := h.run(ctx, items)
	if h.RetrySingly && len(items) > 1 && ctx.Err() == nil && w.mayBeOfOneItem(err) {
		kind := items[0].job.Kind()
		w.log.Write(slog.LevelWarn, "batch "+kind, "a batch has failed; retrying its tasks singly", "kind", kind, "tasks", len(items), "error", w.printable(err))
		h.runSingly(ctx, items)
	}
}
