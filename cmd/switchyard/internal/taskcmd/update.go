package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// updateFlags are the flags of the commands that start an operation, apart from its action.
type updateFlags struct {
	filter                             FilterFlags
	sparing                            Sparing
	all, dryRun, noWait, yes, progress bool
	rate                               float64
	id                                 string
}

func (f *updateFlags) add(c *cobra.Command) {
	f.filter.Add(c)
	f.sparing.AddKeepStarted(c)
	c.Flags().BoolVar(&f.all, "all", false, "select all tasks in the queue")
	c.Flags().BoolVar(&f.dryRun, "dry-run", false, "only count the tasks that would be changed")
	c.Flags().Float64Var(&f.rate, "rate", 0, "change at most `N` tasks per second; 0 for no limit")
	c.Flags().StringVar(&f.id, "operation-id", "", "operation `ID`, which makes the command safe to repeat")
	c.Flags().BoolVar(&f.noWait, "no-wait", false, "return as soon as the operation has started")
	c.Flags().BoolVar(&f.progress, "progress", false, "show progress even when standard error is not a terminal")
	c.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
}

func newTaskUpdateCommand(a *cli.App) *cobra.Command {
	var flags updateFlags
	var delay time.Duration
	var at time.Time
	var dependents bool
	var step string
	req := &v1.UpdateTasksRequest{}
	c := &cobra.Command{
		Use:   "update QUEUE [ID...] ACTION",
		Short: "Cancel, redrive, delay, reprioritise, move, release or drop tasks in bulk",
		Long: `Change the tasks selected by IDs, a filter or --all. ACTION is one of --cancel,
--redrive, --run-now, --delay, --run-at, --priority, --move-to, --release and
--drop. The filters are the same as for "task list". Tasks added later are not
affected.

The server runs the change as an operation, which survives the loss of a node or
of this command and never changes a task twice. Ctrl-C stops it. To follow it
from another terminal, use "switchyard operation".

Only --cancel and --release apply to leased tasks. The command asks before it
cancels or drops tasks without IDs, and before it releases tasks without IDs,
--worker or --silent; scripts need --yes. In an ordered queue, releasing one task
releases all leased tasks of its group.`,
		Example: `  switchyard task update mail --state dead --error timeout --redrive --dry-run
  switchyard task update mail --state dead --error timeout --redrive --rate 200
  switchyard task update mail --kind newsletter --delay 2h
  switchyard task update mail --header customer=acme --priority 1
  switchyard task update mail --worker host-7:4211 --release
  switchyard task update mail --all --move-to mail-v2 --no-wait`,
		Args: cli.AtLeast("QUEUE"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			if req.Action, err = actionOf(c); err != nil {
				return cli.UsageOf(c, err)
			}
			if c.Flag(hints.IncludeFailedDependents).Changed {
				req.IncludeFailedDependents = &dependents
			}
			if c.Flags().Changed("from-step") {
				req.FromStep = &step
			}
			if delay != 0 {
				req.Delay = durationpb.New(delay)
			}
			if !at.IsZero() {
				req.RunAt = timestamppb.New(at)
			}
			return updateTasks(a, c, args, &flags, req)
		},
	}
	c.Flags().Bool("cancel", false, "cancel the tasks, including leased ones")
	c.Flags().Bool("redrive", false, "retry dead tasks, with their attempts reset")
	c.Flags().StringVar(&step, "from-step", "", "with --redrive, run this `STEP` and all later ones again; also for retrying and suspended tasks that IDs or --state name")
	c.Flags().Bool("run-now", false, "run delayed and retrying tasks now")
	c.Flags().DurationVar(&delay, "delay", 0, "delay waiting tasks by at least this long from now")
	c.Flags().Var(cli.TimeFlag{At: &at}, "run-at", "delay waiting tasks until at least this `TIME` (RFC 3339)")
	c.Flags().Int32Var(&req.Priority, "priority", 0, "set the priority to `N`, from 1 (highest) to 5")
	c.Flags().StringVar(&req.ToQueue, "move-to", "", "move the tasks to this `QUEUE`")
	c.Flags().BoolVar(&dependents, hints.IncludeFailedDependents, false, "with --move-to, also move tasks that died because a dependency failed; they run without it")
	// These two have no variables, because actionOf only asks which flag was given.
	c.Flags().Bool("release", false, "take leased tasks back from their workers; the attempts do not count")
	c.Flags().Bool("drop", false, "remove waiting and dead tasks; unlike --cancel, keep leased tasks, and keep dead letters if --state excludes dead")
	flags.add(c)
	flags.sparing.AddSkipHandled(c)
	return c
}

