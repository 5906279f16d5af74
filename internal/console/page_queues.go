package console

import (
	"cmp"
	"context"
	"html/template"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	diagnosis "github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

const (
	// listedQueues is the length of a page of queues.
	listedQueues = 50
	// callsAtOnce limits the calls of one page that are in progress together.
	callsAtOnce = 4
)

// queueList is the data of the list of queues.
type queueList struct {
	Rows    []queueRow
	Span    show.Span
	Filters []link
	Columns []column
	// Sum has the totals of the rows.
	Sum struct {
		Ready, Delayed, Retrying, Leased, Dead int64
		Added, Completed                       float64
		// Known counts the rows that have all their figures.
		Known int
	}
	// More says that the rows were chosen from more queues, by how much attention they need.
	More bool
	// ByName says that this is a page of all queues, and Next is the token of the next.
	ByName bool
	Next   string
}

type link struct {
	Name, URL string
	Count     int
	Current   bool
}

type column struct {
	Name, URL, Class string
	// Sort is the value of aria-sort.
	Sort string
}

var queueFilters = []struct {
	key, name string
	has       func(queueRow) bool
}{
	{"", "All", func(queueRow) bool { return true }},
	{"behind", "Behind", queueRow.Behind},
	{"failing", "Failing", queueRow.Failing},
	{"paused", "Paused", queueRow.Paused},
	{"unattended", "No workers", queueRow.Unattended},
}

// queueColumns are sorted by their value, the largest first. The state keeps the order of the server.
var queueColumns = []struct {
	key, name, class string
	value            func(queueRow) float64
}{
	{"name", "Name", "", nil},
	{"", "State", "state", nil},
	{"age", "Oldest", "num", func(q queueRow) float64 { return q.Age().Seconds() }},
	{"-", "History", "sp c2", nil},
	{"ready", "Ready", "num c1", func(q queueRow) float64 { return float64(q.Counts.GetReady()) }},
	{"delayed", "Delayed", "num c3", func(q queueRow) float64 { return float64(q.Counts.GetDelayed()) }},
	{"retrying", "Retrying", "num c1", func(q queueRow) float64 { return float64(q.Counts.GetRetrying()) }},
	{"leased", "Leased", "num c3", func(q queueRow) float64 { return float64(q.Counts.GetLeased()) }},
	{"dead", "Dead", "num", func(q queueRow) float64 { return float64(q.Counts.GetDead()) }},
	{"added", "Added/s", "num c2", func(q queueRow) float64 { return q.Explanation.GetAddRate() }},
	{"completed", "Completed/s", "num c2", func(q queueRow) float64 { return q.Explanation.GetCompleteRate() }},
	{"failing", "Failing", "num c2", queueRow.FailShare},
	{"workers", "Workers", "num c3", func(q queueRow) float64 { return float64(q.Explanation.GetWorkers().GetPresent()) }},
}

func queuesPage(r *request) (*view, error) {
	list := &queueList{ByName: r.Query.Has("all")}
	var err error
	if list.ByName {
		err = r.queuesByName(list)
	} else {
		list.Rows, list.More, err = r.queuesByNeed(strings.TrimSpace(r.Query.Get("name")), listedQueues)
	}
	if err != nil {
		return nil, err
	}
	// Each filter shows its count, so all of them are applied and not just the chosen one.
	all := list.Rows
	list.Span = spanOf(all...)
	for _, f := range queueFilters {
		rows := slices.DeleteFunc(slices.Clone(all), func(q queueRow) bool { return !f.has(q) })
		current := r.Query.Get("show") == f.key
		list.Filters = append(list.Filters, link{Name: f.name, URL: r.Here("show", f.key), Count: len(rows), Current: current})
		if current {
			list.Rows = rows
		}
	}
	order := r.Query.Get("sort")
	if list.ByName {
		order = cmp.Or(order, "name")
	}
	for _, c := range queueColumns {
		head := column{Name: c.name, Class: c.class}
		if c.key != "-" {
			head.URL = r.Here("sort", c.key)
		}
		switch {
		case c.key != order:
		case c.key == "name":
			head.Sort = "ascending"
			slices.SortFunc(list.Rows, func(a, b queueRow) int { return strings.Compare(a.Name, b.Name) })
		case c.value != nil:
			slices.SortStableFunc(list.Rows, func(a, b queueRow) int { return cmp.Compare(c.value(b), c.value(a)) })
			fallthrough
		// A column without a value stands for the order in which the rows came.
		default:
			head.Sort = "descending"
		}
		list.Columns = append(list.Columns, head)
	}
	for _, q := range list.Rows {
		// Queues that are unreachable add nothing, which makes the sums lower bounds.
		if q.Counts != nil && !q.Unreached() {
			list.Sum.Known++
		}
		list.Sum.Ready += q.Counts.GetReady()
		list.Sum.Delayed += q.Counts.GetDelayed()
		list.Sum.Retrying += q.Counts.GetRetrying()
		list.Sum.Leased += q.Counts.GetLeased()
		list.Sum.Dead += q.Counts.GetDead()
		list.Sum.Added += q.Explanation.GetAddRate()
		list.Sum.Completed += q.Explanation.GetCompleteRate()
	}
	return page("queues", "Queues", list), nil
}

// queuesByNeed returns the queues that need attention most, with their counts, and whether there are more. Their names
// contain part.
func (r *request) queuesByNeed(part string, limit int32) (rows []queueRow, more bool, err error) {
	list, err := r.queues.ListQueueHistories(r.ctx, &v1.ListQueueHistoriesRequest{Namespace: r.Namespace, Contains: part, Limit: limit})
	if err != nil {
		return nil, false, err
	}
	rows = r.rowsOf(list)
	if part == "" {
		r.queuesLevel = "green"
		for _, q := range rows {
			r.queuesLevel = show.Worse(r.queuesLevel, q.Level())
		}
	}
	// If these are all queues, one call counts their tasks, and loads no partition for that.
	listed := map[string]*v1.ListQueuesResponse_Entry{}
	if part == "" && !list.GetMore() && !slices.ContainsFunc(rows, queueRow.Unreached) {
		all, _ := r.queues.ListQueues(r.ctx, &v1.ListQueuesRequest{Namespace: r.Namespace, PageSize: limit})
		for _, e := range all.GetQueues() {
			listed[e.GetQueue().GetName()] = e
		}
	}
	for i, q := range rows {
		rows[i].Counts, rows[i].Record = listed[q.Name].GetCounts(), listed[q.Name].GetQueue()
	}
	r.countRows(rows)
	return rows, list.GetMore(), nil
}

// countRows fills in the counts that rows lack.
func (r *request) countRows(rows []queueRow) {
	each(rows, func(q *queueRow) {
		// A queue that is unreachable would only make the page wait once more.
		if q.Counts == nil && !q.Unreached() {
			d, _ := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: q.Name})
			q.Counts, q.Record = d.GetCounts(), d.GetQueue()
		}
	})
}

