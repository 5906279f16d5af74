package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

func newQueueDeadCommand(a *cli.App) *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use:   "dead QUEUE",
		Short: "List a queue's dead tasks",
		Long: `List a queue's dead tasks, oldest first. A task dies when its last attempt fails
or its worker marks it as not retryable. Retry dead tasks with "queue redrive".
Remove them with "task cancel" or "queue purge --include-dead".`,
		Example: `  switchyard queue dead thumbnails
  switchyard queue dead thumbnails --limit 0 -o json`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 0 {
				return cli.UsageOf(c, fmt.Errorf("--limit must not be negative"))
			}
			return a.WithConn(func(conn *cli.Conn) error { return listDead(c.Context(), a, conn, args[0], limit) })
		},
	}
	c.Flags().IntVar(&limit, "limit", 100, "maximum number of tasks to list; 0 for all")
	return c
}

func listDead(ctx context.Context, a *cli.App, conn *cli.Conn, queue string, limit int) error {
	array := &cli.ArrayWriter{Out: a.Stdout}
	t := a.NewTable()
	shown, token := 0, ""
	for {
		size := cli.PageSize
		if limit > 0 {
			size = min(size, limit-shown)
		}
		// The timeout is for each page, so that a long list can be read to its end.
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		resp, err := conn.Queues.ListDeadTasks(call, &v1.ListDeadTasksRequest{Namespace: a.Namespace, Queue: queue, PageSize: int32(size), PageToken: token})
		cancel()
		if err != nil {
			return err
		}
		for _, task := range resp.GetTasks() {
			if a.JSON() {
				if err := array.Add(taskcmd.ViewTask(task)); err != nil {
					return err
				}
			} else {
				if shown == 0 {
					t.Row("ID", "KIND", "KEY", "ATTEMPTS", "DEAD SINCE", "LAST ERROR")
				}
				t.Row(task.GetId(), cli.Printable(task.GetKind(), 40), cmp.Or(cli.Printable(task.GetKey(), 40), "-"),
					fmt.Sprintf("%d/%s", task.GetAttempt(), cli.AttemptsText(task.GetMaxAttempts())),
					cli.TimeText(cli.ViewTime(task.GetDeadAt())), cli.Printable(taskcmd.Headline(task), 100))
			}
			shown++
		}
		token = resp.GetNextPageToken()
		if token == "" || (limit > 0 && shown >= limit) {
			break
		}
		if !a.JSON() {
			if err := t.Flush(); err != nil {
				return err
			}
		}
	}
	if a.JSON() {
		return array.Close()
	}
	if err := t.Flush(); err != nil {
		return err
	}
	// An empty list misleads if the tasks have gone to a dead-letter queue, or if this is one.
	switch {
	case shown == 0:
		fmt.Fprintf(a.Stderr, "Queue %s has no dead tasks.\n", queue)
		hints.DeadLetters(ctx, a, conn, queue, "task list")
		if len(hints.FindDeadLetters(ctx, a, conn, hints.Selection{Queue: queue})) > 0 {
			fmt.Fprintln(a.Stderr, "It has dead letters from other queues; see:", a.Command("task list", queue, "--state", "dead"))
		}
	case token != "":
		fmt.Fprintf(a.Stderr, "Showing the first %s; use --limit 0 to list all.\n", text.Count(shown))
	}
	return nil
}

