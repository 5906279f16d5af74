package console

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// A page about all queues covers the first scopeByName, and the scopeByNeed that need attention most.
	scopeByName = 200
	scopeByNeed = 20
	// listedTasks is the length of a page of tasks.
	listedTasks = 25
	// searchTime is when a search begins no further call, and offers to look further instead.
	searchTime = time.Second
	// A search that an open page repeats by itself ends after glanceTasks tasks or glanceCalls calls.
	glanceTasks = 2000
	glanceCalls = 20
	// countTime limits the counting of tasks that are not shown.
	countTime = 3 * time.Second
)

// scope has the queues that a page covers, by name.
type scope struct {
	queues []scopedQueue
	// Partial says that the namespace has more.
	Partial bool
	// Unreached are not among the queues.
	Unreached unreached
}

// incomplete reports whether the page leaves out any queue.
func (s scope) incomplete() bool { return s.Partial || len(s.Unreached) > 0 }

type scopedQueue struct {
	name   string
	counts *v1.QueueCounts
}

// scope returns the given queue, or without one as many as a page can afford.
func (r *request) scope(queue string) (scope, error) {
	if queue != "" {
		d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: queue}, r.seldom())
		return scope{queues: []scopedQueue{{queue, d.GetCounts()}}}, err
	}
	var list *v1.ListQueuesResponse
	part, err := r.allOrReach(func(ctx context.Context) (err error) {
		list, err = r.queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: r.Namespace, PageSize: scopeByName}, r.seldom())
		return err
	})
	if err != nil {
		return scope{}, err
	}
	s := scope{Partial: list.GetNextPageToken() != ""}
	for _, e := range list.GetQueues() {
		s.queues = append(s.queues, scopedQueue{e.GetQueue().GetName(), e.GetCounts()})
	}
	var rows []queueRow
	if part != nil {
		rows = part.rows
		s.Partial = part.more
		r.countRows(rows)
	} else if s.Partial {
		if rows, _, err = r.queuesByNeed("", scopeByNeed); err != nil {
			return scope{}, err
		}
	}
	for _, q := range rows {
		if q.Unreached() {
			s.Unreached = append(s.Unreached, q.Name)
		} else {
			s.queues = append(s.queues, scopedQueue{q.Name, q.Counts})
		}
	}
	s.queues = slices.DeleteFunc(s.queues, func(q scopedQueue) bool { return slices.Contains(s.Unreached, q.name) })
	slices.SortStableFunc(s.queues, func(a, b scopedQueue) int { return strings.Compare(a.name, b.name) })
	s.queues = slices.CompactFunc(s.queues, func(a, b scopedQueue) bool { return a.name == b.name })
	return s, nil
}

// mayHave reports whether the counts leave room for tasks in these states, so that idle queues need no search.
func (q scopedQueue) mayHave(states []v1.TaskState) bool {
	if q.counts == nil {
		return true
	}
	// A waiting task changes its state by itself, so the counts of these states only mean something together.
	alive := waiting(q.counts) + q.counts.GetLeased()
	if len(states) == 0 {
		return alive+q.counts.GetDead() > 0
	}
	return slices.ContainsFunc(states, func(s v1.TaskState) bool {
		if s == v1.TaskState_TASK_STATE_DEAD {
			return q.counts.GetDead() > 0
		}
		return alive > 0 || taskState(s).Ended()
	})
}

// finding is a page of a search.
type finding struct {
	tasks      []*v1.Task
	Scanned    int64
	Unreadable text.Unreadable
	// nextQueue and nextToken say where the search goes on. It has ended if nextQueue is empty.
	nextQueue, nextToken, previousToken string
}

