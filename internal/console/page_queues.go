package console

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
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
	{"-", "Last hour", "sp c2", nil},
	{"ready", "Ready", "num c1", func(q queueRow) float64 { return float64(q.Counts.GetReady()) }},
	{"delayed", "Delayed", "num c3", func(q queueRow) float64 { return float64(q.Counts.GetDelayed()) }},
	{"retrying", "Retrying", "num c3", func(q queueRow) float64 { return float64(q.Counts.GetRetrying()) }},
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
