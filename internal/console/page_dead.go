package console

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	"github.com/switchyard-dev/switchyard/internal/console/taskquery"
	"github.com/switchyard-dev/switchyard/internal/console/taskview"
	"github.com/switchyard-dev/switchyard/internal/diagnose/errorgroup"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// groupedQueues limits the queues whose failures one page reads, and listedGroups the errors that it shows.
	groupedQueues = 12
	listedGroups  = 50
	// shownValues limits the values of a placeholder in its table.
	shownValues = 4
	// A call that is refused for lack of memory is repeated refusedTries times, after pauses that grow by refusedPause.
	refusedTries = 5
	refusedPause = 50 * time.Millisecond
)

// errorList is the data of the page of dead or retrying tasks.
type errorList struct {
	Retrying bool
	Groups   []*errorRow
	// Dead and Retried count the tasks in both states, and Tasks those in the one that is shown.
	Dead, Retried, Tasks tally
	// Failing counts the errors that still happen, Hidden those that are resolved or ignored, and Others the tasks of errors that do not fit on the page.
	Failing, Hidden int
	Others          int64
	// Partial says that some queues were not checked, and Unreached names those that did not answer.
	Partial   bool
	Unreached unreached
	// Newest is the latest failure of the errors that are shown.
	Newest time.Time
	// View has the page's filter, for the changes that lead back to it.
	View string
	// Axis has the labels of the time axis.
	Axis [3]string
}

// errorRow is an error group of a queue.
type errorRow struct {
	*v1.ErrorGroup
	Queue string
	// Tasks is its number of tasks, and Share their percentage.
	Tasks, Share int64
	// AtLeast says that not all tasks were counted.
	AtLeast bool
	// Consequence says that its tasks have died because others failed.
	Consequence bool
	// Open says that its details are shown.
	Open bool
	// Toggle, See, Change and Trial are addresses.
	Toggle, See, Change, Trial string
	// Values has the tables of an open row.
	Values []valueTable
	// Strip charts when its tasks last failed.
	Strip template.HTML
	// Struggle is the time from the first attempt of the sample to the end of its last, or 0 if that is unknown.
	Struggle time.Duration
}

// groupCall is the call for the errors of one queue in one state.
type groupCall struct {
	queue    string
	retrying bool
	resp     *v1.ListErrorGroupsResponse
	err      error
}

func deadPage(r *request) (*view, error) {
	s, err := r.scope(r.Query.Get("queue"))
	if err != nil {
		return nil, err
	}
	list := &errorList{Retrying: r.Query.Get("state") == "retrying", Partial: s.Partial, Unreached: s.Unreached}
	calls := list.plan(s, r.Query.Get("error") != "")
	ask := func(c *groupCall) {
		// A task that has failed counts as retrying also while it is ready or running again.
		filter := &v1.TaskFilter{ErrorContains: r.Query.Get("error"), States: []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}}
		if c.retrying {
			filter.States = []v1.TaskState{v1.TaskState_TASK_STATE_RETRYING, v1.TaskState_TASK_STATE_READY, v1.TaskState_TASK_STATE_LEASED,
				v1.TaskState_TASK_STATE_HELD, v1.TaskState_TASK_STATE_DELAYED}
		}
		ctx, cancel := context.WithTimeout(r.ctx, countTime)
		defer cancel()
		c.resp, c.err = r.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{
			Namespace: r.Namespace, Queue: c.queue, Filter: filter, IncludeHidden: r.Query.Has("hidden"),
		}, r.seldom())
	}
	if err := askWithinBudget(r.ctx, calls, ask); err != nil {
		return nil, err
	}
	for _, c := range calls {
		list.add(c)
	}
	// If no queue has answered, the reason says more than an empty list.
	if len(calls) > 0 && !slices.ContainsFunc(calls, func(c groupCall) bool { return c.err == nil }) {
		return nil, calls[0].err
	}
	title := "Dead tasks"
	if list.Tasks = list.Dead; list.Retrying {
		list.Tasks, title = list.Retried, "Retrying tasks"
	}
	r.arrangeErrors(list)
	if next := r.pressedFor(list); next != "" {
		return redirect(next), nil
	}
	return page("dead", title, list), nil
}

