package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// Commands that remove tasks or queues, and commands for dead tasks.

func newQueuePurgeCommand(a *app) *cobra.Command {
	var yes, dead bool
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Delete all waiting tasks in a queue",
		Long: `Permanently delete a queue's ready, delayed, retrying and held tasks.
--include-dead also deletes dead tasks and dead letters. Leased tasks are kept.
The command asks for confirmation; scripts need --yes.

To delete only some tasks, use "task update --drop".`,
		Example: `  switchyard queue purge thumbnails
  switchyard queue purge thumbnails --include-dead --yes`,
		Args: exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			what := "all waiting tasks"
			if dead {
				what += " and all dead ones"
			}
			if err := a.confirm(yes, fmt.Sprintf("Remove %s from queue %q in namespace %q?", what, args[0], a.namespace)); err != nil {
				return err
			}
			// This is the operation behind keep_dead_letters. Starting it here works with older servers too, and lets
			// the command show progress and stop it.
			req := queues.DropWaiting(args[0])
			if dead {
				req.Filter, req.All = nil, true
			}
			op, err := a.runOperation(c.Context(), req, following{impatient: true})
			if err != nil {
				return err
			}
			defer a.hintLeftOut(c.Context(), selection{queue: args[0], filter: req.GetFilter()}, req)
			if left := op.GetSkipped(); left > 0 && !dead {
				defer fmt.Fprintf(a.stderr, "Kept %s; use --include-dead to remove dead letters too.\n", text.Plural(left, "dead letter"))
			}
			if a.json() {
				return a.printJSON(map[string]int64{"purged": op.GetChanged()})
			}
			_, err = fmt.Fprintf(a.stdout, "removed %s from %s\n", text.Plural(op.GetChanged(), "task"), args[0])
			return err
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&dead, "include-dead", false, "remove dead tasks too")
	return c
}

func newQueueDeleteCommand(a *app) *cobra.Command {
	var yes, force bool
	c := &cobra.Command{
		Use:     "delete QUEUE",
		Aliases: []string{"rm"},
		Short:   "Delete a queue",
		Long: `Delete a queue. If it still has tasks, the command fails unless you add --force,
which deletes them too. The command asks for confirmation; scripts need --yes.`,
		Example: `  switchyard queue delete thumbnails
  switchyard queue delete thumbnails --force --yes`,
		Args: exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			with := ""
			if force {
				with = " with all its tasks"
			}
			if err := a.confirm(yes, fmt.Sprintf("Delete queue %q in namespace %q%s?", args[0], a.namespace, with)); err != nil {
				return err
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				_, err := conn.queues.DeleteQueue(ctx, &v1.DeleteQueueRequest{Namespace: a.namespace, Queue: args[0], Force: force})
				if err != nil {
					return err
				}
				if a.json() {
					return a.printJSON(map[string]string{"deleted": args[0]})
				}
				_, err = fmt.Fprintf(a.stdout, "deleted queue %s\n", args[0])
				return err
			})
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&force, "force", false, "delete its tasks too")
	return c
}

// confirm asks before an irreversible action.
func (a *app) confirm(yes bool, question string) error {
	if yes {
		return nil
	}
	if !isTerminal(a.stdin) {
		return &exitError{code: exitRefused, err: fmt.Errorf("this cannot be undone and needs confirmation: add --yes")}
	}
	return a.ask(question, "nothing was changed")
}

func newQueueDeadCommand(a *app) *cobra.Command {
	var limit int
	c := &cobra.Command{
		Use:   "dead QUEUE",
		Short: "List a queue's dead tasks",
		Long: `List a queue's dead tasks, oldest first. A task dies when its last attempt fails
or its worker marks it as not retryable. Retry dead tasks with "queue redrive".
Delete them with "task cancel" or "queue purge --include-dead".`,
		Example: `  switchyard queue dead thumbnails
  switchyard queue dead thumbnails --limit 0 -o json`,
		Args: exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			if limit < 0 {
				return usageOf(c, fmt.Errorf("--limit must not be negative"))
			}
			return a.withConn(func(conn *conn) error { return a.listDead(c.Context(), conn, args[0], limit) })
		},
	}
	c.Flags().IntVar(&limit, "limit", 100, "maximum number of tasks to list; 0 for all")
	return c
}

