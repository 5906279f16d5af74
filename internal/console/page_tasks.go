package console

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
	"github.com/switchyard-dev/switchyard/internal/console/taskview"
)

// taskList is the data of the page that finds tasks.
type taskList struct {
	Query taskquery.Query
	Chips []chip
	Rows  []taskRow
	scope
	finding
	// Queue is the one that has all tasks that match. It is empty if they may be in several.
	Queue string
	Match tally
	Took  time.Duration
	// The addresses of other pages are empty where there is none.
	First, Previous, Next string
	// AmongCompleted is the address of the same search among completed tasks. It is empty if the search names a state.
	AmongCompleted string
	// All says that all tasks that match are selected, and Ticked that those of this page are.
	All, Ticked bool
	Actions     []taskAction
	// Newer counts the tasks that loading the page again would bring. Only a refresh sets it.
	Newer tally
}

type chip struct {
	taskquery.Condition
	// Without is the address of the search without this condition.
	Without string
}

// taskRow is a task in a list.
type taskRow struct {
	*v1.Task
	// Doing is its progress, or what it waits for.
	Doing  string
	header string // the name of the one that the search asks for
}

// Status, Error, Header, Head and Tail are the columns.
func (t taskRow) Status() taskState       { return taskState(t.GetState()) }
func (t taskRow) Error() []taskview.Piece { return taskview.Error(t.GetErrorHeadline()) }
func (t taskRow) Head() string            { return t.GetId()[:min(len(t.GetId()), 13)] }
func (t taskRow) Tail() string            { return t.GetId()[len(t.Head()):] }

// Whole reports whether the task has not ended, or is kept.
func (t taskRow) Whole() bool { return whole(t.Task) }

func (t taskRow) Header() string {
	if len(t.GetHeaders()) == 0 {
		return ""
	}
	name := cmp.Or(t.header, slices.Min(slices.Collect(maps.Keys(t.GetHeaders()))))
	return name + "=" + t.GetHeaders()[name]
}

// searchURL returns the address of a route with the conditions of a query, and further pairs of names and values.
func (r *request) searchURL(path string, q taskquery.Query, pairs ...string) string {
	values := q.Values()
	if r.namesNamespace() {
		values.Set("ns", r.Namespace)
	}
	return address(path, values, pairs)
}

// TaskURL returns the address of a task's page.
func (r *request) TaskURL(queue, id string) string { return r.URL("task", "queue", queue, "id", id) }

func tasksPage(r *request) (*view, error) {
	list := &taskList{Query: taskquery.Parse(r.Query)}
	v := page("tasks", "Tasks", list)
	// The rows stay as they were found, because people tick them. A refresh only offers newer ones.
	if r.live && r.Query.Has("newest") {
		return v, r.countNewer(list)
	}
	if typed := strings.TrimSpace(r.Query.Get("q")); typed != "" {
		return redirect(r.searchURL("tasks", r.refine(list.Query, typed))), nil
	}
	for _, c := range list.Query {
		list.Chips = append(list.Chips, chip{c, r.searchURL("tasks", list.Query.Without(c))})
	}
	if list.Query.Get("state") == "" {
		list.AmongCompleted = r.searchURL("tasks", list.Query.With("state", "completed"))
	}
	err := r.need("read")
	if err == nil {
		list.scope, err = r.scope(list.Query.Get("queue"))
	}
	if id := list.Query.Get("id"); id != "" && err == nil {
		var queue string
		if queue, err = r.queueOfTask(list.scope, id); err == nil {
			return redirect(r.TaskURL(queue, id)), nil
		}
	}
	if err == nil {
		err = r.findTasks(list)
		r.addDoing(list.Rows)
	}
	// The ID of a group tells nobody which error it is.
	for i, c := range list.Chips {
		if c.Name == "error-group" && len(list.Rows) > 0 {
			list.Chips[i].Condition = sampleCondition(list.Rows[0].GetLastError())
		}
	}
	// A condition that is wrong must leave the page in place, so that it can be removed.
	if e := reason.From(err); e != nil && (e.Code() == codes.InvalidArgument || e.Code() == codes.NotFound) {
		return rejected(v, invalid("%s", e.Message()))
	}
	var newest int64
	for _, t := range list.tasks {
		newest = max(newest, list.timeOf(t))
	}
	v.memo = []string{"newest", strconv.FormatInt(newest, 10)}
	return v, err
}

