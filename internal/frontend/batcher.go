package frontend

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/stack"
)

// Separate clients add one task per request. What arrives for a partition while the backend is busy with it goes there together, in
// the next request: the tasks then share all the work from the choice of the partition to the sync, and in a cluster the calls between
// nodes. Nothing waits for a timer. While the node carries only a few tasks, an add leaves at once.

// BatchRouter is implemented by backends that let the tasks of different callers share a request.
type BatchRouter interface {
	// BatchPartition returns the partition to which a task will probably go, or false if it must not share a request. It does not block.
	BatchPartition(namespace, queue string, task *v1.TaskSpec) (partition int32, ok bool)
}

const (
	// stallTimeout is how long a request holds up its batcher, and ignores that its callers have left.
	stallTimeout = 25 * time.Millisecond
	// Requests hold up their batcher once all batchers carry fewTasks between them. Below that, waiting would cost more than sharing saves.
	fewTasks = 8
	// A request with more than manyTasks, or that takes longer than slowStore, lets the next one go before its callers are answered.
	manyTasks = 128
	slowStore = 1200 * time.Microsecond
	// sharedTaskBytes is the size from which on a task gains nothing from sharing, and sharedBytes that of a full request.
	sharedTaskBytes = 64 << 10
	sharedBytes     = 256 << 10
)

type batcherKey struct {
	namespace, queue string
	partition        int32
	// An add with a unique value may wait for a read, which the others must not.
	unique bool
}

// batchers has a batcher for each partition with a request in progress.
type batchers struct {
	mu       sync.Mutex
	busy     map[batcherKey]*batcher
	inFlight int // the sum of all batchers
}

// batcher is guarded by the lock of all batchers.
type batcher struct {
	key      batcherKey
	waiting  []*pendingAdd
	starting bool // A goroutine is about to take them.
	inFlight int  // tasks in the requests that hold up the batcher
}

// pendingAdd is a checked task on its way through a batcher.
type pendingAdd struct {
	ctx      context.Context
	deadline time.Time
	task     *v1.TaskSpec
	bytes    int64
	// receiver gets the outcome, once. It must not block.
	receiver interface {
		deliver(*v1.AddTasksResponse_Result, *v1.NodeHint, error)
	}
}

// batcherOf returns the batcher of a checked request. Tasks that name others have none, because they can delay or fail a whole request.
// Nor do those that need a right on another queue.
func (f *Frontend) batcherOf(req *v1.AddTasksRequest) (batcherKey, bool) {
	if f.batchRouter == nil || len(req.Tasks) != 1 || req.StickyWorker != "" {
		return batcherKey{}, false
	}
	t := req.Tasks[0]
	if dependent(t) || t.OnFailure.GetQueue() != "" || taskBytes(t) > sharedTaskBytes || t.Journal != nil {
		return batcherKey{}, false
	}
	// A full queue has room for a task that supersedes another, but not after it has refused an earlier task of the request.
	if t.Unique.GetMode() > v1.Unique_MODE_KEEP_FIRST {
		return batcherKey{}, false
	}
	partition, ok := f.batchRouter.BatchPartition(req.Namespace, req.Queue, t)
	return batcherKey{req.Namespace, req.Queue, partition, t.Unique != nil}, ok
}

// join puts a task into its batcher.
func (f *Frontend) join(key batcherKey, r *pendingAdd) {
	f.batchers.mu.Lock()
	defer f.batchers.mu.Unlock()
	l := f.batchers.busy[key]
	if l == nil {
		l = &batcher{key: key}
		f.batchers.busy[key] = l
	}
	l.waiting = append(l.waiting, r)
	f.advance(l)
}

// leave says that a request with n tasks no longer holds up its batcher.
func (f *Frontend) leave(l *batcher, n int) {
	f.batchers.mu.Lock()
	defer f.batchers.mu.Unlock()
	l.inFlight -= n
	f.batchers.inFlight -= n
	f.advance(l)
}

// advance lets the next request of a batcher go if it may, or ends the batcher. Its caller holds the lock.
func (f *Frontend) advance(l *batcher) {
	switch {
	case l.starting:
	case len(l.waiting) == 0 && l.inFlight == 0:
		delete(f.batchers.busy, l.key)
	case len(l.waiting) > 0 && (l.inFlight == 0 || f.batchers.inFlight < fewTasks):
		l.starting = true
		go f.sendBatch(l)
	}
}