func (a *app) listDead(ctx context.Context, conn *conn, queue string, limit int) error {
	array := &arrayWriter{out: a.stdout}
	t := a.newTable()
	shown, token := 0, ""
	for {
		size := pageSize
		if limit > 0 {
			size = min(size, limit-shown)
		}
		// The timeout is for each page, so that a long list can be read to its end.
		call, cancel := context.WithTimeout(ctx, a.timeout)
		resp, err := conn.queues.ListDeadTasks(call, &v1.ListDeadTasksRequest{Namespace: a.namespace, Queue: queue, PageSize: int32(size), PageToken: token})
		cancel()
		if err != nil {
			return err
		}
		for _, task := range resp.GetTasks() {
			if a.json() {
				if err := array.add(viewTask(task)); err != nil {
					return err
				}
			} else {
				if shown == 0 {
					t.row("ID", "KIND", "KEY", "ATTEMPTS", "DEAD SINCE", "LAST ERROR")
				}
				t.row(task.GetId(), printable(task.GetKind(), 40), cmp.Or(printable(task.GetKey(), 40), "-"),
					fmt.Sprintf("%d/%s", task.GetAttempt(), attemptsText(task.GetMaxAttempts())),
					viewTimeText(viewTime(task.GetDeadAt())), printable(task.GetLastError(), 100))
			}
			shown++
		}
		token = resp.GetNextPageToken()
		if token == "" || (limit > 0 && shown >= limit) {
			break
		}
		if !a.json() {
			if err := t.flush(); err != nil {
				return err
			}
		}
	}
	if a.json() {
		return array.close()
	}
	if err := t.flush(); err != nil {
		return err
	}
	// An empty list misleads if the tasks have gone to a dead-letter queue, or if this is one.
	switch {
	case shown == 0:
		fmt.Fprintf(a.stderr, "Queue %s has no dead tasks.\n", queue)
		a.hintDeadLetters(ctx, conn, queue, "task list")
		if len(a.lettersOf(ctx, conn, selection{queue: queue})) > 0 {
			fmt.Fprintln(a.stderr, "It has dead letters from other queues; see:", a.command("task list", queue, "--state", "dead"))
		}
	case token != "":
		fmt.Fprintf(a.stderr, "Showing the first %s; use --limit 0 to list all.\n", text.Count(shown))
	}
	return nil
}

func newQueueRedriveCommand(a *app) *cobra.Command {
	var limit int64
	var all, yes bool
	var to string
	c := &cobra.Command{
		Use:   "redrive QUEUE (ID... | --all)",
		Short: "Retry dead tasks",
		Long: `Retry dead tasks, with their attempts reset. Specify IDs or --all. If any ID is
not a dead task, nothing is redriven. --limit takes the longest-dead tasks first.

--to moves the tasks to another queue. It also moves dead letters, in order of
arrival, and asks for confirmation if some came from a different queue. It skips
tasks with dependencies or dependents. Tasks that died because a dependency
failed would run without it, so they move only if you give their IDs.

--all succeeds if nothing is dead. It exits with code 4 if the queue has dead
tasks or dead letters but none can be redriven.

To filter the tasks or limit the rate, use "task update --redrive".`,
		Example: `  switchyard queue redrive thumbnails --all
  switchyard queue redrive thumbnails --all --limit 10
  switchyard queue redrive thumbnails --all --to slow-thumbnails
  switchyard queue redrive dead-thumbnails --all --to thumbnails
  switchyard queue redrive thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10`,
		Args: queueAndIDs,
		RunE: func(c *cobra.Command, args []string) error {
			if all && len(args) > 1 {
				return usageOf(c, fmt.Errorf("specify IDs or --all, not both"))
			}
			if !all && len(args) == 1 {
				return usageOf(c, fmt.Errorf("no tasks selected: specify IDs or --all"))
			}
			if all {
				if err := a.confirmOtherOrigins(c.Context(), yes, selection{queue: args[0]}, to); err != nil {
					return err
				}
			}
			a.warnOfFailedDependents(c.Context(), selection{queue: args[0], ids: args[1:]}, to != "" && to != args[0])
			redriven, err := a.redrive(c.Context(), &v1.RedriveDeadTasksRequest{Namespace: a.namespace, Queue: args[0], Ids: args[1:], All: all, Limit: limit, ToQueue: to})
			if err != nil {
				// A task that is not dead here may be a dead letter, in this queue or in its dead-letter queue.
				if reason.Of(err) == reason.TaskNotFound && (to == "" || to == args[0]) {
					a.lookForHint(c.Context(), func(ctx context.Context, conn *conn) {
						_ = a.hintWayBack(ctx, conn, selection{queue: args[0], ids: args[1:]}) || len(args) > 1 && a.hintLettersNow(ctx, conn, args[0], args[1:]) ||
							a.hintDeadLetters(ctx, conn, args[0], "task list")
					})
				}
				return err
			}
			if a.json() {
				err = a.printJSON(map[string]int64{"redriven": redriven})
			} else if to != "" && to != args[0] {
				_, err = fmt.Fprintf(a.stdout, "redrove %s from %s to %s\n", text.Plural(redriven, "task"), args[0], to)
				if redriven > 0 {
					fmt.Fprintf(a.stderr, "If %s is full, they wait until it has room. To check: %s\n", to, a.command("queue describe", args[0]))
				}
			} else if id := a.heldByDependency(c.Context(), args[0], args[1:]); id != "" {
				_, err = fmt.Fprintf(a.stdout, "redrove %s in %s; task %s is waiting for its dependencies again\n", text.Plural(redriven, "task"), args[0], id)
			} else {
				_, err = fmt.Fprintf(a.stdout, "redrove %s in %s\n", text.Plural(redriven, "task"), args[0])
			}
			if err != nil || !all {
				return err
			}
			return a.reportNotRedriven(c.Context(), args[0], to, redriven, limit)
		},
	}
	c.Flags().StringVar(&to, "to", "", "move the tasks to this `QUEUE`")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before moving dead letters to a queue they did not come from")
	c.Flags().BoolVar(&all, "all", false, "redrive all dead tasks")
	c.Flags().Int64Var(&limit, "limit", 0, "maximum number of tasks; 0 for no limit")
	return c
}

