package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewQueueCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "queue",
		Short: "Create, inspect, update, pause, purge and delete queues",
		Example: `  switchyard queue list
  switchyard queue describe thumbnails
  switchyard queue create thumbnails --max-attempts 5 --backoff 2s
  switchyard queue apply queues.yaml
  switchyard queue errors thumbnails`,
	}
	return cli.AsGroup(c,
		newQueueListCommand(a), newQueueDescribeCommand(a), newQueueCreateCommand(a), newQueueUpdateCommand(a),
		newQueuePauseCommand(a), newQueueResumeCommand(a), newQueuePurgeCommand(a), newQueueDeleteCommand(a),
		newQueueDeadCommand(a), newQueueRedriveCommand(a), newQueueEndPollsCommand(a), newQueueRepairCommand(a),
		newQueueErrorsCommand(a), newQueueApplyCommand(a), newQueueExportCommand(a),
	)
}

func newQueueListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List queues with their task counts",
		Example: `  switchyard queue list
  switchyard queue list -o json | jq -r '.[] | select(.counts.dead > 0).name'`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.WithConn(func(conn *cli.Conn) error { return listQueues(c.Context(), a, conn) })
		},
	}
}

func listQueues(ctx context.Context, a *cli.App, conn *cli.Conn) error {
	array := &cli.ArrayWriter{Out: a.Stdout}
	t := a.NewTable()
	rows := 0
	var hint hints.Failures
	for token := ""; ; {
		// The time limit is for each page, so that any number of queues can be listed.
		call, cancel := context.WithTimeout(ctx, a.Timeout)
		resp, err := conn.Queues.ListQueues(call, &v1.ListQueuesRequest{Namespace: a.Namespace, PageSize: cli.PageSize, PageToken: token})
		cancel()
		if err != nil {
			return err
		}
		for _, e := range resp.GetQueues() {
			counts := viewCounts(e.GetCounts())
			if a.JSON() {
				q := viewQueue(e.GetQueue())
				q.Counts, q.OutgoingTasks = &counts, e.GetOutgoing()
				if err := array.Add(q); err != nil {
					return err
				}
				continue
			}
			if rows == 0 {
				t.Row("NAME", "READY", "DELAYED", "RETRYING", "LEASED", "DEAD", "HELD", "STATE")
			}
			rows++
			hint.Add(e.GetQueue().GetName(), e.GetCounts())
			state := queueState(e.GetQueue())
			if n := e.GetOutgoing(); n > 0 {
				state += "; " + cli.OutgoingText(n) + " moving to other queues"
			}
			t.Row(e.GetQueue().GetName(), text.Count(counts.Ready), text.Count(counts.Delayed), text.Count(counts.Retrying), text.Count(counts.Leased), text.Count(counts.Dead), text.Count(counts.Held), state)
		}
		if token = resp.GetNextPageToken(); token == "" {
			break
		}
		// A long list is written page by page, so that it begins at once.
		if err := t.EndPage(); err != nil {
			return err
		}
	}
	if a.JSON() {
		return array.Close()
	}
	if rows == 0 {
		fmt.Fprintf(a.Stderr, "No queues in namespace %q. To create one, add a task: %s\n", a.Namespace, a.Command("add QUEUE PAYLOAD"))
	}
	defer hint.Print(ctx, a, conn)
	return t.Flush()
}

func queueState(q *v1.Queue) string {
	if q.GetPaused() {
		return "paused"
	}
	if slices.ContainsFunc(q.GetHolds(), func(h *v1.QueueHold) bool { return h.FairnessKey == nil }) {
		return "backing off"
	}
	return "running"
}

func newQueueCreateCommand(a *cli.App) *cobra.Command {
	var config func() (*v1.QueueConfig, []string, error)
	c := &cobra.Command{
		Use:   "create QUEUE",
		Short: "Create a queue",
		Long: `Create a queue. Settings that you omit use the server's defaults. Individual
tasks can override them.`,
		Example: `  switchyard queue create thumbnails
  switchyard queue create mails --max-attempts 5 --backoff 10s --max-backoff 10m --ttl 24h
  switchyard queue create exports --key-concurrency 2 --key-override acme=10
  switchyard queue create ledger --ordered --max-attempts unlimited`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, paths, err := config()
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := requireSettings(c.Context(), a, paths); err != nil {
				return err
			}
			resp, err := a.Queues().CreateQueue(c.Context(), &v1.CreateQueueRequest{Namespace: a.Namespace, Queue: args[0], Config: cfg})
			warnOfSettings(a, resp.GetQueue())
			return queueDone(a, resp.GetQueue(), err, "created queue %s")
		},
	}
	config = addSettingFlags(c, true)
	return c
}