// takeBatch takes the tasks of the next request out of a batcher. full says that more are waiting.
func (f *Frontend) takeBatch(l *batcher) (adds []*pendingAdd, full bool) {
	limits := f.limits.Load()
	f.batchers.mu.Lock()
	defer f.batchers.mu.Unlock()
	waiting := l.waiting
	n := 1
	room := int64(min(sharedBytes, limits.RequestBytes)) - waiting[0].bytes
	for ; n < min(len(waiting), limits.BatchItems) && waiting[n].bytes <= room; n++ {
		room -= waiting[n].bytes
	}
	l.waiting = waiting[n:]
	l.starting = false
	l.inFlight += n
	f.batchers.inFlight += n
	return waiting[:n:n], n < len(waiting)
}

// sendBatch takes one request of a batcher to the backend, and answers its callers.
func (f *Frontend) sendBatch(l *batcher) {
	stack.Grow()
	runtime.Gosched() // Requests that have arrived together are read first.
	adds, full := f.takeBatch(l)
	n := len(adds)
	leave := sync.OnceFunc(func() { f.leave(l, n) })
	if full {
		leave()
	}
	now := time.Now()
	adds = slices.DeleteFunc(adds, func(r *pendingAdd) bool {
		err := r.ctx.Err()
		if err == nil && now.After(r.deadline) {
			err = context.DeadlineExceeded
		}
		if err != nil {
			r.receiver.deliver(nil, nil, ended(err))
		}
		return err != nil
	})
	resp, err := f.addTogether(l.key, adds, leave)
	defer leave()
	// A slow store must not stand idle while the callers are answered. With a fast one the CPU is the limit, and those who come back
	// meanwhile make the next request larger.
	if len(adds) > manyTasks || time.Since(now) > slowStore {
		leave()
	}
	// A partition at its limit of keys refuses a whole request for one new key.
	if len(adds) > 1 && reason.Of(err) == reason.Overloaded && slices.ContainsFunc(adds, (*pendingAdd).hasKey) {
		for _, r := range adds {
			go f.addAlone(l.key, r)
		}
		return
	}
	answerAll(adds, resp, err)
}

func (r *pendingAdd) hasKey() bool { return r.task.Key != "" }

func (f *Frontend) addAlone(key batcherKey, r *pendingAdd) {
	alone := []*pendingAdd{r}
	resp, err := f.addTogether(key, alone, func() {})
	answerAll(alone, resp, err)
}

func answerAll(adds []*pendingAdd, resp *v1.AddTasksResponse, err error) {
	for i, r := range adds {
		if err != nil {
			r.receiver.deliver(nil, nil, err)
		} else {
			r.receiver.deliver(resp.Results[i], resp.Hint, nil)
		}
	}
}

// addTogether adds the tasks in one request, which goes on for as long as one of their callers waits. It calls slow when stallTimeout is over.
func (f *Frontend) addTogether(key batcherKey, adds []*pendingAdd, slow func()) (_ *v1.AddTasksResponse, err error) {
	if len(adds) == 0 {
		return nil, nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = f.panicked(mAddTasks, p)
		}
	}()
	req := &v1.AddTasksRequest{Namespace: key.namespace, Queue: key.queue, Tasks: make([]*v1.TaskSpec, len(adds))}
	var latest time.Time
	for i, r := range adds {
		req.Tasks[i] = r.task
		if r.deadline.After(latest) {
			latest = r.deadline
		}
	}
	ctx, cancel := context.WithDeadline(context.Background(), latest)
	defer cancel()
	defer time.AfterFunc(stallTimeout, func() {
		slow()
		watchCallers(ctx, adds, cancel)
	}).Stop()
	resp, err := f.backend.AddTasks(ctx, req)
	if err != nil {
		return nil, err
	}
	_, err = merge(len(adds), nil, resp.GetResults(), nil)
	return resp, err
}

// watchCallers calls gone if all callers leave before ctx ends.
func watchCallers(ctx context.Context, adds []*pendingAdd, gone func()) {
	var left atomic.Int32
	for _, r := range adds {
		stop := context.AfterFunc(r.ctx, func() {
			if int(left.Add(1)) == len(adds) {
				gone()
			}
		})
		defer stop()
	}
	<-ctx.Done()
}