func newQueueRedriveCommand(a *cli.App) *cobra.Command {
	var limit int64
	var all, yes, keepLater bool
	var to, step string
	var receivers []string
	var sparing taskcmd.Sparing
	c := &cobra.Command{
		Use:        "redrive QUEUE (ID... | --all)",
		SuggestFor: []string{"retry"},
		Short:      "Retry dead tasks",
		Long: `Retry dead tasks, with their attempts reset. Specify IDs or --all. If any ID is
not a dead task, nothing is redriven. --limit takes the longest-dead tasks first.

A failure handler that has not started is withdrawn. If it has, its task waits
for it, or with --skip-handled stays dead.

--to moves the tasks to another queue. It also moves dead letters, in order of
arrival, and asks for confirmation if some came from a different queue. It skips
tasks with dependencies, dependents or steps, and gathered children. Tasks that
died because a dependency failed would run without it, so they move only if you
give their IDs.

A task keeps its completed steps. With --from-step, that step and all later ones
run again, with new idempotency keys and new children. By ID, that also works for
a task that is suspended or waits for a retry. The steps get their messages and
signals again, except a signal that the first of them has received. To get rid
of another, give --discard-received the name of the step that has received it.

--all succeeds if nothing is dead. It exits with code 4 if the queue has dead
tasks or dead letters but none can be redriven.

To filter the tasks or limit the rate, use "task update --redrive".`,
		Example: `  switchyard queue redrive thumbnails --all --skip-handled
  switchyard queue redrive thumbnails --all --limit 10
  switchyard queue redrive thumbnails --all --to slow-thumbnails
  switchyard queue redrive dead-thumbnails --all --to thumbnails
  switchyard queue redrive thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10`,
		Args: cli.AtLeast("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			if all && len(args) > 1 {
				return cli.UsageOf(c, fmt.Errorf("specify IDs or --all, not both"))
			}
			if !all && len(args) == 1 {
				return cli.UsageOf(c, fmt.Errorf("no tasks selected: specify IDs or --all"))
			}
			receiver := cmp.Or(receivers...)
			switch {
			case len(receivers) > 1 || slices.Contains(receivers, ""):
				return cli.UsageOf(c, fmt.Errorf("--discard-received needs the name of exactly one step"))
			case keepLater && (step == "" || len(args) != 2 || sparing.SkipHandled):
				return cli.UsageOf(c, fmt.Errorf("--keep-later needs --from-step and exactly one ID, without --skip-handled"))
			case receiver != "" && (step == "" || len(args) != 2 || sparing.SkipHandled || keepLater):
				return cli.UsageOf(c, fmt.Errorf("--discard-received needs --from-step and exactly one ID, without --skip-handled or --keep-later"))
			case !c.Flags().Changed("from-step"):
			case step == "" || to != "" || limit != 0:
				return cli.UsageOf(c, fmt.Errorf("--from-step needs the name of a step, and cannot be combined with --to or --limit"))
			case len(args) == 2 && !sparing.SkipHandled:
				return redriveFromStep(c.Context(), a, &v1.RedriveFromStepRequest{
					Namespace: a.Namespace, Queue: args[0], Id: args[1], Step: step, KeepLater: keepLater, DiscardReceived: receiver,
				})
			default:
				return taskcmd.RedriveFromStep(a, c, args, sparing, step)
			}
			if all {
				if err := hints.ConfirmOtherOrigins(c.Context(), a, yes, hints.Selection{Queue: args[0]}, to); err != nil {
					return err
				}
			}
			if to != "" && to != args[0] {
				hints.WarnOfOldContent(c.Context(), a, hints.Selection{Queue: args[0], IDs: args[1:]})
			}
			hints.WarnOfFailedDependents(c.Context(), a, hints.Selection{Queue: args[0], IDs: args[1:]}, to != "" && to != args[0])
			redriven, handled, err := redrive(c.Context(), a, sparing, &v1.RedriveDeadTasksRequest{Namespace: a.Namespace, Queue: args[0], Ids: args[1:], All: all, Limit: limit, ToQueue: to})
			if err != nil {
				// A task that is not dead here may be a dead letter, in this queue or in its dead-letter queue.
				if reason.Of(err) == reason.TaskNotFound && (to == "" || to == args[0]) {
					hints.Lookup(c.Context(), a, func(ctx context.Context, conn *cli.Conn) {
						_ = hints.MoveBack(ctx, a, conn, hints.Selection{Queue: args[0], IDs: args[1:]}) || len(args) > 1 && hints.NowDeadLetters(ctx, a, conn, args[0], args[1:]) ||
							hints.DeadLetters(ctx, a, conn, args[0], "task list")
					})
				}
				return err
			}
			if a.JSON() {
				err = a.PrintJSON(redriveCounts(redriven, handled))
			} else if to != "" && to != args[0] {
				_, err = fmt.Fprintf(a.Stdout, "redrove %s from %s to %s\n", text.Plural(redriven, "task"), args[0], to)
				if redriven > 0 {
					fmt.Fprintf(a.Stderr, "If %s is full, they wait until it has room. To check: %s\n", to, a.Command("queue describe", args[0]))
				}
			} else if id := hints.HeldByDependency(c.Context(), a, args[0], args[1:]); id != "" {
				_, err = fmt.Fprintf(a.Stdout, "redrove %s in %s; task %s is waiting for its dependencies again\n", text.Plural(redriven, "task"), args[0], id)
			} else {
				_, err = fmt.Fprintf(a.Stdout, "redrove %s in %s\n", text.Plural(redriven, "task"), args[0])
			}
			sparing.ReportHandled(a, handled)
			if err != nil || !all || (sparing.SkipHandled && handled > 0) {
				return err
			}
			return reportNotRedriven(c.Context(), a, args[0], to, redriven, limit)
		},
	}
	c.Flags().StringVar(&to, "to", "", "move the tasks to this `QUEUE`")
	c.Flags().StringVar(&step, "from-step", "", "run the step with this `NAME` and all later ones again")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before moving dead letters to a queue they did not come from")
	c.Flags().BoolVar(&all, "all", false, "redrive all dead tasks")
	c.Flags().BoolVar(&keepLater, "keep-later", false, "with --from-step, try only that failed step again, and keep the later ones")
	c.Flags().StringArrayVar(&receivers, "discard-received", nil, "with --from-step, discard the message or signal that this `STEP` has received")
	sparing.AddSkipHandled(c)
	c.Flags().Int64Var(&limit, "limit", 0, "maximum number of tasks; 0 for no limit")
	return c
}

