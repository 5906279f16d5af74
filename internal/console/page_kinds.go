package console

import (
	"cmp"
	"html/template"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
)

// statsSpan is a length of time that the page of kinds can show.
type statsSpan struct {
	name             string
	hours, stepHours int32
}

var statsSpans = []statsSpan{{"day", 24, 1}, {"week", 7 * 24, 4}, {"month", 30 * 24, 24}}

// listedKinds is the length of that page.
const listedKinds = 100

// kindList is its data.
type kindList struct {
	*v1.ListKindStatsResponse
	Span  string
	Spans []link
	Rows  []kindRow
	// Ticks label the time axis.
	Ticks []string
}

type kindRow struct {
	*v1.KindStats
	Name                           string
	RunChart, TimeChart, WaitChart template.HTML
}

func kindsPage(r *request) (*view, error) {
	list := &kindList{Span: cmp.Or(r.Query.Get("span"), "week")}
	i := slices.IndexFunc(statsSpans, func(s statsSpan) bool { return s.name == list.Span })
	if i < 0 {
		return nil, invalid("the span must be day, week or month")
	}
	if err := r.need("read"); err != nil {
		return nil, err
	}
	resp, err := r.queues.ListKindStats(r.ctx, &v1.ListKindStatsRequest{
		Namespace: r.Namespace, Queue: r.Query.Get("queue"), Kind: r.Query.Get("kind"),
		Hours: statsSpans[i].hours, StepHours: statsSpans[i].stepHours, Limit: listedKinds,
	})
	if err != nil {
		return nil, err
	}
	list.ListKindStatsResponse = resp
	for _, s := range statsSpans {
		list.Spans = append(list.Spans, link{Name: capital(s.name), URL: r.Here("span", s.name), Current: s.name == list.Span})
	}
	zone := r.Now.Location()
	list.Ticks = []string{resp.GetStart().AsTime().In(zone).Format(periodLayout), "now"}
	for _, k := range resp.GetKinds() {
		list.Rows = append(list.Rows, list.rowOf(k, zone))
	}
	v := page("kinds", list.heading(), list)
	v.still = true
	return v, nil
}

const periodLayout = "Mon 2 Jan 15:04"

func (l *kindList) rowOf(k *v1.KindStats, zone *time.Location) kindRow {
	start := l.GetStart().AsTime()
	step := time.Duration(l.GetStepHours()) * time.Hour
	chart := func(what string, barOf func(*v1.KindPeriod) show.Column) template.HTML {
		bars := make([]show.Column, l.GetEnd().AsTime().Sub(start)/step)
		for _, p := range k.GetPoints() {
			at := p.GetStart().AsTime()
			bar := barOf(p)
			bar.Title = at.In(zone).Format(periodLayout) + ": " + bar.Title
			bars[at.Sub(start)/step] = bar
		}
		return show.Bars(bars, what+" in the last "+l.Span+": "+barOf(k.GetTotal()).Title)
	}
	timeBar := func(d time.Duration) show.Column { return show.Column{Value: d.Seconds(), Title: show.Duration(d)} }
	return kindRow{
		KindStats: k,
		Name:      cmp.Or(k.GetKind(), "Other kinds"),
		RunChart: chart("Runs", func(p *v1.KindPeriod) show.Column {
			return show.Column{Value: float64(p.GetRuns()), Bad: float64(p.GetFailed()), Title: show.Plural(p.GetRuns(), "run") + ", " + show.Count(p.GetFailed()) + " failed"}
		}),
		TimeChart: chart("Mean run time", func(p *v1.KindPeriod) show.Column { return timeBar(p.GetMeanRunTime().AsDuration()) }),
		WaitChart: chart("Mean wait", func(p *v1.KindPeriod) show.Column { return timeBar(p.GetMeanWait().AsDuration()) }),
	}
}

// heading names the largest change, which the server ranks first.
func (l *kindList) heading() string {
	switch {
	case len(l.Rows) > 0 && l.Rows[0].GetSlower() != nil:
		return l.Rows[0].Name + " got slower"
	case len(l.Rows) > 0 && l.Rows[0].GetFailsMore() != nil:
		return l.Rows[0].Name + " fails more"
	}
	return "Kinds"
}

// Failing returns the share of the runs of a period that have failed.
func (*kindList) Failing(p *v1.KindPeriod) string {
	return show.Percent(float64(p.GetFailed()) / float64(max(p.GetRuns(), 1)))
}
