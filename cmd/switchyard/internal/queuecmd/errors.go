package queuecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// errorsFlags are those of "queue errors".
type errorsFlags struct {
	filter                       taskcmd.FilterFlags
	all, resolve, ignore, reopen bool
	limit                        int32
	maxTasks                     int64
}

func newQueueErrorsCommand(a *cli.App) *cobra.Command {
	var f errorsFlags
	c := &cobra.Command{
		Use:   "errors QUEUE [GROUP]",
		Short: "Group a queue's retrying and dead tasks by error",
		Long: `Show why tasks fail. Retrying and dead tasks are grouped by their last error,
ignoring numbers, IDs, addresses and quoted names. With GROUP, show the values
that varied and the latest error in full.

A group is quiet once it has had no failures for ten times its usual gap, and
for at least a minute, or an hour while its tasks are retrying.
--resolve hides a group until the error recurs, and
--ignore hides it until it is reopened. Neither changes any task; to do that,
pass --error-group GROUP to "task update".`,
		Example: `  switchyard queue errors webhooks
  switchyard queue errors webhooks --state dead --kind deliver
  switchyard queue errors webhooks c032b4fe99ea
  switchyard queue errors webhooks c032b4fe99ea --resolve`,
		Args: cli.OptionalArg("QUEUE", "GROUP"),
		RunE: func(c *cobra.Command, args []string) error {
			action, done, err := f.action(len(args) == 2)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			a.WarnUnused(c, done != "", "with --resolve, --ignore or --reopen", "all", "limit", "max-tasks")
			if done != "" {
				return markErrorGroup(c.Context(), a, &v1.UpdateErrorGroupRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Action: action}, done)
			}
			req, err := f.request(a.Namespace, args, a.Now)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := f.filter.Require(c.Context(), a); err != nil {
				return err
			}
			return listErrorGroups(c.Context(), a, req, f.filter.Words(), len(args) == 2)
		},
	}
	f.filter.Add(c)
	fs := c.Flags()
	fs.BoolVar(&f.all, "all", false, "include resolved and ignored groups")
	fs.Int32Var(&f.limit, "limit", api.DefaultErrorGroups, fmt.Sprintf("maximum number of groups to show, up to %d", api.MaxErrorGroups))
	fs.Int64Var(&f.maxTasks, "max-tasks", api.DefaultGroupedTasks, "stop after about this many failed tasks; 0 reads until --timeout")
	fs.BoolVar(&f.resolve, "resolve", false, "hide GROUP until the error recurs")
	fs.BoolVar(&f.ignore, "ignore", false, "hide GROUP until it is reopened")
	fs.BoolVar(&f.reopen, "reopen", false, "undo --resolve or --ignore")
	return c
}

// action returns the change that the flags ask for, with its past tense. That is empty if there is none.
func (f *errorsFlags) action(hasGroup bool) (action v1.UpdateErrorGroupRequest_Action, done string, err error) {
	switch {
	case f.resolve && f.ignore || f.reopen && (f.resolve || f.ignore):
		return 0, "", errors.New("use only one of --resolve, --ignore and --reopen")
	case f.resolve:
		action, done = v1.UpdateErrorGroupRequest_ACTION_RESOLVE, "resolved"
	case f.ignore:
		action, done = v1.UpdateErrorGroupRequest_ACTION_IGNORE, "ignored"
	case f.reopen:
		action, done = v1.UpdateErrorGroupRequest_ACTION_REOPEN, "reopened"
	}
	if done != "" && (!hasGroup || f.filter.Given()) {
		err = errors.New("--resolve, --ignore and --reopen apply to a whole group: pass GROUP and no filters")
	}
	return action, done, err
}