// timeOf returns the time in the last column, in nanoseconds since 1970.
func (l *taskList) timeOf(t *v1.Task) int64 {
	if l.Dead() && t.GetDeadAt() != nil {
		return t.GetDeadAt().AsTime().UnixNano()
	}
	return t.GetAddedAt().AsTime().UnixNano()
}

// countNewer searches for the first page again, and counts its tasks that are newer than all that are shown.
func (r *request) countNewer(list *taskList) error {
	filter, err := list.Query.Filter()
	if err != nil || r.Query.Has("page") || r.Query.Has("from") {
		return nil
	}
	queue := list.Query.Get("queue")
	s := scope{queues: []scopedQueue{{name: queue}}}
	if queue == "" {
		if s, err = r.scope(""); err != nil {
			return err
		}
	}
	f, err := r.search(s, filter, queue, "", listedTasks)
	newest, _ := strconv.ParseInt(r.Query.Get("newest"), 10, 64)
	for _, t := range f.tasks {
		if list.timeOf(t) > newest {
			list.Newer.N++
		}
	}
	list.Newer.AtLeast = f.nextQueue != "" && list.Newer.N == int64(len(f.tasks))
	list.First = r.searchURL("tasks", list.Query)
	return err
}

// refine adds what was typed to a query. A single word is taken for a queue if one has that name, and else for a kind if
// no error has it.
func (r *request) refine(q taskquery.Query, typed string) taskquery.Query {
	c, guessed := taskquery.Read(typed, r.Now)
	if guessed && !strings.Contains(typed, " ") {
		s, _ := r.scope(q.Get("queue")) // The page to which this leads reports errors.
		if q.Get("queue") == "" && slices.ContainsFunc(s.queues, func(q scopedQueue) bool { return q.name == typed }) {
			return q.With("queue", typed)
		}
		finds := func(name string) bool {
			filter, err := q.With(name, typed).Filter()
			if err != nil {
				return false
			}
			f, _ := r.search(s, filter, "", "", 1)
			return len(f.tasks) > 0
		}
		if !finds("error") && finds("kind") {
			c.Name = "kind"
		}
	}
	return q.With(c.Name, c.Value)
}

// queueOfTask returns the name of a queue that has a task.
func (r *request) queueOfTask(s scope, id string) (found string, failure error) {
	var mu sync.Mutex
	each(s.queues, func(q *scopedQueue) {
		_, err := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: q.name, Id: id})
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			found = max(found, q.name)
		} else if reason.From(err).Code() != codes.NotFound {
			failure = err
		}
	})
	switch {
	case found != "":
		return found, nil
	case failure != nil:
		return "", failure
	case len(s.Unreached) > 0:
		return "", invalid("the task was not found; it may be in an unreachable queue: %s", s.Unreached.Names())
	case s.Partial:
		return "", invalid("none of the %d queues that were searched has this task; add its queue to the search", len(s.queues))
	case outboxid.Is(id):
		return "", invalid("no task has this ID; %s", outboxid.Hint)
	}
	return "", invalid("no task has this ID; tasks are forgotten 10 minutes after their end, unless they or their results are kept")
}

