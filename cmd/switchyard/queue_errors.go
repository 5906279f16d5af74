package main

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
	"github.com/switchyard-dev/switchyard/internal/text"
)

// errorsFlags are those of "queue errors".
type errorsFlags struct {
	filter                       filterFlags
	all, resolve, ignore, reopen bool
	limit                        int32
	maxTasks                     int64
}

func newQueueErrorsCommand(a *app) *cobra.Command {
	var f errorsFlags
	c := &cobra.Command{
		Use:   "errors QUEUE [GROUP]",
		Short: "Group a queue's retrying and dead tasks by error",
		Long: `Show why tasks fail. Retrying and dead tasks are grouped by their last error,
ignoring numbers, IDs, addresses and quoted names. With GROUP, show the values
that varied and the latest error in full.

A group is quiet once it has had no failures for ten times its usual gap, and
for at least an hour. --resolve hides a group until the error recurs, and
--ignore hides it until it is reopened. Neither changes any task; to do that,
pass --error-group GROUP to "task update".`,
		Example: `  switchyard queue errors webhooks
  switchyard queue errors webhooks --state dead --kind deliver
  switchyard queue errors webhooks c032b4fe99ea
  switchyard queue errors webhooks c032b4fe99ea --resolve`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return exactArgs("QUEUE")(c, args)
			}
			return exactArgs("QUEUE", "GROUP")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			action, done, err := f.action(len(args) == 2)
			if err != nil {
				return usageOf(c, err)
			}
			if done != "" {
				return a.markErrorGroup(c.Context(), &v1.UpdateErrorGroupRequest{Namespace: a.namespace, Queue: args[0], Id: args[1], Action: action}, done)
			}
			req, err := f.request(a.namespace, args)
			if err != nil {
				return usageOf(c, err)
			}
			return a.listErrorGroups(c.Context(), req, f.filter.words(), len(args) == 2)
		},
	}
	f.filter.add(c)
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
	if done != "" && (!hasGroup || f.filter.given()) {
		err = errors.New("--resolve, --ignore and --reopen apply to a whole group: pass GROUP and no filters")
	}
	return action, done, err
}

func (f *errorsFlags) request(namespace string, args []string) (*v1.ListErrorGroupsRequest, error) {
	filter, err := f.filter.filter(time.Now())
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

func (a *app) markErrorGroup(ctx context.Context, req *v1.UpdateErrorGroupRequest, done string) error {
	return a.call(ctx, func(ctx context.Context, conn *conn) error {
		// The server marks any ID, so a mistyped one would seem to have worked. A mark can outlive the tasks of its group,
		// so reopening needs none.
		if req.GetAction() != v1.UpdateErrorGroupRequest_ACTION_REOPEN && req.GetId() != "" {
			resp, err := conn.queues.ListErrorGroups(ctx, &v1.ListErrorGroupsRequest{
				Namespace: req.GetNamespace(), Queue: req.GetQueue(), Filter: &v1.TaskFilter{ErrorGroup: req.GetId()}, IncludeHidden: true, MaxTasks: 1,
			})
			if err != nil {
				return err
			}
			if len(resp.GetGroups()) == 0 && !resp.GetStoppedEarly() {
				return noErrorGroup(req.GetQueue(), req.GetId())
			}
		}
		if _, err := conn.queues.UpdateErrorGroup(ctx, req); err != nil {
			return err
		}
		if a.json() {
			return a.printJSON(map[string]string{done: req.GetId()})
		}
		_, err := fmt.Fprintf(a.stdout, "%s error group %s of queue %s\n", done, req.GetId(), req.GetQueue())
		return err
	})
}

func noErrorGroup(queue, id string) error {
	return &exitError{code: exitNotFound, err: fmt.Errorf("queue %q has no tasks in error group %s", queue, id)}
}

func (a *app) listErrorGroups(ctx context.Context, req *v1.ListErrorGroupsRequest, words []string, one bool) error {
	var resp *v1.ListErrorGroupsResponse
	start := time.Now()
	p := a.startProgress(false, time.Second, time.Second, func() string {
		return fmt.Sprintf("reading the errors of %s, %s", req.GetQueue(), time.Since(start).Round(time.Second))
	})
	err := a.call(ctx, func(ctx context.Context, conn *conn) (err error) {
		resp, err = conn.queues.ListErrorGroups(ctx, req)
		return err
	})
	if p.end(); err != nil {
		return err
	}
	view := viewErrorGroups(resp)
	defer a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		group := req.GetFilter().GetErrorGroup()
		if !one {
			a.hintDeadLetters(ctx, conn, req.GetQueue(), "queue errors", words...)
			return
		}
		a.hintDeadLetters(ctx, conn, req.GetQueue(), "queue errors", append([]string{group}, words...)...)
		if len(view.Groups) > 0 && view.Groups[0].Dead > 0 && !a.json() {
			a.hintWayBack(ctx, conn, selection{queue: req.GetQueue(), filter: req.GetFilter(), words: append(words, "--error-group", group)})
		}
	})
	if !a.json() {
		defer a.hintRunNow(req.GetQueue(), view.Groups, words, time.Now())
	}
	if view.StoppedEarly {
		defer fmt.Fprintf(a.stderr, "Stopped after %s, so the counts are lower bounds. Use --max-tasks 0 and a longer --timeout to count more.\n", text.Plural(view.Tasks, "failed task"))
	}
	switch {
	case one && len(view.Groups) == 0 && !view.StoppedEarly:
		return noErrorGroup(req.GetQueue(), req.GetFilter().GetErrorGroup())
	case a.json():
		return a.printJSON(view)
	case one && len(view.Groups) > 0:
		return a.printErrorGroup(req.GetQueue(), &view.Groups[0])
	}
	return a.printErrorGroups(req.GetQueue(), &view)
}