// pressedFor returns where the button of an error leads, or "" if none was pressed. These buttons send the form of the
// filter, so they act on what its field shows, whether or not that has been applied.
func (r *request) pressedFor(l *errorList) string {
	if !r.Query.Has("change") && !r.Query.Has("try") && !r.Query.Has("see") {
		return ""
	}
	for _, g := range l.Groups {
		switch g.Key() {
		case r.Query.Get("change"):
			return g.Change
		case r.Query.Get("try"):
			return cmp.Or(g.Trial, g.See)
		case r.Query.Get("see"):
			return g.See
		}
	}
	// No task of the error matches, which the filtered list shows.
	return r.Here("change", "", "try", "", "see", "")
}

// askWithinBudget makes the calls, several at once. Each reserves much memory, so the node may refuse some only because of
// the others. That says nothing about their queues, so they are repeated one at a time. It returns a refusal that lasts.
func askWithinBudget(ctx context.Context, calls []groupCall, ask func(*groupCall)) error {
	each(calls, ask)
	for i := range calls {
		c := &calls[i]
		for try := 0; c.err != nil && reason.From(c.err).Code() == codes.ResourceExhausted; try++ {
			if try == refusedTries {
				return c.err
			}
			// Other pages may be making the same calls.
			if !pace.Sleep(ctx, time.Duration(try)*refusedPause) {
				return c.err
			}
			ask(c)
		}
	}
	return nil
}

// plan returns the calls for the queues with the most dead tasks, and for those that probably have the most retrying ones.
func (l *errorList) plan(s scope, filtered bool) (calls []groupCall) {
	for _, retrying := range []bool{false, true} {
		weight, total := func(q scopedQueue) int64 { return q.counts.GetDead() }, &l.Dead
		if retrying {
			weight, total = func(q scopedQueue) int64 {
				return q.counts.GetRetrying() + min(waiting(q.counts)+q.counts.GetLeased(), 1)
			}, &l.Retried
		}
		total.AtLeast = s.incomplete()
		// The counts have dead letters as waiting tasks, so the page of one queue always asks.
		queues := slices.DeleteFunc(slices.Clone(s.queues), func(q scopedQueue) bool { return q.counts != nil && weight(q) == 0 && len(s.queues) > 1 })
		slices.SortStableFunc(queues, func(a, b scopedQueue) int { return cmp.Compare(weight(b), weight(a)) })
		for i, q := range queues {
			switch {
			case l.Retrying && !retrying && !filtered && len(s.queues) > 1:
				total.N += q.counts.GetDead() // Only their number is shown.
			case i < groupedQueues:
				calls = append(calls, groupCall{queue: q.name, retrying: retrying})
			default:
				total.AtLeast, l.Partial = true, l.Partial || retrying == l.Retrying
			}
		}
	}
	return calls
}

func (l *errorList) add(c groupCall) {
	total := &l.Dead
	if c.retrying {
		total = &l.Retried
	}
	total.N += c.resp.GetTasks()
	groups := slices.Clone(c.resp.GetGroups())
	if c.retrying {
		// Waiting tasks include dead letters, which the server counts as dead.
		for _, g := range groups {
			total.N -= g.GetDead()
		}
		groups = slices.DeleteFunc(groups, func(g *v1.ErrorGroup) bool { return g.GetRetrying() == 0 })
	}
	total.AtLeast = total.AtLeast || c.err != nil || c.resp.GetStoppedEarly()
	if c.retrying != l.Retrying {
		return
	}
	if c.err != nil {
		l.Unreached = append(l.Unreached, c.queue)
	}
	l.Hidden += int(c.resp.GetHiddenGroups())
	l.Others += c.resp.GetOtherTasks()
	for _, g := range groups {
		row := &errorRow{ErrorGroup: g, Queue: c.queue, Tasks: g.GetDead() + g.GetRetrying()}
		if c.retrying {
			row.Tasks = g.GetRetrying()
		}
		l.Groups = append(l.Groups, row)
	}
}