// reportNotRedriven reports what "queue redrive --all" skipped. Skipping everything is an error.
func (a *app) reportNotRedriven(ctx context.Context, queue, to string, redriven, limit int64) error {
	var left bool
	a.lookForHint(ctx, func(ctx context.Context, conn *conn) {
		if to == "" || to == queue {
			if left = a.hintWayBack(ctx, conn, selection{queue: queue}); !left && redriven == 0 && !a.hintDeadLetters(ctx, conn, queue, "task list") {
				fmt.Fprintln(a.stderr, "Retrying tasks are not dead; to run them now:", a.command("task update", queue, "--state", "retrying", "--run-now"))
			}
			return
		}
		d, _ := conn.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.namespace, Queue: queue})
		n := d.GetCounts().GetDead()
		if limit > 0 && redriven >= limit {
			return
		}
		if n > 0 {
			fmt.Fprintf(a.stderr, "Queue %s still has %s. Tasks with dependencies or dependents can only be redriven without --to.\n", queue, text.Plural(n, "dead task"))
		}
		if left = n > 0; len(a.failedDependentsOf(ctx, conn, selection{queue: queue})) > 0 {
			left = true
			fmt.Fprintf(a.stderr, "Skipped tasks that died because a dependency failed, as they would run without it. To move them anyway:\n  %s\n",
				a.moveFailedDependentsCommand(selection{queue: queue}, to, false))
		}
	})
	if left && redriven == 0 {
		return &exitError{code: exitRefused, err: fmt.Errorf("no dead task in queue %q could be redriven", queue)}
	}
	return nil
}

// redrive returns the number of tasks that it has redriven.
func (a *app) redrive(ctx context.Context, req *v1.RedriveDeadTasksRequest) (redriven int64, err error) {
	// The other forms promise what an operation does not: all IDs or none, the longest dead first, dead letters too.
	if req.GetAll() && req.GetLimit() == 0 && req.GetToQueue() == "" {
		op, err := a.runOperation(ctx, &v1.UpdateTasksRequest{Queue: req.GetQueue(), All: true, Action: v1.TaskAction_TASK_ACTION_REDRIVE}, following{impatient: true})
		return op.GetChanged(), err
	}
	err = a.call(ctx, func(ctx context.Context, conn *conn) error {
		resp, err := conn.queues.RedriveDeadTasks(ctx, req)
		redriven = resp.GetRedriven()
		return err
	})
	// The call works in chunks, and has ended before the server could say how far it got.
	if err != nil && slices.Contains([]string{reason.DeadlineExceeded, reason.RequestCancelled}, reason.From(err).Reason()) {
		fmt.Fprintln(a.stderr, "Some tasks may have been redriven already; see what is left:", a.command("queue describe", req.GetQueue()))
	}
	return redriven, err
}