var actionFlags = map[string]v1.TaskAction{
	"cancel": v1.TaskAction_TASK_ACTION_CANCEL, "redrive": v1.TaskAction_TASK_ACTION_REDRIVE, "run-now": v1.TaskAction_TASK_ACTION_RUN_NOW,
	"delay": v1.TaskAction_TASK_ACTION_DELAY, "run-at": v1.TaskAction_TASK_ACTION_DELAY, "priority": v1.TaskAction_TASK_ACTION_SET_PRIORITY,
	"move-to": v1.TaskAction_TASK_ACTION_MOVE, "drop": v1.TaskAction_TASK_ACTION_DROP, "release": v1.TaskAction_TASK_ACTION_RELEASE,
}

func actionOf(c *cobra.Command) (v1.TaskAction, error) {
	var given []string
	for name := range actionFlags {
		// --drop=false must not drop anything.
		if f := c.Flag(name); f.Changed && (f.Value.Type() != "bool" || f.Value.String() == "true") {
			given = append(given, name)
		}
	}
	switch slices.Sort(given); len(given) {
	case 0:
		return 0, errors.New("specify an action: --cancel, --redrive, --run-now, --delay, --run-at, --priority, --move-to, --release or --drop")
	case 1:
		return actionFlags[given[0]], nil
	}
	return 0, fmt.Errorf("specify only one action, not --%s", strings.Join(given, " and --"))
}

// RedriveFromStep redrives the tasks that args name after their queue, or all dead ones.
func RedriveFromStep(a *cli.App, c *cobra.Command, args []string, sparing Sparing, step string) error {
	req := &v1.UpdateTasksRequest{Queue: args[0], Ids: args[1:], All: len(args) == 1, Action: v1.TaskAction_TASK_ACTION_REDRIVE, FromStep: &step}
	if err := cmp.Or(a.Require(c.Context(), feature.StepOperations, "--from-step in bulk"), sparing.Apply(c.Context(), a, req)); err != nil {
		return err
	}
	op, err := RunOperation(c.Context(), a, req, Following{})
	if op == nil {
		return err
	}
	defer sparing.ReportHandled(a, op.GetHandled())
	if err == nil && op.GetChanged() == 0 && op.GetSkipped() > 0 && !sparing.SkipHandled {
		err = cli.Exitf(cli.ExitRefused, "no task could be redriven from step %q", step)
	}
	return cmp.Or(printOutcome(a, op), err)
}

