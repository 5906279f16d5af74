package console

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/outboxid"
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
	// History is nil if the list goes queue by queue, with the rules of a filter.
	History *history
	// Queue is the one that has all tasks that match. It is empty if they may be in several.
	Queue string
	Match tally
	// Changeable says that a change of all that match would be for as many tasks as Match says.
	Changeable bool
	Took       time.Duration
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
	if err == nil && list.History == nil && list.Query.Get("text") != "" {
		return redirect(r.searchURL("tasks", list.Query.TextAsError())), nil
	}
	// The ID of a group tells nobody which error it is.
	for i, c := range list.Chips {
		if c.Name == "error-group" && len(list.Rows) > 0 {
			list.Chips[i].Condition = sampleCondition(list.Rows[0].GetLastError())
		}
	}
	// A condition that is wrong must leave the page in place, so that it can be removed.
	if e := reason.From(err); e != nil && (e.Code() == codes.InvalidArgument || e.Code() == codes.NotFound || reason.Of(err) == reason.FeatureNotEnabled) {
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
	if err != nil || r.Query.Has("page") || r.Query.Has("from") || r.Query.Has("after") || list.Query.HasText() {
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

// refine adds what was typed to a query. A single word is taken for a queue if one has that name.
func (r *request) refine(q taskquery.Query, typed string) taskquery.Query {
	c, guessed := taskquery.Read(typed, r.Now)
	if guessed && !strings.Contains(typed, " ") && q.Get("queue") == "" {
		s, _ := r.scope("") // The page to which this leads reports errors.
		if slices.ContainsFunc(s.queues, func(q scopedQueue) bool { return q.name == typed }) {
			c.Name = "queue"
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
	err = r.searchHistory(list, filter)
	if err == nil && list.History == nil && list.Query.Get("failed-with") != "" {
		return invalid(`"failed with" cannot select tasks for a change, or go around unreachable queues; name a queue, or use "error TEXT"`)
	}
	if err == nil && list.History == nil {
		err = r.listByQueue(list, filter)
	}
	if err != nil {
		return err
	}
	header, _, _ := strings.Cut(list.Query.Get("header"), "=")
	for _, t := range list.tasks {
		list.Rows = append(list.Rows, taskRow{Task: t, header: header})
	}

	// A search that fits on one page has counted already.
	list.Match = tally{N: int64(len(list.Rows)), AtLeast: list.First != "" || list.Next != "" || list.incomplete()}
	if list.History != nil && list.History.Keys != nil {
		list.Match = list.History.Keys.Total
		list.Scanned += list.History.Keys.scanned
	}
	if list.Queue != "" && list.Changeable && list.Match.AtLeast && len(list.Rows) > 0 {
		if list.Match, err = r.countTasks(list.queues[0], filter); err != nil {
			return err
		}
		list.Match.N = max(list.Match.N, int64(len(list.Rows)))
		// The count has usually looked further than this page.
		if counted := list.Match.unreadable; counted.N > list.Unreadable.N {
			list.Unreadable = counted
		}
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

func (r *request) listByQueue(list *taskList, filter *v1.TaskFilter) (err error) {
	list.Changeable = true
	from := cmp.Or(list.Queue, r.Query.Get("from"))
	token := r.Query.Get("page")
	if list.finding, err = r.search(list.scope, filter, from, token, listedTasks); err != nil {
		return err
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
