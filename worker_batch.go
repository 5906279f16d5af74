package switchyard

import (
	"context"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/worker"
)

// BatchOptions are the settings of a BatchHandler.
type BatchOptions struct {
	// Size is the most tasks in one call, 1 to 1000. The default is 100.
	Size int
	// Wait is how long the first task waits for the batch to fill. The default is
	// 100 ms. The timeouts of the tasks count from the start of the call.
	Wait time.Duration
	// RetrySingly calls the function again for each task alone if it fails for a
	// batch, so that a bad task fails alone even if the tasks have one attempt.
	// These calls belong to the same attempt, and share its timeout. Items that
	// have had Done are left out, and Snooze and RetryAfter apply to all as usual.
	RetrySingly bool
	// OneRequest says that the function makes one request to a provider for all its
	// tasks. In a queue with a limit or a breaker, the server then forms the batches,
	// without Wait, and counts each as one request. Elsewhere it has no effect. All
	// tasks of the handler's kinds must reach it, and it excludes RetrySingly.
	//
	// The worker knows the kinds from its Mux or from WorkerOptions.Kinds. Otherwise
	// it learns each from its first tasks, which count as one request each.
	OneRequest bool
}

// BatchItem is one task in the call of a batch handler. Its result, its progress
// and its checkpoints are set as for any Job.
type BatchItem struct {
	*Job
	item worker.BatchItem
}

// Context returns the context that a Handler would get for this task. It ends,
// for example, when the task is cancelled.
func (i *BatchItem) Context() context.Context { return i.item.Ctx }

// Done answers for the task with what a Handler would return, such as nil, an
// error or Snooze. The answer is sent when the batch handler has returned.
func (i *BatchItem) Done(err error) { i.item.Answer(err) }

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
	if opts.Size < 1 || opts.Size > worker.MaxPollTasks || opts.Wait < 0 {
		panic(fmt.Sprintf("switchyard: BatchOptions are %+v; Size must be 1 to %d, and Wait cannot be negative", opts, worker.MaxPollTasks))
	}
	if opts.OneRequest && opts.RetrySingly {
		panic("switchyard: BatchOptions cannot have both OneRequest and RetrySingly, because the further calls would exceed the limit")
	}
	call := func(ctx context.Context, batch []*worker.BatchItem) error {
		items := make([]*BatchItem, len(batch))
		for i, item := range batch {
			items[i] = item.View.(*BatchItem)
		}
		return f(ctx, items)
	}
	worker.ExpectBatches()
	return &batchHandler{worker.BatchHandler{Size: opts.Size, Wait: opts.Wait, RetrySingly: opts.RetrySingly, OneRequest: opts.OneRequest, Call: call, PanicError: program{}.PanicError}}
}

type batchHandler struct{ batches worker.BatchHandler }

func (h *batchHandler) HandleTask(ctx context.Context, job *Job) error {
	item := &BatchItem{Job: job}
	item.item = worker.BatchItem{View: item, Ctx: ctx}
	return h.batches.Handle(&item.item, job.leased)
}

// expectRequests tells a worker which kinds go to a handler with OneRequest, as far as that shows before any task has come.
func expectRequests(w *worker.Worker, handler Handler, kinds []string) {
	switch h := handler.(type) {
	case *Mux:
		for kind, inner := range h.handlers() {
			expectRequests(w, inner, []string{kind})
		}
	case *batchHandler:
		for _, kind := range kinds {
			if h.batches.OneRequest && nameable([]string{kind}) != nil {
				w.ExpectRequests(kind, h.batches.Size)
			}
		}
	}
}