// updateTasks completes a request that has its action, and runs it.
func updateTasks(a *cli.App, c *cobra.Command, args []string, f *updateFlags, req *v1.UpdateTasksRequest) (err error) {
	req.Queue, req.All, req.DryRun, req.RateLimit, req.OperationId = args[0], f.all, f.dryRun, f.rate, f.id
	req.Ids = slices.Compact(slices.Sorted(slices.Values(args[1:])))
	if req.Filter, err = f.filter.Filter(a.Now); err != nil {
		return cli.UsageOf(c, err)
	}
	switch named := len(req.Ids) > 0 || proto.Size(req.Filter) > 0; {
	case named && f.all:
		return cli.UsageOf(c, errors.New("--all cannot be combined with IDs or a filter"))
	case !named && !f.all:
		return cli.UsageOf(c, errors.New("no tasks selected: specify IDs, a filter such as --state dead, or --all"))
	}
	if err := f.filter.Require(c.Context(), a); err != nil {
		return err
	}
	if err := f.sparing.Apply(c.Context(), a, req); err != nil {
		return err
	}
	warnOfOlderNodes(c.Context(), a, req)
	// The command asks only where the change can cost tasks that the user has not named.
	removes := req.Action == v1.TaskAction_TASK_ACTION_CANCEL || req.Action == v1.TaskAction_TASK_ACTION_DROP
	if removes && len(req.Ids) == 0 && !f.dryRun {
		which := "all tasks"
		if !f.all {
			which = "the tasks matching " + filterText(req.Filter)
		}
		if err := a.Confirm(f.yes, fmt.Sprintf("Remove %s from queue %q in namespace %q?", cli.Printable(which, 300), req.Queue, a.Namespace)); err != nil {
			return err
		}
	}
	if req.Action == v1.TaskAction_TASK_ACTION_RELEASE && len(req.Ids)+len(req.Filter.Workers) == 0 && !req.Filter.Silent && !f.dryRun {
		if err := a.Confirm(f.yes, fmt.Sprintf("Release tasks in queue %q? Any that are still running will run twice.", req.Queue)); err != nil {
			return err
		}
	}
	// An older server ignores the field, and would skip the tasks without a word.
	if req.IncludeFailedDependents != nil {
		if _, err := a.ServerInfo(c.Context(), feature.DeathCauses); err != nil {
			return fmt.Errorf("cannot use --%s (select the tasks by ID instead): %w", hints.IncludeFailedDependents, err)
		}
	}
	s := hints.Selection{Queue: req.Queue, Filter: req.Filter, IDs: req.Ids, Words: f.filter.Words()}
	if err := hints.ConfirmOtherOrigins(c.Context(), a, f.yes || f.dryRun, s, req.ToQueue); err != nil {
		return err
	}
	if req.Action == v1.TaskAction_TASK_ACTION_REDRIVE || req.ToQueue != "" && req.IncludeFailedDependents == nil {
		if req.ToQueue != "" {
			hints.WarnOfOldContent(c.Context(), a, s)
		}
		hints.WarnOfFailedDependents(c.Context(), a, s, req.ToQueue != "")
	}
	a.WarnUnused(c, f.noWait, "with --no-wait", "progress")
	if f.noWait {
		return a.Call(c.Context(), func(ctx context.Context, conn *cli.Conn) error {
			op, err := startOperation(ctx, a, conn, req)
			if err != nil {
				return err
			}
			return a.Done(viewOperation(op), "%s", op.GetId())
		})
	}
	op, err := RunOperation(c.Context(), a, req, Following{progress: f.progress})
	// An operation that was stopped or has failed comes with an error, and its counts are still worth printing.
	if op == nil {
		return err
	}
	if err := printOutcome(a, op); err != nil {
		return err
	}
	f.sparing.ReportHandled(a, op.GetHandled())
	f.sparing.ReportStarted(a, op.GetStarted())
	if err == nil {
		if problem := op.GetProblem(); problem != "" {
			fmt.Fprintln(a.Stderr, "warning:", cli.Printable(problem, cli.Unlimited))
		}
		printRemedies(c.Context(), a, s, op)
		if !HintLeftOut(c.Context(), a, s, req) && op.GetChanged()+op.GetSkipped() == 0 {
			hintNoMatch(c.Context(), a, s, req)
		}
	}
	if missing := int64(op.GetIdCount()) - op.GetExamined(); err == nil && missing > 0 {
		return cli.Exitf(cli.ExitPartly, "%s not found; the tasks may have ended, or still be in an outbox", text.Plural(missing, "ID"))
	}
	return err
}

// printRemedies prints what the server suggests for skipped tasks, and adds the command lines for it.
func printRemedies(ctx context.Context, a *cli.App, s hints.Selection, op *v1.Operation) {
	req := op.GetRequest()
	skips := op.GetSkips()
	if len(skips) == 0 && op.GetSkipped() > 0 {
		skips = []*v1.Skip{{}} // The server is of release 1c08e9f6.
	}
	for _, skip := range skips {
		why := skip.GetReason()
		if why == v1.Skip_REASON_UNSPECIFIED {
			why = likelyReason(ctx, a, s, req.GetAction())
		}
		if why == v1.Skip_REASON_DEAD_LETTER && req.GetAction() != v1.TaskAction_TASK_ACTION_DROP {
			back, told := s, false
			if req.GetSkipHandled() {
				back.Words = append(back.Words, "--skip-handled")
			}
			if rate := req.GetRateLimit(); rate > 0 {
				back.Words = append(back.Words, "--rate", fmt.Sprint(rate))
			}
			if req.GetDryRun() {
				back.Words = append(back.Words, "--dry-run")
			}
			if hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) { told = hints.MoveBack(ctx, a, conn, back) }); told {
				continue
			}
		}
		if skip.GetRemedy() != "" {
			fmt.Fprintf(a.Stderr, "Skipped %s: %s. %s\n", text.Plural(skip.GetCount(), "task"), cli.Printable(skip.GetDescription(), cli.Unlimited), cli.Printable(skip.GetRemedy(), cli.Unlimited))
		}
		if why == v1.Skip_REASON_DEPENDENCY_FAILED {
			if skip.GetRemedy() == "" {
				fmt.Fprintln(a.Stderr, "Some tasks died because a dependency failed, and would run without it. To move them anyway:")
			}
			fmt.Fprintf(a.Stderr, "  %s\n", hints.MoveFailedDependentsCommand(ctx, a, s, req.GetToQueue(), req.GetDryRun()))
		}
	}
}

