package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// taskList is one run of "task list".
type taskList struct {
	filter                             FilterFlags
	limit                              int
	reverse, payloads, quiet, progress bool
	jsonl                              bool
	now                                func() time.Time

	// The progress line reads these from its own goroutine.
	matched, scanned atomic.Int64
	widths           []int // of the columns so far
	fairnessKeys     bool  // they have a column
	unreadable       text.Unreadable
}

func newTaskListCommand(a *cli.App) *cobra.Command {
	everywhere := &taskSearch{}
	l := &everywhere.taskList
	c := &cobra.Command{
		Use:     "list QUEUE",
		Aliases: []string{"ls"},
		Short:   "List or search a queue's tasks",
		Long: `List the tasks that match all the given filters, partition by partition. Tasks
are printed as they are found, up to --limit. A summary goes to standard error.
Without QUEUE, this is "task search": all queues and states, the newest first.

A task that has ended is remembered for 10 minutes, with only its ID, state and
creation time. With --keep-completed of "add" or of its queue, it is shown
whole, and a completed one stays in the list and meets all filters.
"task search" covers all kept tasks.`,
		Example: `  switchyard task list thumbnails --state retrying,dead
  switchyard task list thumbnails --kind resize --header customer=acme --older-than 1h
  switchyard task list mails --state completed --payload-contains ann@example.com
  switchyard task list thumbnails --error timeout --limit 0 -o json
  switchyard task list thumbnails --state dead --jsonl > dead.jsonl`,
		Args: cli.OptionalArg("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return everywhere.start(a, c)
			}
			filter, err := l.checkFlags(a)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := l.filter.Require(c.Context(), a); err != nil {
				return err
			}
			// An export that silently stops after the first tasks would lose the others.
			if l.payloads = l.payloads || l.jsonl; l.jsonl && !c.Flags().Changed("limit") {
				l.limit = 0
			}
			req := &v1.ListTasksRequest{Namespace: a.Namespace, Queue: args[0], Filter: filter, Reverse: l.reverse, IncludePayloads: l.payloads}
			return a.WithConn(func(conn *cli.Conn) error { return l.run(c.Context(), a, conn, req) })
		},
	}
	l.addFlags(c)
	fs := c.Flags()
	fs.BoolVar(&l.reverse, "reverse", false, "list in reverse order")
	fs.BoolVar(&l.payloads, "payloads", false, "include payloads")
	fs.BoolVar(&l.jsonl, "jsonl", false, `write one task per line, as "add --jsonl" reads it; lists all unless --limit is given`)
	return c
}

// addFlags adds the flags that "task search" has too.
func (l *taskList) addFlags(c *cobra.Command) {
	l.filter.Add(c)
	fs := c.Flags()
	fs.IntVar(&l.limit, "limit", 100, "maximum number of tasks to list; 0 for all")
	fs.BoolVarP(&l.quiet, "quiet", "q", false, "print only the IDs, one per line")
	fs.BoolVar(&l.progress, "progress", false, "show progress even when standard error is not a terminal")
}

func (l *taskList) checkFlags(a *cli.App) (*v1.TaskFilter, error) {
	switch {
	case l.limit < 0:
		return nil, errors.New("--limit must not be negative")
	case l.jsonl && (l.quiet || a.JSON()):
		return nil, errors.New("--jsonl cannot be combined with --quiet or -o json")
	case l.quiet && (a.JSON() || l.payloads):
		return nil, errors.New("--quiet prints only IDs, so it cannot be combined with -o json or --payloads")
	}
	l.now = a.Now
	return l.filter.Filter(l.now)
}

// summary says how far the search has come: "12 found, 3.1 million scanned".
func (l *taskList) summary() string {
	matched, scanned := l.matched.Load(), l.scanned.Load()
	looked := text.Count(scanned)
	if scanned >= 1_000_000 {
		looked = fmt.Sprintf("%.1f million", float64(scanned)/1e6)
	}
	return fmt.Sprintf("%s found, %s scanned", text.Count(matched), looked)
}