func (f *errorsFlags) request(namespace string, args []string, now func() time.Time) (*v1.ListErrorGroupsRequest, error) {
	filter, err := f.filter.Filter(now)
	switch {
	case err != nil:
		return nil, err
	case f.limit < 1 || f.limit > api.MaxErrorGroups:
		return nil, fmt.Errorf("--limit must be between 1 and %d", api.MaxErrorGroups)
	case f.maxTasks < 0:
		return nil, errors.New("--max-tasks must not be negative")
	case len(args) == 2 && (args[1] == "" || filter.ErrorGroup != ""):
		return nil, errors.New("GROUP must not be empty, and cannot be combined with --error-group")
	case len(args) == 2:
		filter.ErrorGroup = args[1]
	}
	// A group that is named is shown even if it is hidden.
	return &v1.ListErrorGroupsRequest{Namespace: namespace, Queue: args[0], Filter: filter, IncludeHidden: f.all || filter.ErrorGroup != "",
		MaxGroups: f.limit, MaxTasks: cmp.Or(f.maxTasks, math.MaxInt64)}, nil
}

func markErrorGroup(ctx context.Context, a *cli.App, req *v1.UpdateErrorGroupRequest, done string) error {
	return a.Call(ctx, func(ctx context.Context, conn *cli.Conn) error {
		// The server marks any ID, so a mistyped one would seem to have worked. A mark can outlive the tasks of its group,
		// so reopening needs none.
		if req.GetAction() != v1.UpdateErrorGroupRequest_ACTION_REOPEN && req.GetId() != "" {
			resp, err := conn.Queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{
				Namespace: req.GetNamespace(), Queue: req.GetQueue(), Filter: &v1.TaskFilter{ErrorGroup: req.GetId()}, IncludeHidden: true, MaxTasks: 1,
			})
			if err != nil {
				return err
			}
			if len(resp.GetGroups()) == 0 && !resp.GetStoppedEarly() {
				return noErrorGroup(req.GetQueue(), req.GetId())
			}
		}
		if _, err := conn.Queues.UpdateErrorGroup(ctx, req); err != nil {
			return err
		}
		return a.Done(map[string]string{done: req.GetId()}, "%s error group %s of queue %s", done, req.GetId(), req.GetQueue())
	})
}

func noErrorGroup(queue, id string) error {
	return cli.Exitf(cli.ExitNotFound, "queue %q has no tasks in error group %s", queue, id)
}

func listErrorGroups(ctx context.Context, a *cli.App, req *v1.ListErrorGroupsRequest, words []string, one bool) error {
	start := time.Now()
	p := a.StartProgress(false, time.Second, time.Second, func() string {
		return fmt.Sprintf("reading the errors of %s, %s", req.GetQueue(), time.Since(start).Round(time.Second))
	})
	resp, err := a.Queues().ListErrorGroups(ctx, req)
	if p.End(); err != nil {
		return err
	}
	view := viewErrorGroups(resp)
	defer hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		group := req.GetFilter().GetErrorGroup()
		if !one {
			hints.DeadLetters(ctx, a, conn, req.GetQueue(), "queue errors", words...)
			return
		}
		hints.DeadLetters(ctx, a, conn, req.GetQueue(), "queue errors", append([]string{group}, words...)...)
		if len(view.Groups) > 0 && view.Groups[0].Dead > 0 && !a.JSON() {
			hints.MoveBack(ctx, a, conn, hints.Selection{Queue: req.GetQueue(), Filter: req.GetFilter(), Words: append(words, "--error-group", group)})
		}
	})
	if !a.JSON() {
		defer hintRunNow(a, req.GetQueue(), view.Groups, words, a.Now())
	}
	defer taskcmd.ReportUnreadable(a, taskcmd.UnreadableOf(req.GetFilter(), resp.UnreadablePayloads))
	if view.StoppedEarly {
		defer fmt.Fprintf(a.Stderr, "Stopped after %s, so the counts are lower bounds. Use --max-tasks 0 and a longer --timeout to count more.\n", text.Plural(view.Tasks, "failed task"))
	}
	switch {
	case one && len(view.Groups) == 0 && !view.StoppedEarly:
		return noErrorGroup(req.GetQueue(), req.GetFilter().GetErrorGroup())
	case a.JSON():
		return a.PrintJSON(view)
	case one && len(view.Groups) > 0:
		return printErrorGroup(a, req.GetQueue(), &view.Groups[0])
	}
	return printErrorGroups(a, req.GetQueue(), &view)
}

// calmAfter is how long a group has to go without a failure before its backoff may be unnecessary.
const calmAfter = 30 * time.Second

