package console

import (
	"cmp"
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// countLag is how old the counts of a running operation may be.
	countLag = 3 * time.Second
	// countedOperations limits the operations whose matches are remembered.
	countedOperations = 1024
)

// matchCounts remembers how many tasks the filters of operations select, so that each is counted once. It is safe for concurrent use.
type matchCounts struct {
	mu sync.Mutex
	by map[operationKey]int64
}

type operationKey struct {
	namespace, queue, id string
	started              int64
}

// get returns the count of an operation. The first caller makes it, and others get 0 meanwhile.
func (m *matchCounts) get(key operationKey, count func() int64) int64 {
	m.mu.Lock()
	n, known := m.by[key]
	if !known {
		// Nearly all of these have long ended, so it is enough to start afresh.
		if m.by == nil || len(m.by) >= countedOperations {
			m.by = map[operationKey]int64{}
		}
		m.by[key] = 0
	}
	m.mu.Unlock()
	if known {
		return n
	}
	n = count()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.by[key] = n
	return n
}

// matchesOf returns about how many tasks a running operation with a filter changes in all, or 0 if they cannot be counted soon.
// The server knows only how many it has to look at, and those that match are rarely spread evenly among them.
func (r *request) matchesOf(ctx context.Context, o operation) int64 {
	if !o.Running() || !o.filtered() || o.GetChanged() == 0 || !r.maySearchLike(o.Operation) || !r.May("read", o.GetQueue()) {
		return 0
	}
	return r.console.matches.get(operationKey{r.Namespace, o.GetQueue(), o.GetId(), o.GetStartedAt().AsTime().UnixNano()}, func() int64 {
		filter := taskChange{taskAction: o.action(), filter: o.GetRequest().GetFilter()}.touched()
		if filter == nil {
			return 0
		}
		// A request of its own has the frame's time limit, and none of the shortcuts of a refresh.
		counting := r.console.newRequest(r.writer, r.http, r.Path)
		counting.Who, counting.Namespace, counting.ctx = r.Who, r.Namespace, ctx
		defer counting.release()
		s, err := counting.scope(o.GetQueue())
		if err != nil {
			return 0
		}
		n, err := counting.countTasks(s.queues[0], filter)
		switch {
		case err != nil || n.AtLeast:
			return 0
		case o.GetRequest().GetAction() == v1.TaskAction_TASK_ACTION_SET_PRIORITY, o.GetRequest().GetAction() == v1.TaskAction_TASK_ACTION_DELAY && len(o.GetRequest().GetFilter().GetStates()) == 0:
			return n.N // The tasks that it has changed still match.
		}
		return n.N + o.GetChanged()
	})
}

func (o operation) filtered() bool {
	return o.GetIdCount() == 0 && proto.Size(o.GetRequest().GetFilter()) > 0
}

// progress is the state of a bar.
type progress struct {
	Done, Of int64
	// What says what is done with these tasks.
	What string
}

// Progress counts the tasks that match if their number is known, and otherwise those to look at.
func (o operation) Progress() progress {
	if o.matches > 0 {
		return progress{o.GetChanged(), max(min(o.matches, o.GetChanged()+o.GetTotal()-o.GetExamined()), o.GetChanged()), "changed"}
	}
	return progress{o.GetExamined(), cmp.Or(o.GetTotal(), 1), "scanned"}
}

// Rate returns the tasks that it has changed per second so far.
func (o operation) Rate() float64 { return float64(o.GetChanged()) / o.age().Seconds() }

// Left returns how long it will take at its speed so far, or 0 if that is unknown.
func (o operation) Left() time.Duration {
	p := o.Progress()
	// How many of the first tasks match says little about the others.
	guess := o.filtered() && o.matches == 0 && p.Done < p.Of/4
	if p.Done == 0 || p.Done >= p.Of || guess || o.Stopping() {
		return 0
	}
	rest := float64(p.Of-p.Done) / float64(p.Done)
	seconds := rest * o.age().Seconds()
	// The counts lag by a moment, so at first a limit tells the speed better than they do. Only changed tasks count against it.
	if limit := o.GetRequest().GetRateLimit(); limit > 0 && o.GetChanged() > 0 && o.GetProblem() == "" && float64(o.GetChanged()) >= limit*(o.age()-countLag).Seconds() {
		seconds = rest * float64(o.GetChanged()) / limit
	}
	return time.Duration(min(seconds+1, 1e9)) * time.Second
}

func (o operation) age() time.Duration { return max(o.now.Sub(o.GetStartedAt().AsTime()), time.Second) }