func redriveFromStep(ctx context.Context, a *cli.App, req *v1.RedriveFromStepRequest) error {
	// An older server would ignore these options.
	if req.KeepLater {
		if err := a.Require(ctx, feature.StepOperations, "--keep-later"); err != nil {
			return err
		}
	}
	if req.DiscardReceived != "" {
		if err := a.Require(ctx, feature.StepOperations, "--discard-received"); err != nil {
			return err
		}
	}
	if err := a.Require(ctx, feature.Steps, "--from-step"); err != nil {
		return err
	}
	resp, err := a.Steps().RedriveFromStep(ctx, req)
	if err != nil {
		return err
	}
	if req.DiscardReceived != "" {
		fmt.Fprintf(a.Stderr, "Discarded what step %q had received.\n", req.DiscardReceived)
	}
	for _, warning := range resp.GetWarnings() {
		fmt.Fprintln(a.Stderr, "Caution:", cli.Printable(warning, 1000))
	}
	if a.JSON() {
		return a.PrintJSON(map[string]int64{"redriven": 1, "discarded_steps": int64(resp.GetDiscarded())})
	}
	_, err = fmt.Fprintf(a.Stdout, "redrove task %s from step %q; %s will run again\n", req.Id, req.Step, text.Plural(resp.GetDiscarded(), "step"))
	return err
}

// reportNotRedriven reports what "queue redrive --all" skipped. Skipping everything is an error.
func reportNotRedriven(ctx context.Context, a *cli.App, queue, to string, redriven, limit int64) error {
	var left bool
	hints.Lookup(ctx, a, func(ctx context.Context, conn *cli.Conn) {
		if to == "" || to == queue {
			if left = hints.MoveBack(ctx, a, conn, hints.Selection{Queue: queue}); !left && redriven == 0 && !hints.DeadLetters(ctx, a, conn, queue, "task list") {
				fmt.Fprintln(a.Stderr, "Retrying tasks are not dead; to run them now:", a.Command("task update", queue, "--state", "retrying", "--run-now"))
			}
			return
		}
		d, _ := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: queue})
		n := d.GetCounts().GetDead()
		if limit > 0 && redriven >= limit {
			return
		}
		if n > 0 {
			fmt.Fprintf(a.Stderr, "Queue %s still has %s. Tasks that have steps, or are still linked to a dependency, a dependent or a caller, can only be redriven without --to.\n", queue, text.Plural(n, "dead task"))
		}
		if left = n > 0; len(hints.FindFailedDependents(ctx, a, conn, hints.Selection{Queue: queue})) > 0 {
			left = true
			fmt.Fprintf(a.Stderr, "Skipped tasks that died because a dependency failed, as they would run without it. To move them anyway:\n  %s\n",
				hints.MoveFailedDependentsCommand(ctx, a, hints.Selection{Queue: queue}, to, false))
		}
	})
	if left && redriven == 0 {
		return cli.Exitf(cli.ExitRefused, "no dead task in queue %q could be redriven", queue)
	}
	return nil
}

func redriveCounts(redriven, handled int64) map[string]int64 {
	counts := map[string]int64{"redriven": redriven}
	if handled > 0 {
		counts["handled"] = handled
	}
	return counts
}

// redrive returns the number of tasks that it has redriven, and that of the handled failures that it has redriven or skipped.
func redrive(ctx context.Context, a *cli.App, sparing taskcmd.Sparing, req *v1.RedriveDeadTasksRequest) (redriven, handled int64, err error) {
	update := &v1.UpdateTasksRequest{Queue: req.GetQueue(), All: true, Action: v1.TaskAction_TASK_ACTION_REDRIVE}
	if err := sparing.Apply(ctx, a, update); err != nil {
		return 0, 0, err
	}
	req.SkipHandled = sparing.SkipHandled
	// The other forms promise what an operation does not: all IDs or none, the longest dead first, dead letters too.
	if req.GetAll() && req.GetLimit() == 0 && req.GetToQueue() == "" {
		op, err := taskcmd.RunOperation(ctx, a, update, taskcmd.Following{GiveUpWhenBlocked: true})
		return op.GetChanged(), op.GetHandled() + convert.Skipped(op, v1.Skip_REASON_HANDLED), err
	}
	resp, err := a.Queues().RedriveDeadTasks(ctx, req)
	// The call works in chunks, and has ended before the server could say how far it got.
	if err != nil && slices.Contains([]string{reason.DeadlineExceeded, reason.RequestCancelled}, reason.From(err).Reason()) {
		fmt.Fprintln(a.Stderr, "Some tasks may have been redriven already; see what is left:", a.Command("queue describe", req.GetQueue()))
	}
	return resp.GetRedriven(), resp.GetHandled(), err
}