// likelyReason stands in for a reason that was not recorded, below feature level 3. hints.MoveBack checks for dead letters itself.
func likelyReason(ctx context.Context, a *cli.App, s hints.Selection, action v1.TaskAction) (why v1.Skip_Reason) {
	switch action {
	case v1.TaskAction_TASK_ACTION_REDRIVE, v1.TaskAction_TASK_ACTION_RUN_NOW:
		return v1.Skip_REASON_DEAD_LETTER
	case v1.TaskAction_TASK_ACTION_MOVE:
		hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
			if len(s.IDs) == 0 && len(hints.FindFailedDependents(ctx, a, conn, s)) > 0 {
				why = v1.Skip_REASON_DEPENDENCY_FAILED
			}
		})
	}
	return why
}

// HintLeftOut names the tasks that a removal has missed because they have left the queue, and reports whether there are any.
func HintLeftOut(ctx context.Context, a *cli.App, s hints.Selection, req *v1.UpdateTasksRequest) (told bool) {
	flags := []string{"--cancel"}
	if req.GetAction() == v1.TaskAction_TASK_ACTION_DROP {
		flags = []string{"--drop"}
	} else if req.GetAction() != v1.TaskAction_TASK_ACTION_CANCEL {
		return false
	}
	if req.GetDryRun() {
		flags = append(flags, "--dry-run")
	}
	hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		told = hints.Elsewhere(ctx, a, conn, s, "task update", flags...)
	})
	return told
}

// hintNoMatch names the usual reasons why an operation has selected no tasks.
func hintNoMatch(ctx context.Context, a *cli.App, s hints.Selection, req *v1.UpdateTasksRequest) {
	told, redrive := false, req.GetAction() == v1.TaskAction_TASK_ACTION_REDRIVE
	if redrive || slices.Contains(s.Filter.GetStates(), v1.TaskState_TASK_STATE_DEAD) {
		hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
			told = hints.DeadLetters(ctx, a, conn, s.Queue, "task list", s.Words...)
		})
	}
	switch {
	case told || !redrive:
	case s.Filter.GetErrorGroup() != "":
		fmt.Fprintln(a.Stderr, "No dead task matched. To list the error groups:", a.Command("queue errors", s.Queue))
	default:
		fmt.Fprintln(a.Stderr, "No dead task matched. For retrying tasks, use --run-now.")
	}
	hintRetrying(a, s.Filter)
}

// outcomes has the past tense and the infinitive of each action.
var outcomes = map[v1.TaskAction][2]string{
	v1.TaskAction_TASK_ACTION_CANCEL:       {"cancelled", "cancel"},
	v1.TaskAction_TASK_ACTION_REDRIVE:      {"redrove", "redrive"},
	v1.TaskAction_TASK_ACTION_RUN_NOW:      {"expedited", "expedite"},
	v1.TaskAction_TASK_ACTION_DELAY:        {"delayed", "delay"},
	v1.TaskAction_TASK_ACTION_SET_PRIORITY: {"reprioritised", "reprioritise"},
	v1.TaskAction_TASK_ACTION_MOVE:         {"moved", "move"},
	v1.TaskAction_TASK_ACTION_DROP:         {"dropped", "drop"},
	v1.TaskAction_TASK_ACTION_RELEASE:      {"released", "release"},
}

func printOutcome(a *cli.App, op *v1.Operation) error {
	defer ReportUnreadable(a, unreadableIn(op))
	if a.JSON() {
		return a.PrintJSON(viewOperation(op))
	}
	req := op.GetRequest()
	verb := outcomes[req.GetAction()][0]
	if req.GetDryRun() {
		verb = "would " + outcomes[req.GetAction()][1]
	}
	msg := fmt.Sprintf("%s %s in %s", verb, text.Plural(op.GetChanged(), "task"), op.GetQueue())
	if to := req.GetToQueue(); to != "" {
		msg = fmt.Sprintf("%s %s from %s to %s", verb, text.Plural(op.GetChanged(), "task"), op.GetQueue(), to)
	}
	if op.GetState() == v1.Operation_STATE_FAILED && req.GetToQueue() != "" && !req.GetDryRun() {
		// The count is of tasks that have left. None of them is in the destination, which no longer exists.
		msg = fmt.Sprintf("the move failed: %s had left queue %s; any that reached queue %s were deleted with it, and the rest return as dead tasks",
			text.Plural(op.GetChanged(), "task"), op.GetQueue(), req.GetToQueue())
		defer fmt.Fprintln(a.Stderr, "In an ordered queue they are at the end of their groups, so later tasks of their keys can run before them.")
		defer fmt.Fprintln(a.Stderr, "To list the returned tasks:", a.Command("task list", op.GetQueue(), "--state", "dead", "--error", "was deleted while the task was being moved"))
	}
	if op.GetSkipped() > 0 {
		msg += "; skipped " + skippedText(op)
	}
	_, err := fmt.Fprintln(a.Stdout, msg)
	return err
}