// calmAfter is how long a group has to go without a failure before its backoff may be unnecessary.
const calmAfter = 30 * time.Second

// hintRunNow says how to end the backoff of the first group that has not failed lately.
func (a *app) hintRunNow(queue string, groups []errorGroupView, words []string, now time.Time) {
	for i := range groups {
		if g := &groups[i]; g.Retrying > 0 && g.NewestAt != nil && now.Sub(*g.NewestAt) >= calmAfter {
			fmt.Fprintf(a.stderr, "Error %s has not occurred for %s. If it is fixed, retry its tasks now: %s\n", g.ID, now.Sub(*g.NewestAt).Truncate(time.Second),
				a.command("task update", slices.Concat([]string{queue}, words, []string{"--error-group", g.ID, "--run-now"})...))
			return
		}
	}
}

func (a *app) printErrorGroups(queue string, v *errorGroupsView) error {
	if len(v.Groups) > 0 {
		t := a.newTable("GROUP", "RETRYING", "DEAD", "STATUS", "FIRST SEEN", "LAST SEEN", "ERROR")
		for i := range v.Groups {
			g := &v.Groups[i]
			t.row(g.ID, text.Count(g.Retrying), text.Count(g.Dead), g.statusText(), viewTimeText(g.FirstAt), viewTimeText(g.NewestAt), errorText(g.Text, 120))
		}
		if err := t.flush(); err != nil {
			return err
		}
		fmt.Fprintf(a.stderr, "For details: %s\n", a.command("queue errors", queue, v.Groups[0].ID))
	}
	if v.Tasks == 0 && !v.StoppedEarly {
		fmt.Fprintf(a.stderr, "No failed tasks in queue %s.\n", queue)
	}
	if v.HiddenGroups > 0 {
		fmt.Fprintf(a.stderr, "Hidden as resolved or ignored: %s with %s. Use --all to show them.\n", text.Plural(v.HiddenGroups, "group"), text.Plural(v.HiddenTasks, "task"))
	}
	if v.OtherTasks > 0 {
		fmt.Fprintf(a.stderr, "Not shown: %s in other groups. Raise --limit or add a filter.\n", text.Plural(v.OtherTasks, "task"))
	}
	return nil
}

func (a *app) printErrorGroup(queue string, g *errorGroupView) error {
	t := a.newTable()
	t.field("Group", g.ID)
	t.field("Error", errorText(g.Text, unlimited))
	t.field("Status", g.statusText())
	t.field("Marked", viewTimeText(g.MarkedAt))
	t.field("Tasks", fmt.Sprintf("%s retrying, %s dead", text.Count(g.Retrying), text.Count(g.Dead)))
	t.field("First seen", viewTimeText(g.FirstAt))
	t.field("Last seen", viewTimeText(g.NewestAt))
	g.Kinds.print(t, "Kinds")
	for _, v := range g.Varied {
		v.print(t, "<"+v.Type+">")
	}
	sample := fmt.Sprintf("task %s, %s", g.Sample.TaskID, text.Plural(g.Sample.Attempts, "failed attempt"))
	if g.Sample.Worker != "" {
		sample += ", most recently on " + printable(g.Sample.Worker, 80)
	}
	t.field("Sample", sample)
	// A stack trace is of little use on one line.
	for line := range strings.Lines(g.Sample.Error) {
		t.row("", strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    "))
	}
	if err := t.flush(); err != nil {
		return err
	}
	fmt.Fprintf(a.stderr, "To list its tasks: %s\n", a.command("task list", queue, "--error-group", g.ID))
	return nil
}

func errorText(s string, limit int) string { return cmp.Or(printable(s, limit), "(no message)") }
