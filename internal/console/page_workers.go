package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// workedQueues limits the queues whose workers a page shows, and seenLeases the tasks that it reads of each.
	workedQueues = 20
	seenLeases   = 500
	// timedLeases limits the tasks for which a page asks since when they are held, which takes a call for each.
	timedLeases   = 200
	listedWorkers = 25
	// shownLeases is the number of squares in a row, and of tasks below it.
	shownLeases = 24
	// A worker is gone if it holds nothing and has not polled for goneAfter. A task is held for long from heldLong on.
	goneAfter = 30 * time.Second
	heldLong  = 20 * time.Second
)

// workerList is the data of the page of workers.
type workerList struct {
	Rows    []*workerRow
	Filters []link
	// Missed has the queues whose tasks wait because workers are missing.
	Missed []queueRow
	// Present counts the workers that are not gone, and Held their tasks.
	Present int
	Held    tally
	Partial bool
	// The rows are From to To of Total. Back and Next are the addresses of other pages.
	From, To, Total int
	Back, Next      string
}

// workerRow is a worker in one queue.
type workerRow struct {
	Name, Queue string
	// Poller is nil if the worker holds tasks, but has not polled lately.
	Poller *v1.Poller
	// Leases has the one that is held longest first.
	Leases []*heldTask
	Gone   bool
	Open   bool
	Toggle string
}

type heldTask struct {
	*v1.Task
	// For is how long it has been held, or 0 if that is not known.
	For time.Duration
}

// Class marks a task that is held for long.
func (t *heldTask) Class() string {
	switch {
	case t.For > show.Late:
		return "c"
	case t.For > heldLong:
		return "b"
	}
	return "a"
}

// Longest returns for how long it has held its oldest task.
func (w *workerRow) Longest() time.Duration {
	if len(w.Leases) == 0 {
		return 0
	}
	return w.Leases[0].For
}

// Slow reports whether it has held a task for more than a minute.
func (w *workerRow) Slow() bool { return w.Longest() > show.Late }

// Shown returns the tasks for which there is room.
func (w *workerRow) Shown() []*heldTask { return w.Leases[:min(len(w.Leases), shownLeases)] }

// X returns the position of a square.
func (*workerRow) X(i int) int { return 11 * i }

// queueWorkers is what was found out about one queue.
type queueWorkers struct {
	queueRow
	workers    []*workerRow
	incomplete bool
}

func workersPage(r *request) (*view, error) {
	list := &workerList{}
	var queues []queueWorkers
	if name := r.Query.Get("queue"); name != "" {
		queues = []queueWorkers{{queueRow: queueRow{Name: name}}}
		if err := r.explainQueue(&queues[0].queueRow); err != nil {
			return nil, err
		}
	} else {
		resp, err := r.queues.ListQueueHistories(r.ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Limit: workedQueues}, r.seldom())
		if err != nil {
			return nil, err
		}
		list.Partial = resp.GetMore()
		for _, q := range r.rowsOf(resp) {
			queues = append(queues, queueWorkers{queueRow: q})
		}
	}
	each(queues, r.findWorkers)
	var all []*workerRow
	present := map[string]bool{}
	for _, q := range queues {
		if q.because(v1.QueueExplanation_CAUSE_WORKERS_GONE) || q.Unattended() {
			list.Missed = append(list.Missed, q.queueRow)
		}
		list.Held.AtLeast = list.Held.AtLeast || q.incomplete
		for _, w := range q.workers {
			all, list.Held.N = append(all, w), list.Held.N+int64(len(w.Leases))
			if !w.Gone {
				present[w.Name] = true
			}
		}
	}
	list.Present = len(present)
	all = slices.DeleteFunc(all, func(w *workerRow) bool { return !strings.Contains(w.Name, strings.TrimSpace(r.Query.Get("name"))) })
	r.timeLeases(all)
	r.arrangeWorkers(list, all)
	return page("workers", "Workers", list), nil
}