// search goes through the queues from a position until it has a page of tasks or its time is over.
func (r *request) search(s scope, filter *v1.TaskFilter, from, token string, limit int) (f finding, _ error) {
	began := time.Now()
	calls := 0
	var scanLimit int32
	if r.live {
		scanLimit = glanceTasks
	}
	for _, q := range s.queues {
		if q.name != from && (q.name < from || !q.mayHave(filter.GetStates())) {
			continue
		}
		if q.name != from {
			token = ""
		}
		for more := true; more; more = token != "" {
			glanced := r.live && (f.Scanned >= glanceTasks || calls >= glanceCalls)
			if len(f.tasks) >= limit || glanced || (calls > 0 && time.Since(began) > searchTime) {
				f.nextQueue = q.name
				f.nextToken = token
				return f, nil
			}
			resp, err := r.tasks.ListTasks(r.ctx, &v1.ListTasksRequest{
				Namespace: r.Namespace, Queue: q.name, Filter: filter, Reverse: true, PageSize: int32(limit - len(f.tasks)), PageToken: token,
				ScanLimit: scanLimit,
			}, r.seldom())
			if err != nil {
				return f, err
			}
			calls++
			if calls == 1 {
				f.previousToken = resp.GetPreviousPageToken()
			}
			f.tasks = append(f.tasks, resp.GetTasks()...)
			f.Scanned += resp.GetScanned()
			if filter.GetPayloadContains() != "" {
				f.Unreadable.Add(resp.UnreadablePayloads)
			}
			token = resp.GetNextPageToken()
		}
	}
	return f, nil
}

// tally is a number of tasks, which may be a lower bound.
type tally struct {
	N       int64
	AtLeast bool
	// unreadable are not among them.
	unreadable text.Unreadable
}

// String returns "29,870" or "1,000 or more".
func (t tally) String() string {
	if t.AtLeast {
		return show.Count(t.N) + " or more"
	}
	return show.Count(t.N)
}

// Tasks is like String with the noun.
func (t tally) Tasks() string {
	if t.AtLeast {
		return t.String() + " tasks"
	}
	return show.Plural(t.N, "task")
}

// statesWhere returns the states of which something is true, in the order of their numbers.
func statesWhere(is func(taskState) bool) (states []v1.TaskState) {
	for _, n := range slices.Sorted(maps.Keys(v1.TaskState_name)) {
		if is(taskState(n)) {
			states = append(states, v1.TaskState(n))
		}
	}
	return states
}

// countTasks counts the tasks of a queue that match, in the cheapest way that the filter allows.
func (r *request) countTasks(q scopedQueue, filter *v1.TaskFilter) (tally, error) {
	dead := []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}
	switch {
	case proto.Size(filter) == 0:
		return tally{N: waiting(q.counts) + q.counts.GetLeased() + q.counts.GetDead()}, nil
	case proto.Equal(filter, &v1.TaskFilter{States: dead}):
		return tally{N: q.counts.GetDead()}, nil
	case proto.Equal(filter, &v1.TaskFilter{States: statesWhere(taskState.Waiting)}):
		return tally{N: waiting(q.counts)}, nil
	case proto.Equal(filter, &v1.TaskFilter{States: statesWhere(taskState.resting)}):
		return tally{N: waiting(q.counts) + q.counts.GetDead()}, nil
	case slices.ContainsFunc(filter.GetStates(), func(s v1.TaskState) bool { return taskState(s).Ended() }):
		// Error groups leave out the tasks that have ended.
	case filter.GetErrorGroup() != "" || filter.GetErrorContains() != "" || slices.Equal(filter.GetStates(), dead):
		// All these have failed, so the server can count them without sending them.
		ctx, cancel := context.WithTimeout(r.ctx, countTime)
		defer cancel()
		resp, err := r.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{Namespace: r.Namespace, Queue: q.name, Filter: filter, MaxGroups: 1})
		if err != nil && ctx.Err() != nil && r.ctx.Err() == nil {
			return tally{AtLeast: true}, nil
		}
		count := tally{N: resp.GetTasks(), AtLeast: resp.GetStoppedEarly()}
		if err == nil && filter.GetPayloadContains() != "" {
			count.unreadable.Add(resp.UnreadablePayloads)
		}
		return count, err
	}
	f, err := r.search(scope{queues: []scopedQueue{q}}, filter, q.name, "", 1000)
	return tally{N: int64(len(f.tasks)), AtLeast: f.nextQueue != "", unreadable: f.Unreadable}, err
}