// arrangeErrors sorts the groups, and gives them their links and their places on the time axis.
func (r *request) arrangeErrors(l *errorList) {
	r.markConsequences(l.Groups)
	slices.SortFunc(l.Groups, func(a, b *errorRow) int {
		return cmp.Or(trueLast(a.Consequence, b.Consequence), cmp.Compare(b.Tasks, a.Tasks), strings.Compare(a.Id+a.Queue, b.Id+b.Queue))
	})
	kept := min(len(l.Groups), listedGroups)
	for _, g := range l.Groups[kept:] {
		l.Others += g.Tasks
	}
	l.Groups = l.Groups[:kept]

	// All errors share one axis, which goes back to their first failure, but no more than a day.
	step, layout, history := errorgroup.HourStep, "15:04", (*errorRow).GetLastHour
	if slices.ContainsFunc(l.Groups, func(g *errorRow) bool { return sumOf(g.GetLastHour().GetTasks()) < g.Tasks }) {
		step, layout, history = errorgroup.DayStep, "Mon 15:04", (*errorRow).GetLastDay
	}
	span := show.Fit(0)
	for _, g := range l.Groups {
		span = max(span, show.Fit(len(history(g).GetTasks())))
	}
	back := time.Duration(span-1) * step
	l.Axis = [3]string{r.Now.Add(-back).Format(layout), r.Now.Add(-back / 2).Format("15:04"), "now"}

	l.View = deadFilter(r.Query).Encode()
	for i, g := range l.Groups {
		if g.Failing() {
			l.Failing++
		}
		if at := g.GetNewestAt().AsTime(); at.After(l.Newest) {
			l.Newest = at
		}
		g.Share = (100*g.Tasks + l.Tasks.N/2) / max(l.Tasks.N, 1)
		g.Strip = failureStrip(history(g).GetTasks(), span, step, l.Retrying)
		key := g.Key()
		g.Open = r.Query.Get("open") == key || i == 0 && !r.Query.Has("open")
		if g.Toggle = r.Here("open", key); g.Open {
			g.Toggle, g.Struggle = r.Here("open", "none"), r.struggleOf(g)
		}
		// The group's count is that of the search, so the change has the same text to look for.
		q := taskquery.Query{}.With("queue", g.Queue).With("error-group", g.Id).With("error", r.Query.Get("error"))
		if l.Retrying {
			q = q.With("state", "retrying")
			g.Change = r.searchURL("tasks/change", q, "action", "run", "select", "all", "back", "dead", "view", l.View)
			q = q.With("state", "ready").With("state", "leased").With("state", "held").With("state", "delayed")
		} else {
			q = q.With("state", "dead")
			g.Change = r.searchURL("tasks/change", q, "action", "redrive", "select", "all", "back", "dead", "view", l.View)
			g.Trial = r.searchURL("tasks/change", q, "action", "redrive", "select", "some", "back", "dead", "view", l.View)
		}
		if g.See = r.searchURL("tasks", q); g.Open {
			g.Values = g.values(func(name, value string) string { return r.searchURL("tasks", q.With(name, value)) })
		}
	}
}

// deadFilter returns the parameters that decide which errors the page lists.
func deadFilter(query url.Values) url.Values {
	filter := url.Values{}
	for _, name := range []string{"queue", "state", "error", "hidden"} {
		if value := query.Get(name); value != "" {
			filter.Set(name, value)
		}
	}
	return filter
}

// backToDead returns the address of the list of errors from which a change was begun.
func (r *request) backToDead() string {
	view, _ := url.ParseQuery(r.Query.Get("view")) // What cannot be read filters nothing.
	var pairs []string
	for name, values := range deadFilter(view) {
		pairs = append(pairs, name, values[0])
	}
	return r.URL("dead", pairs...)
}

func sumOf(counts []int64) (sum int64) {
	for _, n := range counts {
		sum += n
	}
	return sum
}

// failureStrip draws the history of an error. Each error has its own scale, so that a rare one has a shape too.
func failureStrip(tasks []int64, span show.Span, step time.Duration, retrying bool) template.HTML {
	class, did := byte('d'), "died"
	if retrying {
		class, did = 'b', "last failed"
	}
	var bars [show.Minutes]show.Bar
	most := slices.Max(append([]int64{1}, tasks...))
	// A history ends in the present, and begins with its first failure.
	tasks = tasks[max(len(tasks)-len(bars), 0):]
	for i, n := range tasks {
		if n > 0 {
			bars[len(bars)-len(tasks)+i] = show.Bar{Height: float64(n) / float64(most), Class: class}
		}
	}
	return span.Strip(fmt.Sprintf("%s %s within the last %s", show.Plural(sumOf(tasks), "task"), did, show.Duration(time.Duration(span)*step)), &bars)
}

