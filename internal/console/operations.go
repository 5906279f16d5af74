package console

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
	"github.com/switchyard-dev/switchyard/internal/console/taskview"
)

const (
	// shownOperations limits the lines above a page, and listedOperations those that they are chosen from.
	shownOperations  = 3
	listedOperations = 100
	// An operation that has ended is shown for resultTime, or for failureTime if it has failed.
	resultTime  = time.Minute
	failureTime = 15 * time.Minute
	// dismissedBytes limits the marks of dismissed operations that a browser keeps.
	dismissedBytes = 1000
)

// operation is a change of many tasks, as a line above a page.
type operation struct {
	*v1.Operation
	now time.Time
	// Rest is the address of the tasks that it has not changed, if there are any and they can be found.
	Rest string
	// Letters is the address of the dead letters that a removal has missed because they had left its queue, if there are any.
	Letters string
	// Into is the queue in which the tasks that it has changed are now. It is empty if they are gone, or the caller may not look.
	Into string
	// sample is an error of the group that its filter names, if one was found.
	sample string
	// matches is about how many tasks it changes in all, or 0 if that is unknown.
	matches int64
}

// Unreadable says how many payloads its filter could not read, or returns "".
func (o operation) Unreadable() string {
	var u text.Unreadable
	if o.GetRequest().GetFilter().GetPayloadContains() != "" {
		u.Add(o.UnreadablePayloads)
	}
	return u.Sentence()
}

// listOperations returns a page of the operations of a queue, or of all queues. It returns nil if the call fails, because
// a page is of use without them.
func (r *request) listOperations(ctx context.Context, queue string, running bool, age maxAge) *v1.ListOperationsResponse {
	req := &v1.ListOperationsRequest{Namespace: r.Namespace, Queue: queue, RunningOnly: running, PageSize: listedOperations}
	resp, _ := r.queues.ListOperations(ctx, req, age)
	return resp
}

// operationsInReach asks the queues one by one if some are unreachable, since then the list of all operations fails.
func (r *request) operationsInReach(ctx context.Context) []*v1.Operation {
	list, _ := r.queues.ListQueueHistories(ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Limit: api.ListedHistories}, lately)
	rows := r.rowsOf(list)
	// A server that is merely slow must not get a hundred calls more.
	if !slices.ContainsFunc(rows, queueRow.Unreached) {
		return nil
	}
	var mu sync.Mutex
	var all []*v1.Operation
	each(slices.DeleteFunc(rows, queueRow.Unreached), func(q *queueRow) {
		found := r.listOperations(ctx, q.Name, false, lately).GetOperations()
		mu.Lock()
		defer mu.Unlock()
		all = append(all, found...)
	})
	return all
}

