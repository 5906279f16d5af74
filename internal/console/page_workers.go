package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// workedQueues limits the queues whose workers a page shows, and seenLeases the tasks that it reads for an open row.
	workedQueues  = 20
	seenLeases    = 500
	listedWorkers = 25
	// shownLeases is the number of squares in a row, and of tasks below it. At first, only fewLeases are listed.
	shownLeases = 24
	fewLeases   = 3
	// A worker is gone if it holds nothing and has not polled for goneAfter, or its polls were ended.
	// A task is held for long from heldLong on.
	goneAfter = 30 * time.Second
	heldLong  = 20 * time.Second
)

// workerList is the data of the page of workers.
type workerList struct {
	Rows    []*workerRow
	Filters []link
	// Missed has the queues whose tasks wait because workers are missing.
	Missed []queueWorkers
	// Stranded has those in which silent workers hold tasks.
	Stranded []queueWorkers
	// Present counts the workers that are neither gone nor silent, and Held their tasks.
	Present int
	Held    tally
	// Partial says that there are more queues.
	Partial   bool
	Unreached unreached
	// The rows are From to To of Total. Back and Next are the addresses of other pages.
	From, To, Total int
	Back, Next      string
}

// Heading is the verdict of the page.
func (l *workerList) Heading() string {
	if len(l.Missed) == 0 && len(l.Stranded) > 0 {
		return "Silent workers hold tasks"
	} else if len(l.Missed) == 0 {
		return "Workers"
	} else if len(l.Missed) > 1 {
		return strconv.Itoa(len(l.Missed)) + " queues are short of workers"
	}
	switch q := l.Missed[0]; len(q.Gone) {
	case 0:
		return q.Name + " is short of workers"
	case 1:
		return "One worker of " + q.Name + " is gone"
	default:
		return show.Count(int64(len(q.Gone))) + " workers of " + q.Name + " are gone"
	}
}

// workerRow is a worker in one queue.
type workerRow struct {
	*v1.Poller
	Queue string
	Gone  bool
	// Tasks are listed if the row is Open, the one that is held longest first. Toggle opens or closes it.
	Tasks  []*heldTask
	Open   bool
	Toggle string
}

type heldTask struct {
	*v1.Task
	// Since is when it was leased, and For how long ago that is. Both are zero if that is unknown.
	Since time.Time
	For   time.Duration
}

// Slow reports whether it has been held for more than a minute.
func (t *heldTask) Slow() bool { return t.For > show.Late }

// Places returns how many tasks it holds or asks for.
func (w *workerRow) Places() int { return int(w.GetLoad().GetHeld()) + int(w.GetLoad().GetFree()) }

// Longest returns for how long it has held its oldest task.
func (w *workerRow) Longest() time.Duration {
	if ages := w.GetLoad().GetHeldMillis(); len(ages) > 0 {
		return time.Duration(ages[0]) * time.Millisecond
	}
	return 0
}

// Slow reports whether it has held a task for more than a minute.
func (w *workerRow) Slow() bool { return w.Longest() > show.Late }

// Silent reports whether it has given no sign of life for any of its tasks, and asks for no others.
func (w *workerRow) Silent() bool {
	return w.GetWaiting() == 0 && w.GetLoad().GetSilent() > 0 && w.GetLoad().GetSilent() == w.GetLoad().GetHeld()
}

// Unlisted returns the number of its tasks that the open row does not list.
func (w *workerRow) Unlisted() int { return max(int(w.GetLoad().GetHeld())-len(w.Tasks), 0) }

// Cells returns the classes of its squares: one for each task, and then one for each free place, as far as there is room.
func (w *workerRow) Cells() (cells []string) {
	for _, millis := range w.GetLoad().GetHeldMillis() {
		switch age := time.Duration(millis) * time.Millisecond; {
		case age > show.Late:
			cells = append(cells, "c")
		case age > heldLong:
			cells = append(cells, "b")
		default:
			cells = append(cells, "a")
		}
	}
	for len(cells) < min(w.Places(), shownLeases) {
		cells = append(cells, "free")
	}
	return cells
}

// X returns the position of a square.
func (*workerRow) X(i int) int { return 11 * i }

// queueWorkers is what was found out about one queue.
type queueWorkers struct {
	queueRow
	// Gone are the workers that are gone, by name. Their last polls were From to To, and they have Lost so many leases.
	Gone     []*workerRow
	From, To time.Time
	Lost     int64

	workers []*workerRow
	// incomplete says that it may have further workers, and silent that it has not answered.
	incomplete, silent bool
}

// Names names the workers that are gone, or the first of them.
func (q queueWorkers) Names() string {
	const named = 3
	var names []string
	for _, w := range q.Gone[:min(len(q.Gone), named)] {
		names = append(names, cmp.Or(w.GetIdentity(), "(no name)"))
	}
	if more := len(q.Gone) - named; more > 0 {
		names = append(names, show.Count(int64(more))+" more")
	}
	return listed(names)
}

// listed joins words as a sentence does: "a, b and c".
func listed(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}

