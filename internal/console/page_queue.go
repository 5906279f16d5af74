package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	diagnosis "github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// The rows of the tables on the page of a queue.
const (
	shownPollers    = 5
	shownKeys       = 10
	shownPartitions = 32
	shownChanges    = 3
	shownErrors     = 3
)

// rankedFailures is how many failed tasks are read to find the top errors.
const rankedFailures = 2000

// awaitedTasks is the longest backlog whose fairness keys are counted before the page is sent.
const awaitedTasks = 500

// oneQueue is the data of the page of a queue.
type oneQueue struct {
	queueRow
	*v1.DescribeQueueResponse
	Tally                             []stateCount
	Flow                              *flow
	Rates, Failures, Waiting, Present show.Plot
	// ShortHistory says how far back the history reaches, if tasks were removed early.
	ShortHistory string
	// Errors are the most frequent ones of the dead and retrying tasks.
	Errors []*errorRow
	// The lists of the description, cut to what is shown. MorePollers and its like count what is left out.
	ShownPollers                          []*v1.Poller
	ShownKeys                             []fairnessRow
	ShownPartitions                       []*v1.PartitionDescription
	MorePollers, MoreKeys, MorePartitions int
	// Gone are the workers that hold nothing and no longer poll, by name, and GoneAt is the last poll of any of them.
	Gone   []*v1.Poller
	GoneAt time.Time
	// Keys is nil if the ready tasks could not be counted by fairness key.
	Keys *v1.FairnessKeyCounts
	// Changed has the first settings of the last change, and MoreChanged counts the others.
	Changed     []settingChange
	MoreChanged int
	// HasNodes says that the owners of the partitions are known.
	HasNodes bool
}

// stateCount is the number of tasks in a state.
type stateCount struct {
	Name, Class, Icon, URL string
	Count                  int64
}

func queuePage(r *request) (*view, error) {
	name := r.Query.Get("queue")
	d, err := r.queues.DescribeQueue(r.ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: name, IncludeWorkers: true})
	if err != nil {
		return nil, err
	}
	q := &oneQueue{queueRow: queueRow{Name: name, Record: d.GetQueue()}, DescribeQueueResponse: d, Keys: r.countKeys(d)}
	if err := r.explainQueue(&q.queueRow); err != nil {
		return nil, err
	}
	counts := d.GetCounts()
	tasks := func(states ...string) string {
		address := r.URL("tasks", "queue", name)
		for _, state := range states {
			address += "&state=" + state
		}
		return address
	}
	q.Tally = []stateCount{
		{"Ready", "ready", "wait", tasks("ready"), counts.GetReady()},
		{"Leased", "leased", "hand", tasks("leased"), counts.GetLeased()},
		{"Delayed", "delayed", "clock", tasks("delayed"), counts.GetDelayed()},
		{"Retrying", "retrying", "again", tasks("retrying"), counts.GetRetrying()},
	}
	if counts.GetHeld() > 0 {
		q.Tally = append(q.Tally, stateCount{"Held", "delayed", "pause", tasks("held"), counts.GetHeld()})
	}
	q.Tally = append(q.Tally, stateCount{"Dead", "dead", "x", r.URL("dead", "queue", name), counts.GetDead()})
	if d.GetKept().GetCompletedBytes() > 0 {
		q.Tally = append(q.Tally, stateCount{"Ended and kept", "done", "check", tasks("completed,cancelled,expired,moved,superseded"), d.GetKept().GetTasks() - d.GetKept().GetEmptied()})
	}

	if k := d.GetKept(); k.GetCompleteSince() != nil {
		q.ShortHistory = diagnosis.ShortHistory(r.Now.Sub(k.GetCompleteSince().AsTime()), k.GetLimitedBy() == v1.KeptCounts_LIMIT_DISK_SPACE)
	}

	q.Flow = flowOf(q.queueRow)
	if q.Flow.HasFailures() || counts.GetDead()+counts.GetRetrying() > 0 {
		q.Errors = r.topErrors(name)
	}
	span := q.Flow.Span
	var since time.Time
	if q.Behind() && !q.Explanation.GetSinceOrEarlier() {
		since = q.Explanation.GetSince().AsTime().In(r.Now.Location())
	}
	q.Rates = q.Flow.ratesPlot(show.Plot{Span: span, Height: 110, Now: r.Now, Mark: since, MarkText: since.Format("15:04") + " " + q.onset()})
	q.Failures = q.Flow.failuresPlot(show.Plot{Span: span, Height: 80, Now: r.Now, Mark: since})
	q.Waiting = q.Flow.agePlot(show.Plot{Span: span, Height: 80, Now: r.Now, Mark: since})
	q.Present = q.Flow.workersPlot(show.Plot{Span: span, Height: 56, Now: r.Now, Mark: since, Axis: true})

	// The workers come by name, so rows do not jump with every poll. Those that are gone share one row.
	var present []*v1.Poller
	for _, p := range d.GetPollers() {
		if !r.Silent(p) || p.GetLoad().GetHeld() > 0 {
			present = append(present, p)
			continue
		}
		if q.Gone = append(q.Gone, p); p.GetLastPollAt().AsTime().After(q.GoneAt) {
			q.GoneAt = p.GetLastPollAt().AsTime()
		}
	}
	q.ShownPollers, q.MorePollers = firstOf(present, shownPollers)
	q.ShownKeys, q.MoreKeys = firstOf(fairnessRows(d.GetQueue().GetConfig(), q.Keys), shownKeys)
	q.Changed, q.MoreChanged = firstOf(changedSettings(d), shownChanges)
	q.HasNodes = slices.ContainsFunc(d.GetPartitions(), func(p *v1.PartitionDescription) bool { return p.GetNode() != "" })
	q.ShownPartitions, q.MorePartitions = firstOf(d.GetPartitions(), shownPartitions)
	return page("queue", name, q), nil
}