func (l *taskList) run(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.ListTasksRequest) error {
	p := a.StartProgress(l.progress, 500*time.Millisecond, 200*time.Millisecond, l.summary)
	out := p.Beside(a.Stdout)
	array := &cli.ArrayWriter{Out: out}
	hidden, failed, lost := false, false, losses{}
	lines := &lineWriter{lost: lost, newest: map[[2]string]time.Time{}}
	err := l.eachPage(ctx, a, conn, req, func(tasks []*v1.Task) error {
		hidden = hidden || l.payloads && slices.ContainsFunc(tasks, func(t *v1.Task) bool { return mayBeHidden(a, t) })
		if l.jsonl {
			if err := complete(ctx, a, conn, req.GetQueue(), tasks); err != nil {
				return err
			}
			return lines.write(out, tasks)
		}
		if !a.JSON() {
			failed = failed || slices.ContainsFunc(tasks, func(t *v1.Task) bool { return t.GetLastError() != "" })
			return l.printTasks(out, listColumns, tasks, l.cells)
		}
		return l.addViews(array, tasks)
	})
	// After an error the array stays open, so that no script takes a part of the list for all of it.
	if err == nil && a.JSON() {
		err = array.Close()
	}
	p.End()
	fmt.Fprint(a.Stderr, lost)
	if hidden {
		fmt.Fprintln(a.Stderr, "payloads are", hiddenPayload)
	}
	l.printSummary(a, req.GetPageToken(), err)
	if failed && !l.quiet && req.GetFilter().GetErrorGroup() == "" {
		fmt.Fprintf(a.Stderr, "To group the errors: %s\n", a.Command("queue errors", req.GetQueue()))
	}
	if err == nil && l.matched.Load() == 0 {
		hintRetrying(a, req.GetFilter())
		hintEarlierErrors(a, req.GetFilter())
	}
	// Otherwise "has this batch run?" would always read as no.
	if err == nil && l.filter.missesEnded() {
		fmt.Fprintln(a.Stderr, "Ended tasks were not searched unless they are completed and kept, as with --keep-completed. \"task search\" covers all kept tasks.")
	}
	if f := req.GetFilter(); err == nil && len(f.GetStates()) == 0 && (f.GetPayloadContains() != "" || l.matched.Load() == 0 && l.filter.Given()) {
		fmt.Fprintln(a.Stderr, "Completed tasks were not searched; add --state completed or --state all for those that are kept.")
	}
	// A search for dead tasks or an error may be in the source queue or in its dead-letter queue.
	f, forPeople := req.GetFilter(), !l.quiet && !l.jsonl && !a.JSON()
	if err == nil && forPeople && (slices.Equal(f.GetStates(), []v1.TaskState{v1.TaskState_TASK_STATE_DEAD}) || f.GetErrorGroup() != "" && len(f.GetStates()) == 0) {
		hints.DeadLetters(ctx, a, conn, req.GetQueue(), "task list", l.filter.Words()...)
		if l.matched.Load() > 0 {
			hints.MoveBack(ctx, a, conn, hints.Selection{Queue: req.GetQueue(), Filter: f, Words: l.filter.Words()})
		}
	} else if err == nil && forPeople && (l.filter.Given() || l.matched.Load() == 0) {
		hints.Elsewhere(ctx, a, conn, hints.Selection{Queue: req.GetQueue(), Filter: f, Words: l.filter.Words()}, "task list")
	}
	return err
}

func (l *taskList) addViews(array *cli.ArrayWriter, tasks []*v1.Task) error {
	for _, task := range tasks {
		view := ViewTask(task)
		if !l.payloads {
			view.Payload = nil // It was not asked for, which is not the same as empty.
		}
		if err := array.Add(view); err != nil {
			return err
		}
	}
	return nil
}