// findTasks fills in the rows, and what can be done with them.
func (r *request) findTasks(list *taskList) error {
	filter, err := list.Query.Filter()
	if err != nil {
		return invalid("%v", err)
	}
	began := time.Now()
	list.Queue = list.Query.Get("queue")
	from, token := cmp.Or(list.Queue, r.Query.Get("from")), r.Query.Get("page")
	if list.finding, err = r.search(list.scope, filter, from, token, listedTasks); err != nil {
		return err
	}
	header, _, _ := strings.Cut(list.Query.Get("header"), "=")
	for _, t := range list.tasks {
		list.Rows = append(list.Rows, taskRow{Task: t, header: header})
	}

	if token != "" || r.Query.Has("from") {
		list.First = r.searchURL("tasks", list.Query)
	}
	if list.Queue != "" && list.previousToken != "" {
		list.Previous = r.searchURL("tasks", list.Query, "page", list.previousToken)
	}
	if list.nextQueue != "" {
		list.Next = r.searchURL("tasks", list.Query, "from", list.nextQueue, "page", list.nextToken)
	}

	// A search that fits on one page has counted already.
	list.Match = tally{int64(len(list.Rows)), list.First != "" || list.Next != "" || list.incomplete()}
	if list.Queue != "" && list.Match.AtLeast && len(list.Rows) > 0 {
		if list.Match, err = r.countTasks(list.queues[0], filter); err != nil {
			return err
		}
		list.Match.N = max(list.Match.N, int64(len(list.Rows)))
	}
	list.Took = max(time.Since(began), 100*time.Millisecond)

	list.All = r.Query.Get("select") == "all" && list.Queue != ""
	list.Ticked = r.Query.Has("select")
	for _, a := range taskActions {
		applies := func(t taskRow) bool { return r.May("manage", t.GetQueue()) && a.applies(t.Status()) }
		if slices.ContainsFunc(list.Rows, applies) {
			list.Actions = append(list.Actions, a)
		}
	}
	return nil
}

// Conditions returns the query for hidden fields.
func (l *taskList) Conditions() url.Values { return l.Query.Values() }

// Dead reports whether the search is for dead tasks only.
func (l *taskList) Dead() bool { return slices.Equal(l.Query.Values()["state"], []string{"dead"}) }

// Searched returns the number of queues that the search covers.
func (s scope) Searched() int { return len(s.queues) }

// Full reports whether the page has ended because it has no room, and not because the search has run out of time.
func (l *taskList) Full() bool { return len(l.Rows) >= listedTasks }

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

// scope returns the given queue, or without one as many as a page can afford. No call searches across queues.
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
		rows, s.Partial = part.rows, part.more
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
	tasks   []*v1.Task
	Scanned int64
	// nextQueue and nextToken say where the search goes on. It has ended if nextQueue is empty.
	nextQueue, nextToken, previousToken string
}

// search goes through the queues from a position until it has a page of tasks or its time is over.
func (r *request) search(s scope, filter *v1.TaskFilter, from, token string, limit int) (f finding, _ error) {
	began, calls := time.Now(), 0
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
			if len(f.tasks) >= limit || glanced || calls > 0 && time.Since(began) > searchTime {
				f.nextQueue, f.nextToken = q.name, token
				return f, nil
			}
			resp, err := r.tasks.ListTasks(r.ctx, &v1.ListTasksRequest{
				Namespace: r.Namespace, Queue: q.name, Filter: filter, Reverse: true, PageSize: int32(limit - len(f.tasks)), PageToken: token,
				ScanLimit: scanLimit,
			}, r.seldom())
			if err != nil {
				return f, err
			}
			if calls++; calls == 1 {
				f.previousToken = resp.GetPreviousPageToken()
			}
			f.tasks, f.Scanned, token = append(f.tasks, resp.GetTasks()...), f.Scanned+resp.GetScanned(), resp.GetNextPageToken()
		}
	}
	return f, nil
}

// tally is a number of tasks, which may be a lower bound.
type tally struct {
	N       int64
	AtLeast bool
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
		return tally{resp.GetTasks(), resp.GetStoppedEarly()}, err
	}
	f, err := r.search(scope{queues: []scopedQueue{q}}, filter, q.name, "", 1000)
	return tally{int64(len(f.tasks)), f.nextQueue != ""}, err
}