// struggleOf returns how long the sample of a group was retried, or 0 if its first attempt is forgotten.
func (r *request) struggleOf(g *errorRow) time.Duration {
	if g.GetSample().GetAttempts() < 2 {
		return 0
	}
	ctx, cancel := r.briefly()
	defer cancel()
	// The sample is still useful without this.
	resp, _ := r.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: r.Namespace, Queue: g.Queue, Id: g.GetSample().GetTaskId()}, r.seldom())
	all, n := resp.GetTask().GetAttempts(), int(g.GetSample().GetAttempts())
	if len(all) < n || all[0].GetNumber() != 1 || all[n-1].GetEndedAt() == nil {
		return 0
	}
	return all[n-1].GetEndedAt().AsTime().Sub(all[0].GetStartedAt().AsTime())
}

// Day writes a time.Time or a Timestamp like show.Day, and a dash for none.
func (r *request) Day(t any) template.HTML { return r.writeTime(t, show.Day) }

// Heading is the verdict of the page.
func (l *errorList) Heading() string {
	state := "dead"
	if l.Retrying {
		state = "retrying"
	}
	switch {
	case l.Tasks.N == 0 && l.Tasks.AtLeast:
		return "No " + state + " tasks found"
	case l.Tasks.N == 0:
		return "No " + state + " tasks"
	}
	tasks := show.Plural(l.Tasks.N, state+" task")
	if l.Tasks.AtLeast {
		tasks = l.Tasks.String() + " " + state + " tasks"
	}
	switch n := len(l.Groups) + l.Hidden; {
	case l.Others > 0:
		return tasks + ", " + tally{N: int64(n), AtLeast: true}.String() + " errors"
	case n == 1:
		return tasks + ", one error"
	default:
		return tasks + ", " + word(n) + " errors"
	}
}

// Failing, Quiet, Resolved and Ignored tell the status.
func (g *errorRow) Failing() bool  { return g.GetStatus() == v1.ErrorStatus_ERROR_STATUS_FAILING }
func (g *errorRow) Quiet() bool    { return g.GetStatus() == v1.ErrorStatus_ERROR_STATUS_QUIET }
func (g *errorRow) Resolved() bool { return g.GetStatus() == v1.ErrorStatus_ERROR_STATUS_RESOLVED }
func (g *errorRow) Ignored() bool  { return g.GetStatus() == v1.ErrorStatus_ERROR_STATUS_IGNORED }

// Pieces returns the type and the text, with its placeholders marked.
func (g *errorRow) Pieces() []taskview.Piece {
	return taskview.Placeholders(cmp.Or(errorgroup.Typed(g.GetErrorType(), g.GetText()), "(no message)"))
}

// Kind names the kinds of the tasks.
func (g *errorRow) Kind() string {
	top := g.GetKinds().GetTop()
	switch {
	case len(top) == 0:
		return "Tasks"
	case len(top) == 1 && g.GetKinds().GetOtherTasks() == 0:
		return top[0].GetValue()
	}
	return top[0].GetValue() + " and other kinds"
}

// Versions names the versions of the workers at which the tasks last failed, with their numbers of tasks unless one has all.
func (g *errorRow) Versions() string { return g.shares("version", g.GetWorkerVersions()) }

// FailedSteps does the same for their steps.
func (g *errorRow) FailedSteps() string { return g.shares("step", g.GetSteps()) }

func (g *errorRow) shares(what string, values *v1.ErrorGroup_Values) string {
	const named = 3
	top := values.GetTop()
	if len(top) == 1 && top[0].GetTasks() >= g.GetDead()+g.GetRetrying() {
		return what + " " + top[0].GetValue()
	}
	var names []string
	for _, c := range top[:min(len(top), named)] {
		names = append(names, what+" "+c.GetValue()+" ("+show.Count(c.GetTasks())+")")
	}
	if len(top) > named || (len(top) > 0 && values.GetOtherTasks() > 0) {
		names = append(names, "others")
	}
	return listed(names)
}

// Key names it in addresses.
func (g *errorRow) Key() string { return g.GetId() + g.Queue }

