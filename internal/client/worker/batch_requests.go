package worker

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/client/taskerr"
)

// Under a limit, the server forms the batches of a handler with OneRequest, and counts each as one request. Its jobs still pass the
// middleware one by one, and then meet in a call. Invariant: each call but the first takes its own cost, so no split exceeds the limit.

// stragglerWait is how long such a batch waits for its next job, which middleware may keep back until the others have run.
const stragglerWait = time.Second

// request is a batch that the server has formed.
type request struct {
	// used says that a call has been made for it.
	used atomic.Bool
	// batches.mu guards the rest. coming has the jobs that have neither joined a call nor ended.
	coming map[*Job]bool
	// open is the call that waits for them, if any.
	open *taskBatch
}

// ExpectRequests has polls ask for batches of a kind, which must be valid.
func (w *Worker) ExpectRequests(kind string, size int) {
	for {
		old := w.batches.sizes.Load()
		sizes := w.batches.announced()
		if sizes[kind] != 0 {
			return
		}
		if len(sizes) >= api.MaxBatchKinds {
			w.log.Write(slog.LevelWarn, "batch kinds", "too many kinds have OneRequest; a limit counts each task of this one as a request", "kind", kind)
			return
		}
		more := map[string]int32{kind: int32(size)}
		maps.Copy(more, sizes)
		if w.batches.sizes.CompareAndSwap(old, &more) {
			return
		}
	}
}

// announced returns the batches of a poll. Nobody may change them.
func (bs *batches) announced() map[string]int32 {
	if sizes := bs.sizes.Load(); sizes != nil {
		return *sizes
	}
	return nil
}

// linkRequests gives the jobs of a poll that have the same batch number the same request. It reports whether there are any.
func linkRequests(jobs []Job) bool {
	var byNumber map[int32]*request
	for i := range jobs {
		job := &jobs[i]
		if job.more == nil || job.more.batch == 0 {
			continue
		}
		if byNumber == nil {
			byNumber = map[int32]*request{}
		}
		r := byNumber[job.more.batch]
		if r == nil {
			r = &request{coming: map[*Job]bool{}}
			byNumber[job.more.batch] = r
		}
		job.request = r
		if !job.suspect { // Suspects take turns, so the others cannot wait for them.
			r.coming[job] = true
		}
	}
	return byNumber != nil
}

// joinRequest adds an item to the call of its request, which is closed with the last job that can still come.
func (bs *batches) joinRequest(w *Worker, h *BatchHandler, item *BatchItem) *taskBatch {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	r := item.job.request
	if r.open != nil && (r.open.handler != h || len(r.open.items) >= h.Size) {
		bs.closeRequest(w, r)
	}
	if r.open == nil {
		b := &taskBatch{batchKey: batchKey{handler: h}, done: make(chan struct{})}
		b.timer = time.AfterFunc(stragglerWait, func() {
			bs.mu.Lock()
			defer bs.mu.Unlock()
			if r.open == b {
				bs.closeRequest(w, r)
			}
		})
		r.open = b
	}
	b := r.open
	b.timer.Reset(stragglerWait)
	b.timed = b.timed || item.job.timeout > 0
	b.items = append(b.items, item)
	bs.arrived(w, item.job)
	return b
}

// withdraw says that the call of a job's request, if it has one, need not wait for it.
func (bs *batches) withdraw(w *Worker, job *Job) {
	if job.request == nil {
		return
	}
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.arrived(w, job)
}

// arrived is called with mu held, as closeRequest is.
func (bs *batches) arrived(w *Worker, job *Job) {
	r := job.request
	delete(r.coming, job)
	if len(r.coming) == 0 && r.open != nil {
		bs.closeRequest(w, r)
	}
}

func (bs *batches) closeRequest(w *Worker, r *request) {
	b := r.open
	r.open = nil
	b.timer.Stop()
	w.jobs.runNext(func() { bs.run(w, b) })
}

// payForCall returns nil if a call for a job, and for others of its request, may be made. job may be nil.
func payForCall(ctx context.Context, job *Job) error {
	if job == nil || job.request == nil || job.request.used.CompareAndSwap(false, true) {
		return nil
	}
	// The costs that the tasks name are paid. What is missing is the 1 of the other rates.
	if err := job.TakeCost(ctx, nil); err != nil {
		return fmt.Errorf("%w: %w", taskerr.ErrRelease, err)
	}
	return nil
}

// stopPrefetch is for a worker that gets whole batches. It measures its pace in tasks, and would fetch as many batches ahead.
func (d *dispatch) stopPrefetch(now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.shyUntil = now.Add(shyFor)
}