// operations returns those that are running or have just ended, the running and the newest first.
func (r *request) operations(ctx context.Context) []operation {
	// The list reads up to a thousand queues. If there are that many, it is only kept current while something runs.
	current := maxAge{age: time.Second}
	first := r.listOperations(ctx, "", false, seldom)
	if first != nil && first.GetNextPageToken() == "" || slices.ContainsFunc(first.GetOperations(), func(op *v1.Operation) bool { return op.GetEndedAt() == nil }) {
		first = r.listOperations(ctx, "", false, current)
	}
	if first == nil {
		// The list may have used up all the time, waiting for a queue that does not answer.
		var cancel context.CancelFunc
		ctx, cancel = r.briefly()
		defer cancel()
	}
	// Of two copies of an operation, the first counts.
	var all []*v1.Operation
	if queue := r.Query.Get("queue"); (first == nil || first.GetNextPageToken() != "") && queue != "" && r.May("read", queue) {
		all = r.listOperations(ctx, queue, false, current).GetOperations()
	}
	all = append(all, first.GetOperations()...)
	if first == nil {
		all = append(all, r.operationsInReach(ctx)...)
	} else if first.GetNextPageToken() != "" && len(first.GetOperations()) == listedOperations {
		// Old operations can fill the list.
		all = append(all, r.listOperations(ctx, "", true, current).GetOperations()...)
	}
	var shown []operation
	for _, op := range all {
		o, keep := operation{Operation: op, now: r.Now}, resultTime
		if o.Failed() {
			keep = failureTime
		}
		twice := slices.ContainsFunc(shown, func(other operation) bool { return other.Queue == op.Queue && other.Id == op.Id })
		if twice || !o.Running() && strings.Contains(r.cookie(dismissedCookie), o.Mark()) || op.GetRequest().GetDryRun() || !o.Running() && r.Now.Sub(op.GetEndedAt().AsTime()) > keep {
			continue
		}
		if op.GetIdCount() == 0 && (op.GetState() != v1.Operation_STATE_DONE || op.GetSkipped() > 0) && r.maySearchLike(op) {
			o.Rest = r.searchURL("tasks", taskquery.Of(op.GetRequest().GetFilter()).With("queue", op.GetQueue()))
		}
		if into := cmp.Or(op.GetRequest().GetToQueue(), op.GetQueue()); op.GetChanged() > 0 && !o.removes() && !o.Failed() && r.May("read", into) {
			o.Into = into
		}
		shown = append(shown, o)
	}
	slices.SortFunc(shown, func(a, b operation) int {
		if a.Running() != b.Running() {
			return map[bool]int{true: -1, false: 1}[a.Running()]
		}
		return b.GetStartedAt().AsTime().Compare(a.GetStartedAt().AsTime())
	})
	shown = shown[:min(len(shown), shownOperations)]
	for i, o := range shown {
		shown[i].matches, shown[i].Letters = r.matchesOf(ctx, o), r.lettersMissedBy(ctx, o)
		if group := o.GetRequest().GetFilter().GetErrorGroup(); group != "" {
			// Only tasks know the text of a group, so there is none once they are all gone.
			resp, _ := r.tasks.ListTasks(ctx, &v1.ListTasksRequest{
				Namespace: r.Namespace, Queue: o.GetQueue(), PageSize: 1, ScanLimit: glanceTasks, Reverse: true,
				Filter: &v1.TaskFilter{ErrorGroup: group, States: o.GetRequest().GetFilter().GetStates()},
			}, seldom)
			for _, t := range resp.GetTasks() {
				shown[i].sample = t.GetLastError()
			}
		}
	}
	return shown
}

// lettersMissedBy returns operation.Letters. An error only costs the link.
func (r *request) lettersMissedBy(ctx context.Context, o operation) string {
	f := &v1.TaskFilter{Headers: map[string]string{api.HeaderOriginQueue: o.GetQueue()}}
	proto.Merge(f, o.GetRequest().GetFilter())
	if !o.removes() || o.Running() || o.GetIdCount() > 0 || len(f.States) > 0 && !slices.Contains(f.States, v1.TaskState_TASK_STATE_DEAD) {
		return ""
	}
	d, _ := r.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: o.GetQueue()}, seldom)
	to := d.GetQueue().GetConfig().GetDeadLetterQueue()
	if to == "" || !r.maySearchLike(o.Operation) || !r.May("read", to) || !r.May("payloads", to) {
		return ""
	}
	// The times and attempts of a letter count from its arrival.
	f.States, f.AddedAfter, f.AddedBefore, f.MinAttempts, f.MaxAttempts = []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}, nil, nil, 0, nil
	resp, _ := r.tasks.ListTasks(ctx, &v1.ListTasksRequest{Namespace: r.Namespace, Queue: to, PageSize: 1, ScanLimit: glanceTasks, Reverse: true, Filter: f}, seldom)
	if len(resp.GetTasks()) == 0 {
		return ""
	}
	return r.searchURL("tasks", taskquery.Of(f).With("queue", to))
}

func (o operation) removes() bool {
	return o.GetRequest().GetAction() == v1.TaskAction_TASK_ACTION_CANCEL || o.GetRequest().GetAction() == v1.TaskAction_TASK_ACTION_DROP
}