var errorMarks = map[string]struct {
	action v1.UpdateErrorGroupRequest_Action
	notice string
}{
	"resolve": {v1.UpdateErrorGroupRequest_ACTION_RESOLVE, "The error is hidden in %s until it recurs."},
	"ignore":  {v1.UpdateErrorGroupRequest_ACTION_IGNORE, "The error is hidden in %s until you reopen it."},
	"reopen":  {v1.UpdateErrorGroupRequest_ACTION_REOPEN, "The error is shown in %s again."},
}

// markError asks no question, because it changes no task and can be undone.
func markError(r *request) (*view, error) {
	queue, mark := r.Query.Get("queue"), errorMarks[r.Form.Get("mark")]
	_, err := r.queues.UpdateErrorGroup(r.ctx, &v1.UpdateErrorGroupRequest{Namespace: r.Namespace, Queue: queue, Id: r.Query.Get("id"), Action: mark.action})
	if err != nil {
		return nil, err
	}
	return r.done(r.backToDead(), mark.notice, queue), nil
}

// valueTable has the most frequent values of a placeholder.
type valueTable struct {
	Name string
	Rows []valueRow
	// Instead replaces the rows if no value is frequent.
	Instead string
}

type valueRow struct {
	Value string
	// See is the address of the tasks with this value. The row of the others has none.
	See   string
	Tasks int64
	// Width is the share in percent, with a visible minimum.
	Width string
}

// values returns the tables for the first placeholders, or else one of the kinds. see returns the address of the group's
// tasks that meet a further condition.
func (g *errorRow) values(see func(name, value string) string) (tables []valueTable) {
	varied := g.GetVaried()
	// The row names a single kind already.
	if len(varied) == 0 && len(g.GetKinds().GetTop()) > 1 {
		varied = []*v1.ErrorGroup_Values{g.GetKinds()}
	}
	for i, v := range varied[:min(len(varied), 2)] {
		t, rest := valueTable{Name: strings.TrimSuffix(sentence(v.GetType()), ".")}, g.Tasks
		if top := v.GetTop(); g.Tasks > shownValues && (len(top) == 0 || top[0].GetTasks() <= 1) {
			t.Instead = scattered(top)
			tables = append(tables, t)
			continue
		}
		add := func(value, address string, tasks int64) {
			t.Rows = append(t.Rows, valueRow{value, address, tasks, fmt.Sprintf("%.1f", max(100*float64(tasks)/float64(g.Tasks), 1))})
			rest -= tasks
		}
		for _, c := range v.GetTop()[:min(len(v.GetTop()), shownValues)] {
			address := see("kind", c.GetValue())
			if len(g.GetVaried()) > 0 {
				address = see("error", g.textWith(i, c.GetValue()))
			}
			add(c.GetValue(), address, c.GetTasks())
		}
		if rest > 0 {
			add("others", "", rest)
		}
		tables = append(tables, t)
	}
	return tables
}

// textWith returns what an error contains if it has this value in the place of a placeholder. That includes a character
// on either side, so that a search for 5 does not find 503.
func (g *errorRow) textWith(placeholder int, value string) string {
	if start, shortened := strings.CutSuffix(value, "…"); shortened {
		return start
	}
	pieces := taskview.Placeholders(g.GetText())
	for i, p := range pieces {
		if !p.Marked {
			continue
		}
		if placeholder--; placeholder >= 0 {
			continue
		}
		if i > 0 && !pieces[i-1].Marked {
			_, n := utf8.DecodeLastRuneInString(pieces[i-1].Text)
			value = g.verbatim(pieces[i-1].Text[len(pieces[i-1].Text)-n:]) + value
		}
		if i+1 < len(pieces) && !pieces[i+1].Marked {
			_, n := utf8.DecodeRuneInString(pieces[i+1].Text)
			value += g.verbatim(pieces[i+1].Text[:n])
		}
		break
	}
	return value
}

// verbatim returns a character of the group's text, or "" if it may stand for another one: any white space is a space there.
func (g *errorRow) verbatim(char string) string {
	if char == " " && strings.ContainsFunc(strings.TrimSpace(g.GetSample().GetError()), func(r rune) bool { return r != ' ' && !unicode.IsPrint(r) }) {
		return ""
	}
	return char
}

// scattered describes a placeholder without a frequent value.
func scattered(top []*v1.ErrorGroup_Values_Count) string {
	if len(top) == 0 {
		return "No value stands out."
	}
	return "No value stands out. One is " + top[0].GetValue() + "."
}
