package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewTaskCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "task",
		Short: "Find, show, wait for, signal, change, cancel or erase tasks",
		Example: `  switchyard task search cat.jpg
  switchyard task list thumbnails --state retrying
  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task cancel thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10`,
	}
	c = cli.AsGroup(c,
		newTaskListCommand(a),
		newTaskSearchCommand(a),
		newTaskStatsCommand(a),
		newTaskUpdateCommand(a),
		newTaskEraseCommand(a),
		newCloseBatchCommand(a),
		readingByName(a, newTaskGetCommand(a)),
		readingByName(a, newTaskLogsCommand(a)),
		changingByName(a, newTaskStreamCommand(a)),
		readingByName(a, newTaskWaitCommand(a)),
		changingByName(a, newTaskSignalCommand(a)),
		changingByName(a, newTaskAnswerCommand(a)),
		changingByName(a, newTaskSendCommand(a)),
		changingByName(a, newTaskRerunCommand(a)),
		changingByName(a, newTaskRescheduleCommand(a)),
		changingByName(a, newTaskCancelCommand(a)),
	)
	for _, sub := range c.Commands() {
		sub.PreRun = func(_ *cobra.Command, args []string) {
			if sub.Flags().Changed("unique") {
				return
			}
			// Django's IDs are ID.QUEUE. The name of a signal or a stream may end in the same way.
			for i := 1; i < len(args) && (i == 1 || (sub.Name() != "signal" && sub.Name() != "stream")); i++ {
				args[i] = strings.TrimSuffix(args[i], "."+args[0])
			}
		}
	}
	return c
}

func newTaskGetCommand(a *cli.App) *cobra.Command {
	var payload bool
	var key string
	c := &cobra.Command{
		Use:   "get QUEUE ID",
		Short: "Show a task",
		Long: `Show a task's state, payload, progress, result, steps, attempts and redrives.

How a task ended is remembered for at least 10 minutes. The whole task stays for
--keep-completed of "add" or of its queue, and so does its result, unless
--keep-result is set. Dead tasks are kept until they are removed.`,
		Example: `  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 --payload > payload.bin
  switchyard task get orders --unique order-17`,
		Args: cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			return a.Call(c.Context(), func(ctx context.Context, conn *cli.Conn) error {
				resp, err := conn.Tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key})
				if err != nil {
					return err
				}
				if (payload || a.JSON()) && mayBeHidden(a, resp.GetTask()) {
					fmt.Fprintln(a.Stderr, "the payload is", hiddenPayload)
				}
				if resp.GetTask().GetState() == v1.TaskState_TASK_STATE_MOVED && !a.JSON() {
					defer hints.Moved(ctx, a, conn, args[0], args[1])
				}
				if t := resp.GetTask(); t.GetState() == v1.TaskState_TASK_STATE_DEAD && t.GetDeath().GetDependency() != nil && !a.JSON() {
					defer fmt.Fprintln(a.Stderr, "It comes back when a dead dependency is redriven. If that is gone, run it with:", a.Command("queue redrive", args[0], t.GetId()))
				}
				switch {
				case payload && resp.GetTask().GetPayloadMissing():
					return cli.Exitf(cli.ExitUnavailable, "the payload of task %s has not been restored from the backup yet", args[1])
				case payload && !whole(resp.GetTask()):
					return cli.Exitf(cli.ExitNotFound, "task %s is %s, and its payload is no longer kept; --keep-completed keeps completed tasks whole",
						args[1], cli.StateName(resp.GetTask().GetState()))
				case payload:
					return a.PrintPayload(resp.GetTask().GetPayload())
				}
				steps, err := listSteps(c.Context(), a, resp.GetTask())
				if err != nil {
					return err
				}
				if a.JSON() {
					return a.PrintJSON(viewRun(resp.GetTask(), steps))
				}
				return errors.Join(printTask(a, resp.GetTask()), printSteps(a, steps))
			})
		},
	}
	c.Flags().BoolVar(&payload, "payload", false, "print only the payload; control characters are escaped on a terminal")
	cli.KeyFlag(c, &key)
	return c
}

func newCloseBatchCommand(a *cli.App) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use:   "close-batch QUEUE ID SIZE",
		Short: "Set or lower the size of a batch",
		Long: `Set the number of members of a batch whose final task was added with
--members open. The task runs once that many members have completed.

A size that is too large can be lowered, down to the number of members that have
joined. "task get" shows that number.`,
		Example: "  switchyard task close-batch reports 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 5000",
		Args:    cli.ExactArgs("QUEUE", "ID", "SIZE"),
		RunE: func(c *cobra.Command, args []string) error {
			size, err := input.Int[int](args[2])
			if err != nil {
				return cli.Usagef("SIZE %w", err)
			}
			_, err = a.Tasks().CloseBatch(c.Context(), &v1.CloseBatchRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Size: int64(size)})
			if err != nil {
				return err
			}
			return a.Done(map[string]any{"id": args[1], "size": size}, "closed the batch of task %s with %s", args[1], text.Plural(size, "member"))
		},
	}
	cli.KeyFlag(c, &key)
	return c
}
