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

// Laner is implemented by backends that let the tasks of different callers share a request.
type Laner interface {
	// Lane returns the partition to which a task will probably go, or false if it must not share a request. It does not block.
	Lane(namespace, queue string, task *v1.TaskSpec) (partition int32, ok bool)
}

const (
	// patience is how long a request holds up its lane, and ignores that its callers have left.
	patience = 25 * time.Millisecond
	// Requests hold up their lane once all lanes carry fewTasks between them. Below that, waiting would cost more than sharing saves.
	fewTasks = 8
	// A request with more than manyTasks, or that takes longer than slowStore, lets the next one go before its callers are answered.
	manyTasks = 128
	slowStore = 1200 * time.Microsecond
	// sharedTaskBytes is the size from which on a task gains nothing from sharing, and sharedBytes that of a full request.
	sharedTaskBytes = 64 << 10
	sharedBytes     = 256 << 10
)

type laneKey struct {
	namespace, queue string
	partition        int32
	// An add with a unique value may wait for a read, which the others must not.
	unique bool
}

// lanes has a lane for each partition with a request in progress.
type lanes struct {
	mu      sync.Mutex
	busy    map[laneKey]*lane
	carried int // the sum of all lanes
}

// lane is guarded by the lock of all lanes.
type lane struct {
	key      laneKey
	waiting  []*rider
	boarding bool // A goroutine is about to take them.
	carried  int  // tasks in the requests that hold up the lane
}

// rider is a checked task on its way through a lane.
type rider struct {
	ctx      context.Context
	deadline time.Time
	task     *v1.TaskSpec
	bytes    int64
	// arrived gets the outcome, once. It must not block.
	arrived interface {
		arrive(*v1.AddTasksResponse_Result, *v1.NodeHint, error)
	}
}

// laneOf returns the lane of a checked request. Tasks that name others have none, because they can delay or fail a whole request.
// Nor do those that need a right on another queue.
func (f *Frontend) laneOf(req *v1.AddTasksRequest) (laneKey, bool) {
	if f.laner == nil || len(req.Tasks) != 1 || req.StickyWorker != "" {
		return laneKey{}, false
	}
	t := req.Tasks[0]
	if dependent(t) || t.OnFailure.GetQueue() != "" || taskBytes(t) > sharedTaskBytes || t.Journal != nil {
		return laneKey{}, false
	}
	// A full queue has room for a task that supersedes another, but not after it has refused an earlier task of the request.
	if t.Unique.GetMode() > v1.Unique_MODE_KEEP_FIRST {
		return laneKey{}, false
	}
	partition, ok := f.laner.Lane(req.Namespace, req.Queue, t)
	return laneKey{req.Namespace, req.Queue, partition, t.Unique != nil}, ok
}

// join puts a task into its lane.
func (f *Frontend) join(key laneKey, r *rider) {
	f.lanes.mu.Lock()
	defer f.lanes.mu.Unlock()
	l := f.lanes.busy[key]
	if l == nil {
		l = &lane{key: key}
		f.lanes.busy[key] = l
	}
	l.waiting = append(l.waiting, r)
	f.advance(l)
}

// leave says that a request with n tasks no longer holds up its lane.
func (f *Frontend) leave(l *lane, n int) {
	f.lanes.mu.Lock()
	defer f.lanes.mu.Unlock()
	l.carried -= n
	f.lanes.carried -= n
	f.advance(l)
}

// advance lets the next request of a lane go if it may, or ends the lane. Its caller holds the lock.
func (f *Frontend) advance(l *lane) {
	switch {
	case l.boarding:
	case len(l.waiting) == 0 && l.carried == 0:
		delete(f.lanes.busy, l.key)
	case len(l.waiting) > 0 && (l.carried == 0 || f.lanes.carried < fewTasks):
		l.boarding = true
		go f.carry(l)
	}
}