// topErrors returns the first error groups of a queue, or none if there is no answer soon.
func (r *request) topErrors(queue string) (rows []*errorRow) {
	ctx, cancel := r.briefly()
	defer cancel()
	list, _ := r.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{Namespace: r.Namespace, Queue: queue, MaxGroups: shownErrors, MaxTasks: rankedFailures}, r.seldom())
	for _, g := range list.GetGroups() {
		row := &errorRow{ErrorGroup: g, Queue: queue, AtLeast: list.GetStoppedEarly()}
		if row.See = r.URL("dead", "queue", queue, "open", row.Key()); g.GetDead() == 0 {
			row.See += "&state=retrying"
		}
		rows = append(rows, row)
	}
	return rows
}

// ComparesPartitions reports whether a table of the partitions would say more than the rest of the page.
func (q *oneQueue) ComparesPartitions() bool {
	return len(q.ShownPartitions) > 1 || slices.ContainsFunc(q.ShownPartitions, func(p *v1.PartitionDescription) bool { return p.GetFailure() != "" })
}

// firstOf returns up to n items, and the number of the others.
func firstOf[T any](items []T, n int) ([]T, int) {
	n = min(n, len(items))
	return items[:n], len(items) - n
}

// Silent reports whether a worker has not asked for tasks for a while, or its polls were ended.
func (r *request) Silent(p *v1.Poller) bool {
	return p.GetWaiting() == 0 && (p.GetLoad().GetPollsEnded() || r.Now.Sub(p.GetLastPollAt().AsTime()) > show.Late)
}

// ClassOf returns the class that marks an age within the queue.
func (q *oneQueue) ClassOf(age any) string {
	if q.Paused() {
		return ""
	}
	return ageClass(duration(age))
}

// Capped returns the note that replaces the number of workers needed, or "" if more of them may help.
func (q *oneQueue) Capped() string {
	if q.Explanation.GetWorkers().GetMoreWouldNotHelp() {
		return "more would not help"
	}
	return ""
}