// queuesByName fills in a page of all queues. While one of them is unreachable, it falls back on the list by need.
func (r *request) queuesByName(list *queueList) error {
	var resp *v1.ListQueuesResponse
	part, err := r.allOrReach(func(ctx context.Context) (err error) {
		resp, err = r.queues.ListQueues(ctx, &v1.ListQueuesRequest{Namespace: r.Namespace, PageSize: listedQueues, PageToken: r.Query.Get("page")})
		return err
	})
	if part != nil {
		list.Rows, list.More, list.ByName = part.rows, part.more, false
		r.countRows(list.Rows)
		return nil
	}
	for _, e := range resp.GetQueues() {
		list.Rows = append(list.Rows, queueRow{Name: e.GetQueue().GetName(), Counts: e.GetCounts(), Record: e.GetQueue()})
	}
	each(list.Rows, func(q *queueRow) { _ = r.explainQueue(q) }) // The row says that it is unreachable.
	list.Next = resp.GetNextPageToken()
	return err
}

// explainQueue fills in the explanation and the last hour of a queue.
func (r *request) explainQueue(q *queueRow) error {
	explained, err := r.queues.ExplainQueue(r.ctx, &v1.ExplainQueueRequest{Namespace: r.Namespace, Queue: q.Name})
	if err != nil {
		return err
	}
	// The present is of use without the past.
	history, _ := r.queues.GetQueueHistory(r.ctx, &v1.GetQueueHistoryRequest{Namespace: r.Namespace, Queue: q.Name})
	q.Explanation, q.hour = explained.GetExplanation(), hourOf(history.GetMinutes(), r.Now)
	return nil
}

// each calls f for all items, a few at a time.
func each[T any](items []T, f func(*T)) {
	var group errgroup.Group
	group.SetLimit(callsAtOnce)
	for i := range items {
		group.Go(func() error { f(&items[i]); return nil })
	}
	_ = group.Wait() // None fails.
}

// failingShare is the share of failed attempts at which a number is highlighted.
const failingShare = 0.05

// hour has the minutes of a queue at their places on the time axis. Those without a record are nil.
type hour [show.Minutes]*v1.QueueMinute

func hourOf(minutes []*v1.QueueMinute, now time.Time) (h hour) {
	for _, m := range minutes {
		if ago := int(now.Sub(m.GetStart().AsTime()) / time.Minute); ago >= 0 && ago < len(h) {
			h[len(h)-1-ago] = m
		}
	}
	return h
}