func newQueueUpdateCommand(a *cli.App) *cobra.Command {
	var config func() (*v1.QueueConfig, []string, error)
	var reset resetFlag
	c := &cobra.Command{
		Use:   "update QUEUE",
		Short: "Change a queue's settings",
		Long: `Change the given settings of a queue. --reset returns settings to their defaults.

A new lease time or attempt limit also applies to existing tasks that
have none of their own. A task that has reached the new limit becomes dead when
its next attempt is due; "switchyard task reschedule" ends its backoff early.
A new time to live applies only to tasks that are added afterwards.

When the number of partitions changes, a key stays on its old partition until it
has no tasks or unique windows left. Its new tasks go there too.`,
		Example: `  switchyard queue update thumbnails --max-attempts 3 --lease-time 2m
  switchyard queue update thumbnails --reset keep-completed,backoff`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, paths, err := config()
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if err := requireSettings(c.Context(), a, paths); err != nil {
				return err
			}
			defaults, err := reset.paths(c)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			paths = append(paths, defaults...)
			if len(paths) == 0 {
				return cli.UsageOf(c, errors.New("nothing to change: specify at least one setting"))
			}
			// Zero means "not set" on the wire.
			if cfg.LeaseTime.AsDuration() == 0 {
				cfg.LeaseTime = nil
			}
			if cfg.TimeToLive.AsDuration() == 0 {
				cfg.TimeToLive = nil
			}
			req := &v1.UpdateQueueRequest{
				Namespace: a.Namespace, Queue: args[0], Config: cfg, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths},
				MergeFairnessKeys: len(cfg.FairnessKeys) > 0, MergeKeyOverrides: len(cfg.KeyOverrides) > 0,
			}
			if err := reset.complete(c.Context(), a, req); err != nil {
				return err
			}
			resp, err := a.Queues().UpdateQueue(c.Context(), req)
			if err == nil && slices.Contains(paths, "time_to_live") {
				fmt.Fprintln(a.Stderr, "warning: the new time to live applies only to tasks added from now on")
			}
			if err == nil && slices.ContainsFunc(paths, changesPartitions) {
				warnOfStrayKeys(c.Context(), a, args[0])
			}
			warnOfSettings(a, resp.GetQueue())
			return queueDone(a, resp.GetQueue(), err, "updated queue %s")
		},
	}
	reset.add(c)
	config = addSettingFlags(c, false)
	return c
}

// warnOfSettings prints what the server says about the settings of a queue, which may be nil.
func warnOfSettings(a *cli.App, q *v1.Queue) {
	for _, warning := range q.GetWarnings() {
		fmt.Fprintln(a.Stderr, "warning:", cli.Printable(warning, cli.Unlimited))
	}
}

// queueDone prints the result of a change to a queue.
func queueDone(a *cli.App, q *v1.Queue, err error, format string) error {
	if err != nil {
		return err
	}
	return a.Done(viewQueue(q), format, q.GetName())
}

func newQueuePauseCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "pause QUEUE",
		Short: "Pause delivery of a queue's tasks",
		Long: `Pause delivery of a queue's tasks. Producers can still add tasks, and workers can
finish the ones they hold. Tasks with a time to live still expire.`,
		Example: "  switchyard queue pause thumbnails",
		Args:    cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := a.Queues().PauseQueue(c.Context(), &v1.PauseQueueRequest{Namespace: a.Namespace, Queue: args[0]})
			if resp.GetQueue().GetConfig().GetTimeToLive().AsDuration() > 0 {
				fmt.Fprintln(a.Stderr, "warning: the queue has a time to live, and tasks still expire while it is paused")
			}
			return queueDone(a, resp.GetQueue(), err, "paused queue %s")
		},
	}
}

func newQueueResumeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "resume QUEUE",
		Short:   "Resume a paused queue",
		Long:    "Resume a paused queue. This also ends its holds, and a stop by its own breaker.\nAn ordered queue cannot be resumed while an operation moves tasks out of it.",
		Example: "  switchyard queue resume thumbnails",
		Args:    cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := a.Queues().ResumeQueue(c.Context(), &v1.ResumeQueueRequest{Namespace: a.Namespace, Queue: args[0]})
			return queueDone(a, resp.GetQueue(), err, "resumed queue %s")
		},
	}
}

func newQueueEndPollsCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "end-polls QUEUE WORKER",
		Short: "Disconnect a worker from a queue",
		Long: `End all of a worker's waiting polls on a queue, and reject its new polls for 30
seconds. The worker keeps the tasks it holds. Use the worker name shown by
"queue describe".

"switchyard work" and Go SDK workers exit when a poll is rejected this way, and
must be restarted.`,
		Example: "  switchyard queue end-polls thumbnails host-7:4711",
		Args:    cli.ExactArgs("QUEUE", "WORKER"),
		RunE: func(c *cobra.Command, args []string) error {
			resp, err := a.Queues().EndWorkerPolls(c.Context(), &v1.EndWorkerPollsRequest{Namespace: a.Namespace, Queue: args[0], Identity: args[1]})
			if err != nil {
				return err
			}
			return a.Done(map[string]int32{"ended": resp.GetEnded()}, "ended %s from %s", text.Plural(int64(resp.GetEnded()), "poll"), cli.Printable(args[1], 80))
		},
	}
}