// InAnHour returns the time by which the workers of ToFinishInHour would be done.
func (r *request) InAnHour() time.Time { return r.Now.Add(time.Hour) }

// OtherGone returns the number of workers that are gone besides the first.
func (q *oneQueue) OtherGone() int { return len(q.Gone) - 1 }

// UndoID names the last change of the settings in the address that undoes it.
func (q *oneQueue) UndoID() string { return changeID(q.GetLastChange()) }

// fairnessRow is a fairness key with its ready tasks and its settings.
type fairnessRow struct {
	Key   string
	Ready int64
	// Weight is 0 if the tasks have their own, and Limit is empty if there is none.
	Weight float64
	Limit  string
	// Counted is false for a key that has settings, and may have tasks that the count has missed or not listed.
	Counted bool
}

// PutsOffKeys reports whether the backlog is so long that the page does not wait for its count. Its first refresh has that.
func (r *request) PutsOffKeys(d *v1.DescribeQueueResponse) bool {
	return d.GetCounts().GetReady() > awaitedTasks && !r.live && !r.Query.Has("keys")
}

// countKeys asks for the ready tasks by fairness key. It returns nil if there is no answer soon, or if the count is put off.
func (r *request) countKeys(d *v1.DescribeQueueResponse) *v1.FairnessKeyCounts {
	if d.GetCounts().GetReady() == 0 {
		return &v1.FairnessKeyCounts{}
	}
	if r.PutsOffKeys(d) {
		return nil
	}
	ctx, cancel := r.briefly()
	defer cancel()
	// The count reads tasks, so it is a call of its own, whose answer many refreshes share.
	counted, _ := r.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: r.Namespace, Queue: d.GetQueue().GetName(), IncludeFairnessKeys: true}, seldom)
	return counted.GetFairnessKeys()
}

// fairnessRows returns the keys with the most ready tasks, and then the others that have settings.
func fairnessRows(config *v1.QueueConfig, counts *v1.FairnessKeyCounts) (rows []fairnessRow) {
	listed := int64(0)
	for _, c := range counts.GetTop() {
		rows, listed = append(rows, fairnessRow{Key: c.GetKey(), Ready: c.GetReady(), Counted: true}), listed+c.GetReady()
	}
	// A queue whose tasks have no keys does not use fairness.
	if len(rows) == 1 && rows[0].Key == "" && len(config.GetFairnessKeys()) == 0 {
		return nil
	}
	counted, complete := len(rows), counts != nil && !counts.GetStoppedEarly() && listed == counts.GetCounted()
	for _, k := range config.GetFairnessKeys() {
		i := slices.IndexFunc(rows[:counted], func(row fairnessRow) bool { return row.Key == k.GetKey() })
		if i < 0 {
			i, rows = len(rows), append(rows, fairnessRow{Key: k.GetKey(), Counted: complete})
		}
		if rows[i].Weight = k.GetWeight(); k.RateLimit != nil {
			rows[i].Limit = fmt.Sprintf("%g/s", k.GetRateLimit())
		}
	}
	for i := range rows {
		if row := &rows[i]; row.Limit == "" && config != nil && config.KeyRateLimit != nil {
			row.Limit = fmt.Sprintf("%.6g/s", config.GetKeyRateLimit()*cmp.Or(row.Weight, 1))
		}
	}
	return rows
}

// flow is the last hour of one queue, or the sum of several.
type flow struct {
	// Ready leaves out paused queues, unless it is that of a single one.
	Ready            int64
	Added, Completed float64
	// Failed is in attempts per minute.
	Failed float64
	Span   show.Span

	ready, added, completed, failed, age, workers show.Values
}