// hintRunNow says how to end the backoff of the first group that has not failed lately.
func hintRunNow(a *cli.App, queue string, groups []errorGroupView, words []string, now time.Time) {
	for i := range groups {
		if g := &groups[i]; g.Retrying > 0 && g.NewestAt != nil && now.Sub(*g.NewestAt) >= calmAfter {
			fmt.Fprintf(a.Stderr, "Error %s has not occurred for %s. If it is fixed, retry its tasks now: %s\n", g.ID, now.Sub(*g.NewestAt).Truncate(time.Second),
				a.Command("task update", slices.Concat([]string{queue}, words, []string{"--error-group", g.ID, "--run-now"})...))
			return
		}
	}
}

func printErrorGroups(a *cli.App, queue string, v *errorGroupsView) error {
	if len(v.Groups) > 0 {
		t := a.NewTable("GROUP", "RETRYING", "DEAD", "STATUS", "FIRST SEEN", "LAST SEEN", "ERROR")
		for i := range v.Groups {
			g := &v.Groups[i]
			t.Row(g.ID, text.Count(g.Retrying), text.Count(g.Dead), g.statusText(), cli.TimeText(g.FirstAt), cli.TimeText(g.NewestAt), errorText(g.typedText(), 120)+g.stepText())
		}
		if err := t.Flush(); err != nil {
			return err
		}
		fmt.Fprintf(a.Stderr, "For details: %s\n", a.Command("queue errors", queue, v.Groups[0].ID))
	}
	if v.Tasks == 0 && !v.StoppedEarly && (v.UnreadablePayloads == nil || *v.UnreadablePayloads == 0) {
		fmt.Fprintf(a.Stderr, "No failed tasks in queue %s.\n", queue)
	}
	if v.HiddenGroups > 0 {
		fmt.Fprintf(a.Stderr, "Hidden as resolved or ignored: %s with %s. Use --all to show them.\n", text.Plural(v.HiddenGroups, "group"), text.Plural(v.HiddenTasks, "task"))
	}
	if v.OtherTasks > 0 {
		fmt.Fprintf(a.Stderr, "Not shown: %s in other groups. Raise --limit or add a filter.\n", text.Plural(v.OtherTasks, "task"))
	}
	return nil
}

// stepText names the step at which most tasks of a group have failed, if any has.
func (g *errorGroupView) stepText() string {
	switch top := g.Steps.Top; len(top) {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf(" (at step %.40q)", top[0].Value)
	default:
		return fmt.Sprintf(" (at step %.40q and others)", top[0].Value)
	}
}

func printErrorGroup(a *cli.App, queue string, g *errorGroupView) error {
	t := a.NewTable()
	t.Field("Group", g.ID)
	t.Field("Error", errorText(g.Text, cli.Unlimited))
	t.Field("Type", g.ErrorType)
	t.Field("Status", g.statusText())
	t.Field("Marked", cli.TimeText(g.MarkedAt))
	t.Field("Tasks", fmt.Sprintf("%s retrying, %s dead", text.Count(g.Retrying), text.Count(g.Dead)))
	t.Field("First seen", cli.TimeText(g.FirstAt))
	t.Field("Last seen", cli.TimeText(g.NewestAt))
	g.Kinds.print(t, "Kinds")
	g.Steps.print(t, "Steps")
	g.Versions.print(t, "Versions")
	for _, v := range g.Varied {
		v.print(t, "<"+v.Type+">")
	}
	sample := fmt.Sprintf("task %s, %s", g.Sample.TaskID, text.Plural(g.Sample.Attempts, "failed attempt"))
	if g.Sample.Worker != "" {
		sample += ", most recently on " + cli.WorkerText(g.Sample.Worker, g.Sample.Version, 80)
	}
	t.Field("Sample", sample)
	// A stack trace is of little use on one line.
	for line := range strings.Lines(g.Sample.Error) {
		t.Row("", strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintf(a.Stderr, "To list its tasks: %s\n", a.Command("task list", queue, "--error-group", g.ID))
	return nil
}

func errorText(s string, limit int) string { return cmp.Or(cli.Printable(s, limit), "(no message)") }