// sampleCondition stands for that of an error group where people read it. It selects nothing. It leaves out the
// sample's values, which would make the group seem narrower than it is.
func sampleCondition(sample string) taskquery.Condition {
	const most = 60
	text := []rune(taskview.Pattern(sample))
	if len(text) > most {
		text = append(text[:most], '…')
	}
	return taskquery.Condition{Name: "errors-such-as", Value: string(text)}
}

// Running, Stopping, Stopped and Failed tell its state. One that is stopping is still running.
func (o operation) Running() bool  { return o.GetEndedAt() == nil }
func (o operation) Stopping() bool { return o.GetState() == v1.Operation_STATE_STOPPING }
func (o operation) Stopped() bool  { return o.GetState() == v1.Operation_STATE_STOPPED }
func (o operation) Failed() bool   { return o.GetState() == v1.Operation_STATE_FAILED }

func (o operation) action() taskAction {
	if i := slices.IndexFunc(taskActions, func(a taskAction) bool { return a.action == o.GetRequest().GetAction() }); i >= 0 {
		return taskActions[i]
	}
	// Another node may know more actions.
	return taskAction{doing: "Changing", did: "Changed", applies: func(taskState) bool { return false }}
}

// Verb says what it does or has done.
func (o operation) Verb() string {
	a := o.action()
	if o.Running() {
		return a.doing
	}
	if o.Failed() && a.action == v1.TaskAction_TASK_ACTION_MOVE {
		return "Tried to move" // Its tasks have come back, or were deleted with their destination.
	}
	return a.did
}

// Counted says what has become of the tasks that it has changed so far. Those of a move may not have arrived.
func (o operation) Counted() string {
	if o.GetRequest().GetToQueue() != "" {
		return "sent"
	}
	return "done"
}

// Mark stands for it in the cookie of dismissed operations.
func (o operation) Mark() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %d", o.GetNamespace(), o.GetQueue(), o.GetId(), o.GetStartedAt().AsTime().UnixNano()))
	return fmt.Sprintf("%x.", sum[:6])
}

// dismissOperation hides the line of an operation that has ended, in this browser.
func dismissOperation(r *request) (*view, error) {
	if mark := r.Form.Get("mark"); strings.Trim(mark, "0123456789abcdef.") == "" {
		marks := mark + r.cookie(dismissedCookie)
		r.setCookie(dismissedCookie, marks[:min(len(marks), dismissedBytes)], int(failureTime.Seconds()))
	}
	return redirect(ownPage(r.Form.Get("next"))), nil
}

// Redrove reports whether it is a redrive.
func (o operation) Redrove() bool {
	return o.GetRequest().GetAction() == v1.TaskAction_TASK_ACTION_REDRIVE
}

// Which describes its filter.
func (o operation) Which() string {
	q := taskquery.Of(o.GetRequest().GetFilter())
	for i, c := range q {
		if c.Name == "error-group" && o.sample != "" {
			q[i] = sampleCondition(o.sample)
		}
	}
	return q.String()
}

// stopOperation asks no question, because whoever stops a change is in a hurry. It leads back to the page with the button:
// that one has just worked, while those about the queue may be unreachable.
func stopOperation(r *request) (*view, error) {
	queue := r.Query.Get("queue")
	resp, err := r.queues.StopOperation(r.ctx, &v1.StopOperationRequest{Namespace: r.Namespace, Queue: queue, Id: r.Query.Get("id")})
	if err != nil {
		return nil, err
	}
	back := ownPage(cmp.Or(r.Form.Get("next"), r.URL("")))
	if o := (operation{Operation: resp.GetOperation()}); !o.Stopping() && !o.Stopped() {
		return r.done(back, "The operation in %s had already ended.", queue), nil
	}
	return r.done(back, "Stopping the operation in %s. Changes that it has made are not undone.", queue), nil
}

// maySearchLike reports whether the caller may search with the filter of an operation. Headers tell what tasks carry.
func (r *request) maySearchLike(op *v1.Operation) bool {
	return len(op.GetRequest().GetFilter().GetHeaders()) == 0 || r.May("payloads", op.GetQueue())
}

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