func flowOf(rows ...queueRow) *flow {
	none := show.Unknown()
	f := &flow{Span: spanOf(rows...), failed: none, ready: none, added: none, completed: none, age: none, workers: none}
	const last = show.Minutes - 1
	for _, q := range rows {
		waits := !q.Paused() || len(rows) == 1
		for i, m := range q.hour[:last] {
			seconds := m.GetRecorded().AsDuration().Seconds()
			if seconds == 0 {
				continue
			}
			if waits {
				f.ready.Add(i, float64(m.GetReady()))
			}
			f.added.Add(i, float64(m.GetAdded())/seconds)
			f.completed.Add(i, float64(m.GetCompleted())/seconds)
			f.failed.Add(i, 60*float64(m.GetFailed())/seconds)
			f.age.Add(i, m.GetBacklogAge().AsDuration().Seconds())
			f.workers.Add(i, float64(m.GetWorkers()))
		}
		// The lines end in the present, so that they agree with the numbers beside them.
		e := q.Explanation
		if waits {
			f.Ready += e.GetReady()
		}
		f.Added += e.GetAddRate()
		f.Completed += e.GetCompleteRate()
		f.Failed += 60 * e.GetFailRate()
		f.age.Add(last, q.Age().Seconds())
		f.workers.Add(last, float64(e.GetWorkers().GetPresent()))
	}
	f.ready[last], f.added[last], f.completed[last], f.failed[last] = float64(f.Ready), f.Added, f.Completed, f.Failed
	return f
}

// HasFailures reports whether any attempt has failed within the span.
func (f *flow) HasFailures() bool {
	return slices.ContainsFunc(f.failed[:], func(x float64) bool { return x > 0 })
}

// Gap returns how many more tasks a second are added than completed. They pile up, or they die.
func (f *flow) Gap() float64 { return max(0, f.Added-f.Completed) }

// The plots are made from one that has the time, the mark and the axis.

func (f *flow) readyPlot(p show.Plot) show.Plot {
	p.Label = "Ready tasks over the last " + f.Span.String() + ", " + show.Count(f.Ready) + " now"
	p.Series = []show.Series{{Name: "Ready", Style: "ink", Values: f.ready}}
	return p
}

func (f *flow) ratesPlot(p show.Plot) show.Plot {
	p.Label = fmt.Sprintf("Tasks per second over the last %s: %s added, %s completed now", f.Span, show.Rate(f.Added), show.Rate(f.Completed))
	p.Series = []show.Series{{Name: "Added", Style: "in", Values: f.added}, {Name: "Completed", Style: "out", Values: f.completed}}
	return p
}

func (f *flow) failuresPlot(p show.Plot) show.Plot {
	p.Label = fmt.Sprintf("Failed attempts per minute over the last %s, %s now", f.Span, show.Rate(f.Failed))
	p.Series = []show.Series{{Name: "Failed", Style: "age", Values: f.failed}}
	return p
}

func (f *flow) agePlot(p show.Plot) show.Plot {
	s, longest := show.Series{Name: "Waited", Style: "ink", Values: f.age}, 0.0
	for _, x := range s.Values {
		if !math.IsNaN(x) {
			longest = max(longest, x)
		}
	}
	unit := 1.0
	switch p.Unit = " s"; {
	case longest > 5400:
		p.Unit, unit = " h", 3600
	case longest > 120:
		p.Unit, unit = " min", 60
	}
	for i := range s.Values {
		s.Values[i] /= unit
	}
	// Colour means state, so a wait is red only if it has been too long.
	if longest > show.Late.Seconds() {
		s.Style = "age"
	}
	p.Label = "How long the oldest ready task has waited, over the last " + f.Span.String() + "; at most " + show.Duration(time.Duration(longest)*time.Second)
	p.Series = []show.Series{s}
	return p
}

func (f *flow) workersPlot(p show.Plot) show.Plot {
	p.Label = fmt.Sprintf("Workers over the last %s, %.0f now", f.Span, f.workers[show.Minutes-1])
	p.Steps, p.Series = true, []show.Series{{Name: "Workers", Style: "ink", Values: f.workers}}
	return p
}