func (l *taskList) printSummary(a *cli.App, nextPage string, err error) {
	switch {
	case err != nil && l.scanned.Load() > 0:
		fmt.Fprintf(a.Stderr, "%s; the list is incomplete.\n", l.summary())
	case err != nil:
	case nextPage != "":
		fmt.Fprintf(a.Stderr, "Showing the first %s; use --limit 0 to list all.\n", text.Count(l.matched.Load()))
	default:
		fmt.Fprintf(a.Stderr, "%s.\n", l.summary())
	}
	ReportUnreadable(a, l.unreadable)
}

// pageSize returns how many tasks to ask for next.
func (l *taskList) pageSize() int32 {
	if l.limit == 0 {
		return cli.PageSize
	}
	return int32(min(cli.PageSize, int64(l.limit)-l.matched.Load()))
}

// hintRetrying explains why a filter for delayed tasks can select nothing although some wait for a time.
func hintRetrying(a *cli.App, f *v1.TaskFilter) {
	if states := f.GetStates(); slices.Contains(states, v1.TaskState_TASK_STATE_DELAYED) && !slices.Contains(states, v1.TaskState_TASK_STATE_RETRYING) {
		fmt.Fprintln(a.Stderr, "Retrying tasks do not count as delayed; use --state delayed,retrying to select both.")
	}
}

// hintEarlierErrors explains why a filter for an error does not select the tasks that have recovered from it.
func hintEarlierErrors(a *cli.App, f *v1.TaskFilter) {
	if typed := f.GetErrorContains(); typed != "" {
		fmt.Fprintln(a.Stderr, "--error looks only at the last errors of unfinished tasks. For earlier ones:", a.Command("task search"), "--failed-with", text.ShellWord(typed))
	}
}

// eachPage follows the tokens until the limit is reached, and leaves the last one in req.
func (l *taskList) eachPage(ctx context.Context, a *cli.App, conn *cli.Conn, req *v1.ListTasksRequest, fn func([]*v1.Task) error) error {
	for {
		req.PageSize = l.pageSize()
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		page, err := conn.Tasks.ListTasks(call, req)
		cancel()
		if err != nil {
			return err
		}
		if err := fn(page.GetTasks()); err != nil {
			return err
		}
		l.scanned.Add(page.GetScanned())
		if req.GetFilter().GetPayloadContains() != "" {
			l.unreadable.Add(page.UnreadablePayloads)
		}
		matched := l.matched.Add(int64(len(page.GetTasks())))
		if req.PageToken = page.GetNextPageToken(); req.PageToken == "" || l.limit > 0 && matched >= int64(l.limit) {
			return nil
		}
	}
}

// printTasks prints a page of tasks. From the first page that has a fairness key on, those have a column before the details.
func (l *taskList) printTasks(out io.Writer, columns []string, tasks []*v1.Task, cells func(*v1.Task) []string) error {
	rows := cli.Map(tasks, cells)
	if !l.fairnessKeys && !l.quiet && slices.ContainsFunc(tasks, func(t *v1.Task) bool { return t.GetFairnessKey() != "" }) {
		l.fairnessKeys = true
		l.widths = nil
	}
	if l.fairnessKeys {
		at := slices.Index(columns, "DETAIL")
		columns = slices.Insert(slices.Clone(columns), at, "FAIRNESS KEY")
		for i, t := range tasks {
			rows[i] = slices.Insert(rows[i], at, cell(t.GetFairnessKey(), 40))
		}
	}
	return l.printRows(out, columns, rows)
}

// printRows prints a page of the table. Pages can be seconds apart, so unlike a table it remembers the widths of its
// columns, which keeps later pages in line with earlier ones.
func (l *taskList) printRows(out io.Writer, columns []string, rows [][]string) error {
	if len(rows) == 0 {
		return nil
	}
	if l.widths == nil {
		head := columns[:len(rows[0])]
		if l.widths = make([]int, len(head)); !l.quiet {
			rows = slices.Insert(rows, 0, head)
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			l.widths[i] = max(l.widths[i], utf8.RuneCountInString(cell))
		}
	}
	var text strings.Builder
	for _, row := range rows {
		for i, cell := range row[:len(row)-1] {
			fmt.Fprintf(&text, "%-*s  ", l.widths[i], cell)
		}
		text.WriteString(row[len(row)-1] + "\n")
	}
	_, err := io.WriteString(out, text.String())
	return err
}