// findWorkers joins the pollers of a queue with its leased tasks.
func (r *request) findWorkers(q *queueWorkers) {
	// A queue that is out of reach would only make the page wait once more.
	if q.incomplete = q.Explanation == nil; q.incomplete {
		return
	}
	d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: q.Name}, r.seldom())
	var leased *v1.ListTasksResponse
	if d.GetCounts().GetLeased() > 0 {
		leased, err = r.tasks.ListTasks(r.ctx, &v1.ListTasksRequest{
			Namespace: r.Namespace, Queue: q.Name, PageSize: seenLeases, Filter: &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_LEASED}},
		}, r.seldom())
	}
	q.incomplete = err != nil || leased.GetNextPageToken() != ""
	byName := map[string]*workerRow{}
	worker := func(name string) *workerRow {
		if byName[name] == nil {
			byName[name] = &workerRow{Name: name, Queue: q.Name}
			q.workers = append(q.workers, byName[name])
		}
		return byName[name]
	}
	for _, p := range d.GetPollers() {
		// Without all leases, a silent worker may just be busy.
		w := worker(p.GetIdentity())
		w.Poller, w.Gone = p, !q.incomplete && p.GetWaiting() == 0 && r.Now.Sub(p.GetLastPollAt().AsTime()) > goneAfter
	}
	for _, t := range leased.GetTasks() {
		w := worker(t.GetWorkerIdentity())
		w.Leases, w.Gone = append(w.Leases, &heldTask{Task: t}), false
	}
}

// timeLeases finds out for how long tasks have been held: all of them if they are few, and otherwise those of the open row.
func (r *request) timeLeases(workers []*workerRow) {
	var all, open []*heldTask
	for _, w := range workers {
		key := w.Queue + " " + w.Name
		w.Open, w.Toggle = r.Query.Get("open") == key && len(w.Leases) > 0, r.Here("open", key)
		if all = append(all, w.Leases...); w.Open {
			open, w.Toggle = w.Shown(), r.Here("open", "")
		}
	}
	if len(all) > timedLeases {
		all = open
	}
	each(all, func(held **heldTask) {
		t := *held
		resp, _ := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: t.Queue, Id: t.Id, Key: t.Key}, r.seldom())
		// The task may have ended or gone to another worker since it was listed.
		for _, a := range resp.GetTask().GetAttempts() {
			if a.GetNumber() == t.Attempt && a.GetOutcome() == v1.Attempt_OUTCOME_RUNNING {
				t.For = max(r.Now.Sub(a.GetStartedAt().AsTime()), time.Millisecond)
			}
		}
	})
	for _, w := range workers {
		slices.SortStableFunc(w.Leases, func(a, b *heldTask) int { return cmp.Compare(b.For, a.For) })
	}
}

// arrangeWorkers filters, sorts and pages the rows.
func (r *request) arrangeWorkers(list *workerList, all []*workerRow) {
	// Apart from the slow ones the order is by name, so that rows stay where they are while the page is open.
	slices.SortFunc(all, func(a, b *workerRow) int {
		if a.Slow() || b.Slow() {
			return cmp.Compare(b.Longest(), a.Longest())
		}
		return cmp.Or(strings.Compare(a.Queue, b.Queue), strings.Compare(a.Name, b.Name))
	})
	for _, f := range []struct {
		key, name string
		has       func(*workerRow) bool
	}{
		{"", "Present", func(w *workerRow) bool { return !w.Gone }},
		{"slow", "Holding over 1 min", (*workerRow).Slow},
		{"gone", "Gone", func(w *workerRow) bool { return w.Gone }},
	} {
		rows := slices.DeleteFunc(slices.Clone(all), func(w *workerRow) bool { return !f.has(w) })
		current := r.Query.Get("show") == f.key
		list.Filters = append(list.Filters, link{Name: f.name, URL: r.Here("show", f.key, "skip", ""), Count: len(rows), Current: current})
		if current {
			list.Rows = rows
		}
	}
	skip, _ := strconv.Atoi(r.Query.Get("skip"))
	list.Total = len(list.Rows)
	skip = min(max(skip, 0), list.Total)
	list.From, list.To = skip+1, min(skip+listedWorkers, list.Total)
	list.Rows = list.Rows[skip:list.To]
	if skip > 0 {
		list.Back = r.Here("skip", strconv.Itoa(max(skip-listedWorkers, 0)))
	}
	if list.To < list.Total {
		list.Next = r.Here("skip", strconv.Itoa(list.To))
	}
}

func askEndPolls(r *request) (*question, error) {
	queue := r.Query.Get("queue")
	return &question{
		Title: "End the polls of " + r.Query.Get("worker") + "?", Button: "End its polls", Facts: []fact{{"Queue", queue}}, Back: r.URL("workers"),
		Text: "Its waiting polls return, and new ones are refused for 30 seconds. It keeps the tasks that it holds.",
	}, r.need("manage", queue)
}

func endPolls(r *request) (*view, error) {
	worker := r.Query.Get("worker")
	resp, err := r.queues.EndWorkerPolls(r.ctx, &v1.EndWorkerPollsRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Identity: worker})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("workers"), "Ended %s of %s.", show.Plural(int64(resp.GetEnded()), "poll"), worker), nil
}
