package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

func newTaskCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "task",
		Short: "Find, show, change or cancel tasks",
		Example: `  switchyard task list thumbnails --state retrying
  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task cancel thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10`,
	}
	asGroup(c)
	c.AddCommand(newTaskListCommand(a), newTaskUpdateCommand(a))
	c.AddCommand(newTaskGetCommand(a), newTaskRescheduleCommand(a), newTaskCancelCommand(a), newCloseBatchCommand(a))
	return c
}

func newTaskGetCommand(a *app) *cobra.Command {
	var payload bool
	var key string
	c := &cobra.Command{
		Use:   "get QUEUE ID",
		Short: "Show a task",
		Long: `Show a task's state, payload and last ten attempts. Finished tasks are kept for
10 minutes after they were added. Dead tasks are kept until they are removed.`,
		Example: `  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task get thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 --payload > payload.bin`,
		Args: exactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: a.namespace, Queue: args[0], Id: args[1], Key: key})
				if err != nil {
					return err
				}
				if (payload || a.json()) && a.mayBeHidden(resp.GetTask()) {
					fmt.Fprintln(a.stderr, "the payload is", hiddenPayload)
				}
				if resp.GetTask().GetState() == v1.TaskState_TASK_STATE_MOVED && !a.json() {
					defer a.hintMoved(ctx, conn, args[0], args[1])
				}
				switch {
				case payload:
					return a.printPayload(resp.GetTask().GetPayload())
				case a.json():
					return a.printJSON(viewTask(resp.GetTask()))
				}
				return a.printTask(resp.GetTask())
			})
		},
	}
	c.Flags().BoolVar(&payload, "payload", false, "print only the payload; control characters are escaped on a terminal")
	keyFlag(c, &key)
	return c
}

// hintMoved says how to find a task that has moved. Its old queue does not remember where to.
func (a *app) hintMoved(ctx context.Context, conn *conn, queue, id string) {
	fmt.Fprintln(a.stderr, "The task has moved to another queue, where it keeps its ID unless that ID was already in use.")
	// On an error, this part of the hint is left out.
	d, _ := conn.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.namespace, Queue: queue})
	if to := d.GetQueue().GetConfig().GetDeadLetterQueue(); to != "" {
		fmt.Fprintln(a.stderr, "If it died:", a.command("task get", to, id))
	}
	fmt.Fprintln(a.stderr, "If an operation moved it:", a.command("operation list", queue))
	fmt.Fprintln(a.stderr, "If it is still in transit:", a.command("queue describe", queue))
}

func keyFlag(c *cobra.Command, key *string) {
	c.Flags().StringVar(key, "key", "", "the task's `KEY`, to avoid searching all partitions")
}

// waitsFor says why a task is held, or returns "".
func waitsFor(task *v1.Task) string {
	switch task.GetHeldBy() {
	case v1.HoldReason_HOLD_REASON_KEY_CONCURRENCY:
		return "its key, which is at its concurrency limit"
	case v1.HoldReason_HOLD_REASON_GROUP:
		return "an earlier task of its key"
	case v1.HoldReason_HOLD_REASON_RUN_AGAIN:
		return "the task with the same unique value"
	case v1.HoldReason_HOLD_REASON_DEPENDENCY:
		if task.GetWaitingFor() < 0 {
			return "its batch, which is still open"
		}
		return text.Plural(task.GetWaitingFor(), "other task")
	}
	return ""
}

const hiddenPayload = `empty, or hidden because you lack the "payloads" right`

// mayBeHidden reports whether the server may have left out the payload of an unfinished task. It does not say so.
func (a *app) mayBeHidden(task *v1.Task) bool {
	return (a.apiKey != "" || a.cert != "") && task.GetMaxAttempts() != 0 && len(task.GetPayload()) == 0 && len(task.GetHeaders()) == 0
}