var listColumns = []string{"ID", "STATE", "KIND", "KEY", "ATTEMPTS", "ADDED", "DETAIL", "LAST ERROR", "PAYLOAD"}

func cell(text string, limit int) string { return cmp.Or(cli.Printable(text, limit), "-") }

func (l *taskList) cells(t *v1.Task) []string {
	if l.quiet {
		return []string{cell(t.GetId(), cli.Unlimited)}
	}
	cells := []string{cell(t.GetId(), cli.Unlimited), cli.StateName(t.GetState()), cell(t.GetKind(), 40), cell(t.GetKey(), 40), cell(attemptText(t, "/"), cli.Unlimited),
		cli.TimeText(cli.ViewTime(t.GetAddedAt())), cell(stepDetail(t, l.now), 90), cell(Headline(t), 100)}
	if l.payloads {
		cells = append(cells, cell(strings.TrimRight(envelope.Text(t.GetPayload()), "\n"), 100))
	}
	return cells
}

// leaseAges describes the age of a lease and of its last renewal, which --silent-for filters on.
func leaseAges(t *v1.Task, now time.Time) string {
	if t.GetLeasedAt() == nil {
		return ""
	}
	since := func(at *timestamppb.Timestamp) string {
		return cli.SpanText(durationpb.New(max(now.Sub(at.AsTime()), 0)))
	}
	return fmt.Sprintf("for %s, last heard %s ago, ", since(t.GetLeasedAt()), since(t.GetLeaseRenewedAt()))
}

// stepDetail is stateDetail with the task's step.
func stepDetail(t *v1.Task, now func() time.Time) string {
	switch {
	case t.GetStep() != "":
		return strings.TrimSuffix(fmt.Sprintf("at step %.40q, %s", t.GetStep(), stateDetail(t, now)), ", ")
	case t.GetHeldBy() == v1.HoldReason_HOLD_REASON_SUSPENDED:
		return "at a step, " + stateDetail(t, now)
	}
	return stateDetail(t, now)
}

// stateDetail describes what a task is waiting for, or which worker holds it.
func stateDetail(t *v1.Task, now func() time.Time) string {
	switch t.GetState() {
	case v1.TaskState_TASK_STATE_DELAYED, v1.TaskState_TASK_STATE_RETRYING:
		return "runs at " + cli.TimeText(cli.ViewTime(t.GetRunAt()))
	case v1.TaskState_TASK_STATE_DEAD:
		return "since " + cli.TimeText(cli.ViewTime(t.GetDeadAt()))
	case v1.TaskState_TASK_STATE_COMPLETED, v1.TaskState_TASK_STATE_CANCELLED, v1.TaskState_TASK_STATE_EXPIRED:
		if at := cmp.Or(t.GetCompletedAt(), t.GetEndedAt()); at != nil {
			return "at " + cli.TimeText(cli.ViewTime(at))
		}
	case v1.TaskState_TASK_STATE_LEASED:
		// The name comes last, because a long one is cut.
		return leaseAges(t, now()) + "by " + cmp.Or(t.GetWorkerIdentity(), "an unnamed worker")
	case v1.TaskState_TASK_STATE_HELD:
		if t.GetHeldBy() == v1.HoldReason_HOLD_REASON_SUSPENDED {
			return "until " + cli.TimeText(cli.ViewTime(t.GetRunAt()))
		}
		return "by " + strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(t.GetHeldBy().String(), "HOLD_REASON_"), "_", " "))
	}
	return ""
}
