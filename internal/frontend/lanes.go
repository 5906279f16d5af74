package frontend

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/stack"
)

// Separate clients add one task per request. What arrives for a partition while the backend is busy with it goes there together, in
// the next request: the tasks then share all the work from the choice of the partition to the sync, and in a cluster the calls between
// nodes. Nothing waits for a timer. An add that finds its lane empty leaves at once.

// Laner is implemented by backends that let the tasks of different callers share a request.
type Laner interface {
	// Lane returns the partition to which a task will probably go, or false if it must not share a request. It does not block.
	Lane(namespace, queue, taskID string) (partition int32, ok bool)
}

const (
	// patience is how long a request holds up its lane, and ignores that its callers have left.
	patience = 25 * time.Millisecond
	// sharedTaskBytes is the size from which on a task gains nothing from sharing, and sharedBytes that of a full request.
	sharedTaskBytes = 16 << 10
	sharedBytes     = 256 << 10
)

type laneKey struct {
	namespace, queue string
	partition        int32
}

// lanes has a lane for each partition with a request in progress.
type lanes struct {
	mu      sync.Mutex
	waiting map[laneKey][]*rider
}

// rider is a checked task on its way through a lane.
type rider struct {
	ctx      context.Context
	deadline time.Time
	task     *v1.TaskSpec
	bytes    int64
	// arrived gets the outcome, once. It must not block.
	arrived interface {
		arrive(*v1.AddTasksResponse_Result, error)
	}
}

// laneOf returns the lane of a checked request. Tasks with ties have none, because they can delay or fail a whole request.
func (f *Frontend) laneOf(req *v1.AddTasksRequest) (laneKey, bool) {
	if f.laner == nil || len(req.Tasks) != 1 || req.StickyWorker != "" || tied(req.Tasks[0]) || taskBytes(req.Tasks[0]) > sharedTaskBytes {
		return laneKey{}, false
	}
	partition, ok := f.laner.Lane(req.Namespace, req.Queue, req.Tasks[0].Id)
	return laneKey{req.Namespace, req.Queue, partition}, ok
}

// join puts a task into its lane.
func (f *Frontend) join(key laneKey, r *rider) {
	f.lanes.mu.Lock()
	waiting, busy := f.lanes.waiting[key]
	f.lanes.waiting[key] = append(waiting, r)
	f.lanes.mu.Unlock()
	if !busy {
		go f.carry(key)
	}
}

// leave lets the next request of a lane go, or ends the lane.
func (f *Frontend) leave(key laneKey) {
	f.lanes.mu.Lock()
	defer f.lanes.mu.Unlock()
	if len(f.lanes.waiting[key]) == 0 {
		delete(f.lanes.waiting, key)
	} else {
		go f.carry(key)
	}
}

// board takes the tasks of the next request out of a lane. full says that more are waiting.
func (f *Frontend) board(key laneKey) (riders []*rider, full bool) {
	l := f.limits.Load()
	f.lanes.mu.Lock()
	defer f.lanes.mu.Unlock()
	waiting := f.lanes.waiting[key]
	n, room := 1, int64(min(sharedBytes, l.RequestBytes))-waiting[0].bytes
	for ; n < min(len(waiting), l.BatchItems) && waiting[n].bytes <= room; n++ {
		room -= waiting[n].bytes
	}
	f.lanes.waiting[key] = waiting[n:]
	return waiting[:n:n], n < len(waiting)
}

// carry takes one request of a lane to the backend, and answers its callers.
func (f *Frontend) carry(key laneKey) {
	stack.Grow()
	runtime.Gosched() // Requests that have arrived together are read first.
	riders, full := f.board(key)
	leave := sync.OnceFunc(func() { f.leave(key) })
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
			r.arrived.arrive(nil, ended(err))
		}
		return err != nil
	})
	results, err := f.addTogether(key, riders, leave)
	leave() // The disk works on the next request while the callers of this one are answered.
	for i, r := range riders {
		if err != nil {
			r.arrived.arrive(nil, err)
		} else {
			r.arrived.arrive(results[i], nil)
		}
	}
}

// addTogether adds the tasks in one request, which goes on for as long as one of their callers waits. It calls slow when patience is over.
func (f *Frontend) addTogether(key laneKey, riders []*rider, slow func()) (_ []*v1.AddTasksResponse_Result, err error) {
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
	return merge(len(riders), nil, resp.GetResults(), nil)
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