func (a *app) printTask(task *v1.Task) error {
	v := viewTask(task)
	t := a.newTable()
	t.field("Task", v.ID)
	t.field("Queue", v.Queue)
	t.field("Namespace", v.Namespace)
	t.field("Kind", printable(v.Kind, 255))
	t.field("State", v.State)
	t.field("Waiting for", waitsFor(task))
	t.field("Blocked by", v.BlockedBy)
	if v.BatchMembers > 0 || v.WaitingFor < 0 {
		t.field("Members", text.Count(v.BatchMembers)+" joined")
	}
	t.field("Key", v.Key)
	t.field("Unique", v.Unique)
	if v.Attempt != nil {
		t.field("Attempt", fmt.Sprintf("%d of %s", *v.Attempt, attemptsText(v.MaxAttempts)))
	}
	t.field("Added", viewTimeText(v.AddedAt))
	t.field("Runs at", viewTimeText(v.RunAt))
	t.field("Leased until", viewTimeText(v.LeaseDeadline))
	t.field("Worker", printable(v.Worker, 255))
	t.field("Last error", printable(v.LastError, 1000))
	t.field("Dead since", viewTimeText(v.DeadAt))
	if v.Priority != 0 && v.Priority != usualPriority {
		t.field("Priority", text.Count(v.Priority))
	}
	if v.FairnessKey != "" {
		t.field("Fairness key", fmt.Sprintf("%s, weight %g", printable(v.FairnessKey, 80), v.FairnessWeight))
	}
	t.field("Expires", viewTimeText(v.ExpiresAt))
	for _, name := range slices.Sorted(maps.Keys(v.Headers)) {
		t.field("Header", printable(name, 255)+": "+printable(v.Headers[name], 1000))
	}
	if a.mayBeHidden(task) {
		t.field("Payload", hiddenPayload)
	} else if v.Payload != nil || v.PayloadBase64 != nil {
		t.field("Payload", fmt.Sprintf("%s  %s", text.Plural(len(task.GetPayload()), "byte"), printable(strings.TrimRight(string(task.GetPayload()), "\n"), 300)))
	}
	if err := t.flush(); err != nil {
		return err
	}
	return a.printAttempts(v.Attempts)
}

func newTaskCancelCommand(a *app) *cobra.Command {
	var flags updateFlags
	c := &cobra.Command{
		Use:   "cancel QUEUE [ID...]",
		Short: "Cancel tasks",
		Long: `Cancel unfinished tasks in any state. A worker that holds one finds out when it
reports its result.

With several IDs, a filter or --all, this is short for "task update --cancel".
With one ID, --key avoids searching all partitions.`,
		Example: `  switchyard task cancel thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task cancel thumbnails --kind preview --older-than 1h`,
		Args: queueAndIDs,
		RunE: func(c *cobra.Command, args []string) error {
			// For one task, CancelTask returns more detail: its previous state, or why it is gone.
			plain := len(args) == 2
			c.LocalFlags().VisitAll(func(f *pflag.Flag) { plain = plain && (!f.Changed || f.Name == "key" || f.Name == "yes") })
			if !plain {
				return a.updateTasks(c, args, &flags, &v1.UpdateTasksRequest{Action: v1.TaskAction_TASK_ACTION_CANCEL})
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.tasks.CancelTask(ctx, &v1.CancelTaskRequest{Namespace: a.namespace, Queue: args[0], Id: args[1], Key: flags.filter.key})
				if err != nil {
					return err
				}
				return a.printChanged("cancelled", args[1], resp.GetState())
			})
		},
	}
	flags.add(c)
	return c
}

func newCloseBatchCommand(a *app) *cobra.Command {
	var key string
	c := &cobra.Command{
		Use:   "close-batch QUEUE ID SIZE",
		Short: "Set or lower the size of a batch",
		Long: `Set the number of members of a batch whose final task was added with
--members open. The task runs once that many members have completed.

A size that is too large can be lowered, down to the number of members that have
joined. "task get" shows that number.`,
		Example: "  switchyard task close-batch reports 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 5000",
		Args:    exactArgs("QUEUE", "ID", "SIZE"),
		RunE: func(c *cobra.Command, args []string) error {
			size, err := strconv.Atoi(args[2])
			if err != nil {
				return usagef("SIZE must be a whole number, not %q", args[2])
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				_, err := conn.tasks.CloseBatch(ctx, &v1.CloseBatchRequest{Namespace: a.namespace, Queue: args[0], Id: args[1], Key: key, Size: int64(size)})
				if err != nil {
					return err
				}
				if a.json() {
					return a.printJSON(map[string]any{"id": args[1], "size": size})
				}
				_, err = fmt.Fprintf(a.stdout, "closed the batch of task %s with %s\n", args[1], text.Plural(size, "member"))
				return err
			})
		},
	}
	keyFlag(c, &key)
	return c
}