// spanOf returns the time axis that fits what is recorded of some queues.
func spanOf(rows ...queueRow) show.Span {
	steps := 0
	for _, q := range rows {
		if i := slices.IndexFunc(q.hour[:], func(m *v1.QueueMinute) bool { return m != nil }); i >= 0 {
			steps = max(steps, len(q.hour)-i)
		}
	}
	return show.Fit(steps)
}

// queueRow is what lists know about a queue.
type queueRow struct {
	Name string
	// Explanation is nil if the queue is unreachable, and Error then says why.
	Explanation *v1.QueueExplanation
	Error       string
	// Counts is nil if they are unknown.
	Counts *v1.QueueCounts
	// Record is nil if it is unknown. It says who has paused the queue.
	Record *v1.Queue
	hour   hour
}

// AwaitsMove reports whether the queue should stay paused until a move out of it has finished.
func (q queueRow) AwaitsMove() bool {
	return slices.ContainsFunc(q.Explanation.GetFindings(), func(f *v1.Finding) bool {
		return slices.ContainsFunc(f.GetRemedies(), func(m *v1.WaitReason_Remedy) bool { return m.GetAction() == string(diagnosis.AwaitMove) })
	})
}

func (r *request) rowsOf(list *v1.ListQueueHistoriesResponse) []queueRow {
	rows := make([]queueRow, len(list.GetQueues()))
	for i, e := range list.GetQueues() {
		rows[i] = queueRow{Name: e.GetQueue(), Explanation: e.GetExplanation(), Error: e.GetError(), hour: hourOf(e.GetMinutes(), r.Now)}
	}
	return rows
}

// Age is how long the oldest ready task has waited.
func (q queueRow) Age() time.Duration { return q.Explanation.GetBacklogAge().AsDuration() }

// Behind, Paused and Unattended say what the explanation has found.
func (q queueRow) Behind() bool     { return q.Explanation.GetBehind() }
func (q queueRow) Paused() bool     { return q.because(v1.QueueExplanation_CAUSE_PAUSED) }
func (q queueRow) Unattended() bool { return q.because(v1.QueueExplanation_CAUSE_NO_WORKERS) }

// BackingOff and Retrying say that tasks are late for a reason that ends by itself: a hold, or the waits between attempts.
func (q queueRow) BackingOff() bool { return q.because(v1.QueueExplanation_CAUSE_BACKING_OFF) }
func (q queueRow) Retrying() bool   { return q.because(v1.QueueExplanation_CAUSE_RETRYING) }

// Hindered reports whether that is so for any task, even if the queue as a whole is on time.
func (q queueRow) Hindered() bool {
	return q.found(diagnosis.TasksRetrying) || q.found(diagnosis.KeysBackingOff)
}

// Stuck reports whether tasks cannot end or start without somebody's help. Such a queue need not be behind, because only
// ready tasks count for that.
func (q queueRow) Stuck() bool {
	return q.because(v1.QueueExplanation_CAUSE_STALLED) || q.because(v1.QueueExplanation_CAUSE_BLOCKED)
}

// Losing reports whether tasks have lately expired or died in a queue that would otherwise seem to be on time.
func (q queueRow) Losing() bool { return q.because(v1.QueueExplanation_CAUSE_EXPIRED) || q.Died() }

// Died reports whether failures that have stopped have left dead tasks.
func (q queueRow) Died() bool { return q.found(diagnosis.RecentFailures) }

// OnlyDead reports whether the queue has nothing but dead tasks.
func (q queueRow) OnlyDead() bool {
	all := q.Explanation.GetFindings()
	return len(all) > 0 && all[0].GetCause() == string(diagnosis.TasksDead)
}

func (q queueRow) found(cause diagnosis.Cause) bool {
	return slices.ContainsFunc(q.Explanation.GetFindings(), func(f *v1.Finding) bool { return f.GetCause() == string(cause) })
}

// Unreached reports whether a partition of the queue has not answered.
func (q queueRow) Unreached() bool { return q.Explanation == nil }

// Limited reports whether a limit of the queue holds its tasks back.
func (q queueRow) Limited() bool {
	return q.because(v1.QueueExplanation_CAUSE_RATE_LIMIT) || q.because(v1.QueueExplanation_CAUSE_CONCURRENCY_LIMIT)
}

func (q queueRow) because(cause v1.QueueExplanation_Cause) bool {
	return q.Explanation.GetCause() == cause
}

// Level returns the level of the queue, or "" if all is well.
func (q queueRow) Level() string {
	switch {
	case q.Unreached():
		return "red"
	case q.Behind() && q.Age() > show.VeryLate, q.MostlyFailing():
		return "orange"
	case q.Behind(), q.Failing(), q.Stuck(), q.Losing(), q.BackingOff(), q.Retrying():
		return "yellow"
	}
	return ""
}

