package console

import (
	"cmp"
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

const (
	// boardQueues is the number of queues on the overview, namedQueues that in its verdict, and failingQueues that
	// under "Failures".
	boardQueues   = 20
	namedQueues   = 3
	failingQueues = 4
	// sampledFailures is how many failed tasks are read to find a queue's most frequent error.
	sampledFailures = 200
)

// seldom is for calls that read many rows, and whose answers change slowly.
var seldom = maxAge{age: 15 * time.Second}

// overview is the data of the first page.
type overview struct {
	Heading string
	// Named are the queues that the verdict is about, and Rest what it says about the others.
	Named []queueRow
	Rest  string
	// Unreached says that some queues are unreachable, so totals are too low.
	Unreached    bool
	Rows         []queueRow
	More         bool
	Flow         *flow
	Ready, Rates show.Plot
	Fails        []failingQueue
	Dead         int64
	// Store is nil for those who may not see it.
	Store *v1.DescribeStoreResponse
}

// failingQueue is a queue in which attempts have failed within the last hour.
type failingQueue struct {
	Name  string
	Share float64
	Strip template.HTML
	// Error is the most frequent one among its dead and retrying tasks, and Kind the most frequent kind with it.
	Error, Kind string
	// Instead says why there is no such error.
	Instead string
}

func overviewPage(r *request) (*view, error) {
	if !r.May("read") && r.May("operate") {
		return redirect(r.URL("cluster")), nil
	}
	rows, more, err := r.queuesByNeed("", boardQueues)
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 && r.May("add", firstQueue) {
		return redirect(r.URL("start")), nil
	}
	o := &overview{Rows: rows, More: more, Flow: flowOf(rows...)}
	o.Fails = r.failing(rows, o.Flow.Span)
	o.judge()
	for _, q := range rows {
		o.Dead += q.Counts.GetDead()
	}
	plot := show.Plot{Span: o.Flow.Span, Height: 130, Axis: true, Now: r.Now}
	if len(rows) > 0 && rows[0].Behind() && !rows[0].Explanation.GetSinceOrEarlier() {
		plot.Mark = rows[0].Explanation.GetSince().AsTime().In(r.Now.Location())
		plot.MarkText = plot.Mark.Format("15:04")
	}
	o.Rates = o.Flow.ratesPlot(plot)
	if !plot.Mark.IsZero() {
		plot.MarkText += " " + rows[0].Name + ": " + rows[0].onset()
	}
	o.Ready = o.Flow.readyPlot(plot)
	if r.May("operate") {
		o.Store = r.store()
	}
	if share := shareUnreached(o.Store); o.Unreached && share != "" {
		o.Heading = share + " of the store cannot be reached"
	}
	return page("overview", o.Heading, o), nil
}

// judge writes the verdict, which leads with the problem of the first row, because the server ranks them by harm.
func (o *overview) judge() {
	having := func(has func(queueRow) bool) []queueRow {
		return slices.DeleteFunc(slices.Clone(o.Rows), func(q queueRow) bool { return !has(q) })
	}
	troubled := having(func(q queueRow) bool { return q.trouble() != "" })
	found := having(queueRow.Unreached)
	if o.Unreached = len(found) > 0; !o.Unreached && len(troubled) > 0 {
		found = having(func(q queueRow) bool { return q.trouble() == troubled[0].trouble() })
	}
	one, many := "cannot be reached", "cannot be reached"
	if !o.Unreached && len(found) > 0 {
		one, many = "is "+found[0].trouble(), "are "+found[0].trouble()
	}
	n, all := len(found), len(o.Rows)
	if n == 1 {
		many = one
	}
	switch {
	case all == 0:
		o.Heading, o.Rest = "Overview", "You have no queues in this namespace."
		return
	case n == 0:
		o.Heading, o.Rest = "Overview", "No queues are behind."
		return
	case all == 1:
		o.Heading = "The queue " + one
	case o.More && (n == all || len(troubled) == all): // Only a queue without trouble shows that the ranking has no more with it.
		o.Heading = "At least " + text.Counted(n, "queue "+one, "queues "+many)
	case n == all && n == 2:
		o.Heading = "Both queues " + many
	case n == all:
		o.Heading = "All " + word(n) + " queues " + many
	case o.More && n == 1:
		o.Heading = "One queue " + one
	case o.More:
		o.Heading = word(n) + " queues " + many
	default:
		o.Heading = fmt.Sprintf("%s of %s queues %s", word(n), word(all), many)
	}
	o.Heading = capital(o.Heading)
	// Smaller problems are mentioned too.
	if !o.Unreached {
		for _, trouble := range []string{"behind", "stuck", "failing", "losing tasks", "backing off", "retrying"} {
			if also := having(func(q queueRow) bool { return q.trouble() == trouble }); len(also) > 0 && found[0].trouble() != trouble {
				o.Heading += ", " + word(len(also)) + map[bool]string{true: " is ", false: " are "}[len(also) == 1] + trouble
			}
		}
		found, n = troubled, len(troubled)
	}
	o.Named = found[:min(n, namedQueues)]
	others := having(func(q queueRow) bool { return q.Level() == "" && !q.Paused() && !q.OnlyDead() })
	switch {
	case n > len(o.Named):
		o.Rest = "See the list for more."
	case o.More || len(others) == 0:
	case len(others) == all-n && len(others) > 1:
		o.Rest = "The other " + word(len(others)) + " are on time."
	case len(others) == 1:
		o.Rest = "One is on time."
	default:
		o.Rest = sentence(word(len(others)) + " are on time")
	}
}

// trouble returns what the verdict calls the queue's problem, or "" if it has none.
func (q queueRow) trouble() string {
	switch {
	case q.Level() == "":
		return ""
	case q.Behind() && !q.MostlyFailing() && !q.BackingOff():
		return "behind"
	}
	return strings.ToLower(q.State())
}

// word spells out a small number.
func word(n int) string {
	if words := strings.Fields("no one two three four five six seven eight nine ten"); n < len(words) {
		return words[n]
	}
	return show.Count(int64(n))
}

// failing returns the queues with the largest shares of failed attempts.
func (r *request) failing(rows []queueRow, span show.Span) (fails []failingQueue) {
	for _, q := range rows {
		var failed, completed, most int64
		for _, m := range q.hour {
			failed, completed, most = failed+m.GetFailed(), completed+m.GetCompleted(), max(most, m.GetFailed())
		}
		// Until a minute with failures is on record, only the present rates have them.
		f := failingQueue{Name: q.Name, Share: q.FailShare()}
		if failed > 0 {
			f.Share = float64(failed) / float64(failed+completed)
		} else if f.Share == 0 {
			continue
		}
		class := byte('a')
		if f.Share >= failingShare {
			class = 'd'
		}
		var bars [show.Minutes]show.Bar
		for i, m := range q.hour {
			if m.GetFailed() > 0 {
				bars[i] = show.Bar{Height: float64(m.GetFailed()) / float64(most), Class: class}
			}
		}
		f.Strip = span.Strip("Failed attempts per minute over the last "+span.String()+", at most "+show.Count(most), &bars)
		fails = append(fails, f)
	}
	slices.SortStableFunc(fails, func(a, b failingQueue) int { return cmp.Compare(b.Share, a.Share) })
	fails = fails[:min(len(fails), failingQueues)]
	each(fails, func(f *failingQueue) {
		ctx, cancel := r.briefly()
		defer cancel()
		// The share is worth showing without the error.
		list, err := r.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{Namespace: r.Namespace, Queue: f.Name, MaxGroups: 1, MaxTasks: sampledFailures}, seldom)
		switch {
		case err != nil || len(list.GetGroups()) > 0:
		case list.GetHiddenGroups() > 0:
			f.Instead = "Its errors are resolved or ignored."
		case !list.GetStoppedEarly():
			f.Instead = "No failed tasks remain."
		}
		for _, g := range list.GetGroups() {
			if f.Error = g.GetText(); len(g.GetKinds().GetTop()) > 0 {
				f.Kind = g.GetKinds().GetTop()[0].GetValue()
			}
		}
	})
	return fails
}