// board takes the tasks of the next request out of a lane. full says that more are waiting.
func (f *Frontend) board(l *lane) (riders []*rider, full bool) {
	limits := f.limits.Load()
	f.lanes.mu.Lock()
	defer f.lanes.mu.Unlock()
	waiting := l.waiting
	n, room := 1, int64(min(sharedBytes, limits.RequestBytes))-waiting[0].bytes
	for ; n < min(len(waiting), limits.BatchItems) && waiting[n].bytes <= room; n++ {
		room -= waiting[n].bytes
	}
	l.waiting, l.boarding, l.carried = waiting[n:], false, l.carried+n
	f.lanes.carried += n
	return waiting[:n:n], n < len(waiting)
}

// carry takes one request of a lane to the backend, and answers its callers.
func (f *Frontend) carry(l *lane) {
	stack.Grow()
	runtime.Gosched() // Requests that have arrived together are read first.
	riders, full := f.board(l)
	n := len(riders)
	leave := sync.OnceFunc(func() { f.leave(l, n) })
	if full {
		leave()
	}
	now := time.Now()
	riders = slices.DeleteFunc(riders, func(r *rider) bool {
		err := r.ctx.Err()
		if err == nil && now.After(r.deadline) {
			err = context.DeadlineExceeded
		}
		if err != nil {
			r.arrived.arrive(nil, nil, ended(err))
		}
		return err != nil
	})
	resp, err := f.addTogether(l.key, riders, leave)
	defer leave()
	// A slow store must not stand idle while the callers are answered. With a fast one the CPU is the limit, and those who come back
	// meanwhile make the next request larger.
	if len(riders) > manyTasks || time.Since(now) > slowStore {
		leave()
	}
	// A partition at its limit of keys refuses a whole request for one new key.
	if len(riders) > 1 && reason.Of(err) == reason.Overloaded && slices.ContainsFunc(riders, (*rider).hasKey) {
		for _, r := range riders {
			go f.addAlone(l.key, r)
		}
		return
	}
	answerAll(riders, resp, err)
}

func (r *rider) hasKey() bool { return r.task.Key != "" }

func (f *Frontend) addAlone(key laneKey, r *rider) {
	alone := []*rider{r}
	resp, err := f.addTogether(key, alone, func() {})
	answerAll(alone, resp, err)
}

func answerAll(riders []*rider, resp *v1.AddTasksResponse, err error) {
	for i, r := range riders {
		if err != nil {
			r.arrived.arrive(nil, nil, err)
		} else {
			r.arrived.arrive(resp.Results[i], resp.Hint, nil)
		}
	}
}

// addTogether adds the tasks in one request, which goes on for as long as one of their callers waits. It calls slow when patience is over.
func (f *Frontend) addTogether(key laneKey, riders []*rider, slow func()) (_ *v1.AddTasksResponse, err error) {
	if len(riders) == 0 {
		return nil, nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = f.panicked(mAddTasks, p)
		}
	}()
	req := &v1.AddTasksRequest{Namespace: key.namespace, Queue: key.queue, Tasks: make([]*v1.TaskSpec, len(riders))}
	var latest time.Time
	for i, r := range riders {
		if req.Tasks[i] = r.task; r.deadline.After(latest) {
			latest = r.deadline
		}
	}
	ctx, cancel := context.WithDeadline(context.Background(), latest)
	defer cancel()
	defer time.AfterFunc(patience, func() {
		slow()
		watchCallers(ctx, riders, cancel)
	}).Stop()
	resp, err := f.backend.AddTasks(ctx, req)
	if err != nil {
		return nil, err
	}
	_, err = merge(len(riders), nil, resp.GetResults(), nil)
	return resp, err
}

// watchCallers calls gone if all callers leave before ctx ends.
func watchCallers(ctx context.Context, riders []*rider, gone func()) {
	var left atomic.Int32
	for _, r := range riders {
		stop := context.AfterFunc(r.ctx, func() {
			if int(left.Add(1)) == len(riders) {
				gone()
			}
		})
		defer stop()
	}
	<-ctx.Done()
}