// State returns the state of the queue in a word or two.
func (q queueRow) State() string {
	switch {
	case q.Unreached():
		return "Unreachable"
	case q.Paused():
		return "Paused"
	case q.BackingOff():
		return "Backing off"
	case q.MostlyFailing():
		return "Failing"
	case q.Behind() && q.because(v1.QueueExplanation_CAUSE_RATE_LIMIT):
		return "Rate limited"
	case q.Behind():
		return "Behind"
	case q.Stuck():
		return "Stuck"
	case q.Failing():
		return "Failing"
	case q.Losing():
		return "Losing tasks"
	case q.Retrying():
		return "Retrying"
	case q.Unattended():
		return "No workers"
	case q.because(v1.QueueExplanation_CAUSE_DEAD_LETTERS):
		return "Dead letters"
	case q.OnlyDead():
		return "Dead tasks"
	}
	return "On time"
}

// Cause returns why tasks wait, to begin a sentence with.
func (q queueRow) Cause() string { return capital(q.Summary()) }

// Summary is the server's summary, with durations in the console's format.
func (q queueRow) Summary() string { return show.Spans(q.Explanation.GetSummary()) }

// onset says what happened when the queue fell behind, for the mark on a plot.
func (q queueRow) onset() string {
	switch q.Explanation.GetCause() {
	case v1.QueueExplanation_CAUSE_WORKERS_GONE:
		return "workers leave"
	case v1.QueueExplanation_CAUSE_SLOWER_TASKS:
		return "tasks slow down"
	case v1.QueueExplanation_CAUSE_MORE_ADDED:
		return "add rate rises"
	case v1.QueueExplanation_CAUSE_FAILURES:
		return "attempts fail"
	case v1.QueueExplanation_CAUSE_BACKING_OFF:
		return "backs off"
	}
	return "falls behind"
}

// Waits returns the age for a table, and AgeClass the class that marks it.
func (q queueRow) Waits() string {
	if q.Explanation.GetReady() == 0 {
		return "–"
	}
	return show.Duration(q.Age())
}

func (q queueRow) AgeClass() string {
	if q.Paused() || q.because(v1.QueueExplanation_CAUSE_DEAD_LETTERS) {
		return ""
	}
	return ageClass(q.Age())
}

func ageClass(age time.Duration) string {
	switch {
	case age > show.VeryLate:
		return "t-bad"
	case age > show.Late:
		return "t-late"
	}
	return ""
}

// FailShare returns the share of the attempts that fail at present.
func (q queueRow) FailShare() float64 {
	if e := q.Explanation; e.GetFailRate() > 0 {
		return e.GetFailRate() / (e.GetFailRate() + e.GetCompleteRate())
	}
	return 0
}

// FailsOften reports whether that share deserves a look.
func (q queueRow) FailsOften() bool { return q.FailShare() >= failingShare }

// Failing reports whether the server has found failing attempts, even if no task waits because of them.
func (q queueRow) Failing() bool {
	return q.because(v1.QueueExplanation_CAUSE_FAILURES) || q.found(diagnosis.AttemptsFailing)
}

// MostlyFailing reports whether more attempts fail than succeed.
func (q queueRow) MostlyFailing() bool { return q.Failing() && q.FailShare() > 0.5 }

// Strip draws the age, and marks the minutes in which most attempts failed.
func (q queueRow) Strip(span show.Span) template.HTML {
	var bars [show.Minutes]show.Bar
	for i, m := range q.hour {
		switch {
		case m == nil:
		case q.Paused() && m.GetStart().AsTime().Add(time.Minute).After(q.Record.GetPausedAt().AsTime()):
			bars[i] = show.Bar{Height: 1, Class: 'p'}
		case m.GetFailed() > m.GetCompleted() && m.GetBacklogAge().AsDuration() <= show.Late:
			bars[i] = failureBar(float64(m.GetFailed()) / float64(m.GetFailed()+m.GetCompleted()))
		case m.GetReady()+m.GetAdded()+m.GetCompleted()+m.GetFailed() > 0:
			bars[i] = show.AgeBar(m.GetBacklogAge().AsDuration())
		}
	}
	// The history lags by some seconds, and the newest bar must agree with the number beside it.
	if e := q.Explanation; q.Paused() {
		bars[len(bars)-1] = show.Bar{Height: 1, Class: 'p'}
	} else if q.MostlyFailing() && q.Age() <= show.Late {
		bars[len(bars)-1] = failureBar(q.FailShare())
	} else if e.GetReady() > 0 || e.GetAddRate()+e.GetCompleteRate() > 0 {
		bars[len(bars)-1] = show.AgeBar(q.Age())
	}
	return span.Strip("Oldest wait over the last "+span.String()+", now "+show.Duration(q.Age()), &bars)
}

func failureBar(share float64) show.Bar { return show.Bar{Height: share, Class: 'd'} }