// Within returns how far apart the last polls of those that are gone were, or 0 if they did not go together.
func (q queueWorkers) Within() time.Duration {
	if d := q.To.Sub(q.From); d < time.Minute {
		return d.Truncate(time.Second) + time.Second
	}
	return 0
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
		// Workers that are missed because they are silent get one banner, which leads to their tasks.
		if q.Explanation.GetSilent() != nil {
			list.Stranded = append(list.Stranded, q)
		} else if q.because(v1.QueueExplanation_CAUSE_WORKERS_GONE) || q.Unattended() {
			list.Missed = append(list.Missed, q)
		}
		if q.silent {
			list.Unreached = append(list.Unreached, q.Name)
		}
		list.Held.AtLeast = list.Held.AtLeast || q.incomplete
		for _, w := range q.workers {
			all, list.Held.N = append(all, w), list.Held.N+int64(w.GetLoad().GetHeld()-w.GetLoad().GetSilent())
			if !w.Gone && !w.Silent() {
				present[w.GetIdentity()] = true
			}
		}
	}
	list.Present = len(present)
	all = slices.DeleteFunc(all, func(w *workerRow) bool {
		return !strings.Contains(w.GetIdentity(), strings.TrimSpace(r.Query.Get("name")))
	})
	r.arrangeWorkers(list, all)
	for _, w := range list.Rows {
		key := w.Queue + " " + w.GetIdentity()
		if w.Open = r.Query.Get("open") == key && w.GetLoad().GetHeld() > 0; w.Open {
			key, w.Tasks = "", r.heldTasks(w)
		}
		w.Toggle = r.Here("open", key, "all", "")
	}
	return page("workers", "Workers", list), nil
}

// findWorkers asks a queue for its workers.
func (r *request) findWorkers(q *queueWorkers) {
	// A queue that is unreachable would only make the page wait once more.
	if q.Unreached() {
		q.incomplete, q.silent = true, true
		return
	}
	d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: q.Name, IncludeWorkers: true}, r.seldom())
	q.silent = err != nil && unsure(err)
	// A partition lists only its share of very many workers.
	q.incomplete = err != nil || slices.ContainsFunc(d.GetPartitions(), func(p *v1.PartitionDescription) bool {
		return len(p.GetPollers()) >= max(1, api.DescribedPollers/len(d.GetPartitions())/2)
	})
	for _, p := range d.GetPollers() {
		last := p.GetLastPollAt().AsTime()
		away := p.GetLoad().GetPollsEnded() || r.Now.Sub(last) > goneAfter
		w := &workerRow{Poller: p, Queue: q.Name, Gone: away && p.GetLoad().GetHeld() == 0 && p.GetWaiting() == 0}
		if q.workers = append(q.workers, w); !w.Gone {
			continue
		}
		if len(q.Gone) == 0 || last.Before(q.From) {
			q.From = last
		}
		if last.After(q.To) {
			q.To = last
		}
		q.Gone, q.Lost = append(q.Gone, w), q.Lost+int64(p.GetLoad().GetLostLeases())
	}
}

// heldTasks returns the tasks of an open row. If they cannot be read, the row still links to the queue's.
func (r *request) heldTasks(w *workerRow) (tasks []*heldTask) {
	filter := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_LEASED}}
	if w.GetIdentity() != "" {
		filter.Workers = []string{w.GetIdentity()}
	}
	leased, _ := r.tasks.ListTasks(r.ctx, &v1.ListTasksRequest{Namespace: r.Namespace, Queue: w.Queue, PageSize: seenLeases, Filter: filter}, r.seldom())
	for _, t := range leased.GetTasks() {
		if t.GetWorkerIdentity() == w.GetIdentity() && len(tasks) < shownLeases {
			tasks = append(tasks, &heldTask{Task: t})
		}
	}
	each(tasks, func(held **heldTask) {
		t := *held
		resp, _ := r.tasks.GetTask(r.ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: t.Queue, Id: t.Id, Key: t.Key}, r.seldom())
		// The task may have ended or gone to another worker since it was listed.
		for _, a := range resp.GetTask().GetAttempts() {
			if a.GetNumber() == t.Attempt && a.GetOutcome() == v1.Attempt_OUTCOME_RUNNING {
				t.Since = a.GetStartedAt().AsTime()
				t.For = max(r.Now.Sub(t.Since), time.Millisecond)
			}
		}
	})
	slices.SortStableFunc(tasks, func(a, b *heldTask) int { return cmp.Compare(b.For, a.For) })
	if !r.Query.Has("all") {
		return tasks[:min(len(tasks), fewLeases)]
	}
	return tasks
}

// arrangeWorkers filters, sorts and pages the rows.
func (r *request) arrangeWorkers(list *workerList, all []*workerRow) {
	// Apart from those that hold a task for long, the order is by name, so that rows stay where they are while the page is open.
	slices.SortFunc(all, func(a, b *workerRow) int {
		if a.Longest() > heldLong || b.Longest() > heldLong {
			return cmp.Compare(b.Longest(), a.Longest())
		}
		return cmp.Or(strings.Compare(a.Queue, b.Queue), strings.Compare(a.GetIdentity(), b.GetIdentity()))
	})
	present := "Polling"
	if slices.ContainsFunc(all, (*workerRow).Silent) {
		present = "Polling or silent"
	}
	for _, f := range []struct {
		key, name string
		has       func(*workerRow) bool
	}{
		{"", present, func(w *workerRow) bool { return !w.Gone }},
		{"slow", "Slow", (*workerRow).Slow},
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
		Text: "This stops the worker for good if it is “switchyard work” or uses the Go SDK: it exits when its next poll is refused, " +
			"and must be restarted. Other workers may keep trying. The server ends its waiting polls and rejects new ones for 30 seconds. Its leases are not affected.",
		Grave: true,
	}, r.need("manage", queue)
}

func endPolls(r *request) (*view, error) {
	worker := r.Query.Get("worker")
	resp, err := r.queues.EndWorkerPolls(r.ctx, &v1.EndWorkerPollsRequest{Namespace: r.Namespace, Queue: r.Query.Get("queue"), Identity: worker})
	if err != nil {
		return nil, err
	}
	return r.done(r.URL("workers"), "Ended %s of %s. If the worker exits, it has to be started again.", show.Plural(int64(resp.GetEnded()), "poll"), worker), nil
}
