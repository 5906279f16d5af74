package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/meter"
	"github.com/switchyard-dev/switchyard/internal/text"
)

// pageSize is the number of items to request per page.
const pageSize = 1000

func newQueueCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "queue",
		Short: "Create, inspect, update, pause, purge and delete queues",
		Example: `  switchyard queue list
  switchyard queue describe thumbnails
  switchyard queue create thumbnails --max-attempts 5 --backoff 2s
  switchyard queue errors thumbnails`,
	}
	asGroup(c)
	c.AddCommand(
		newQueueListCommand(a), newQueueDescribeCommand(a), newQueueCreateCommand(a), newQueueUpdateCommand(a),
		newQueuePauseCommand(a), newQueueResumeCommand(a), newQueuePurgeCommand(a), newQueueDeleteCommand(a),
		newQueueDeadCommand(a), newQueueRedriveCommand(a), newQueueEndPollsCommand(a), newQueueRepairCommand(a),
		newQueueErrorsCommand(a),
	)
	return c
}

func newQueueListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List queues with their task counts",
		Example: `  switchyard queue list
  switchyard queue list -o json | jq -r '.[] | select(.counts.dead > 0).name'`,
		Args: exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			return a.withConn(func(conn *conn) error { return a.listQueues(c.Context(), conn) })
		},
	}
}

func (a *app) listQueues(ctx context.Context, conn *conn) error {
	array := &arrayWriter{out: a.stdout}
	t := a.newTable()
	rows := 0
	var hint failureHint
	for token := ""; ; {
		// The time limit is for each page, so that any number of queues can be listed.
		call, cancel := context.WithTimeout(ctx, a.timeout)
		resp, err := conn.queues.ListQueues(call, &v1.ListQueuesRequest{Namespace: a.namespace, PageSize: pageSize, PageToken: token})
		cancel()
		if err != nil {
			return err
		}
		for _, e := range resp.GetQueues() {
			counts := viewCounts(e.GetCounts())
			if a.json() {
				q := viewQueue(e.GetQueue())
				q.Counts, q.OutgoingTasks = &counts, e.GetOutgoing()
				if err := array.add(q); err != nil {
					return err
				}
				continue
			}
			if rows == 0 {
				t.row("NAME", "READY", "DELAYED", "RETRYING", "LEASED", "DEAD", "HELD", "STATE")
			}
			rows++
			hint.add(e.GetQueue().GetName(), e.GetCounts())
			state := queueState(e.GetQueue())
			if n := e.GetOutgoing(); n > 0 {
				state += "; " + outgoingText(n) + " moving to other queues"
			}
			t.row(e.GetQueue().GetName(), text.Count(counts.Ready), text.Count(counts.Delayed), text.Count(counts.Retrying), text.Count(counts.Leased), text.Count(counts.Dead), text.Count(counts.Held), state)
		}
		if token = resp.GetNextPageToken(); token == "" {
			break
		}
	}
	if a.json() {
		return array.close()
	}
	if rows == 0 {
		fmt.Fprintf(a.stderr, "No queues in namespace %q. To create one, add a task: %s\n", a.namespace, a.command("add QUEUE PAYLOAD"))
	}
	defer hint.print(ctx, a, conn)
	return t.flush()
}

func queueState(q *v1.Queue) string {
	if q.GetPaused() {
		return "paused"
	}
	return "running"
}

func newQueueDescribeCommand(a *app) *cobra.Command {
	var fairnessKeys, workers bool
	c := &cobra.Command{
		Use:     "describe QUEUE",
		Aliases: []string{"get", "show"},
		Short:   "Show a queue's settings, counts, rates and workers",
		Example: "  switchyard queue describe thumbnails",
		Args:    exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.namespace, Queue: args[0], IncludeOutgoing: true, IncludeFairnessKeys: fairnessKeys, IncludeWorkers: workers})
				if err != nil {
					return err
				}
				if a.json() {
					return a.printJSON(viewDescription(resp))
				}
				var hint failureHint
				hint.add(args[0], resp.GetCounts())
				defer hint.print(ctx, a, conn)
				return a.printDescription(resp)
			})
		},
	}
	c.Flags().BoolVar(&fairnessKeys, "fairness-keys", false, "also count the ready tasks by fairness key; reads up to about 20,000 tasks")
	c.Flags().BoolVar(&workers, "workers", false, "show each worker's load, and include workers seen in the last hour")
	return c
}

func (a *app) printDescription(d *v1.DescribeQueueResponse) error {
	q, n, s := d.GetQueue(), d.GetCounts(), d.GetStats()
	t := a.newTable()
	t.field("Queue", q.GetName())
	t.field("Namespace", q.GetNamespace())
	t.field("State", queueState(q))
	t.field("Created", viewTimeText(viewTime(q.GetCreatedAt())))
	changeFields(t, d)
	a.configFields(t, q.GetConfig(), d.GetSettings())
	if w, r := q.GetWritePartitions(), q.GetReadPartitions(); w == r {
		t.field("Partitions", text.Count(w))
	} else {
		t.field("Partitions", fmt.Sprintf("%d for new tasks, %d for polls", w, r))
	}
	scalingField(t, q, d.GetScaling())
	scalingSettingsFields(t, d.GetSettings().GetScaling())
	t.field("Ready", text.Count(n.GetReady()))
	t.field("Delayed", text.Count(n.GetDelayed()))
	t.field("Retrying", text.Count(n.GetRetrying()))
	t.field("Held", text.Count(n.GetHeld()))
	t.field("Leased", text.Count(n.GetLeased()))
	t.field("Dead", text.Count(n.GetDead()))
	for _, to := range slices.Sorted(maps.Keys(d.GetOutgoing())) {
		t.field("Outgoing", fmt.Sprintf("%s to queue %s", text.Count(d.GetOutgoing()[to]), to))
	}
	if age := s.GetBacklogAge().AsDuration(); age > 0 {
		t.field("Oldest ready", text.Duration(age))
	}
	t.field("Rates (30s)", fmt.Sprintf("added %s, delivered %s, completed %s, failed %s",
		text.PerSecond(s.GetAddRate()), text.PerSecond(s.GetDispatchRate()), text.PerSecond(s.GetCompleteRate()), text.PerSecond(s.GetFailRate())))
	if n := s.GetRecentlyExpired(); n > 0 {
		t.field("Expired (5m)", text.Plural(n, "task")+" that never started")
	}
	t.field("Sync matches", fmt.Sprintf("%.0f%%", 100*s.GetSyncMatchShare()))
	if s.GetConcurrencyLimited() {
		t.field("Concurrency limit", "reached; tasks are waiting")
	}
	if s.GetRateLimited() {
		t.field("Rate limit", "reached; tasks are waiting")
	}
	for _, p := range d.GetPartitions() {
		if p.GetFailure() != "" {
			t.field("Partition "+text.Count(p.GetPartition()), printable(p.GetFailure(), 400))
		}
	}
	if err := t.flush(); err != nil {
		return err
	}
	if err := a.printPriorities(d.GetPriorities()); err != nil {
		return err
	}
	if err := a.printFairnessCounts(d.GetFairnessKeys()); err != nil {
		return err
	}
	if len(d.GetPollers()) > 0 {
		fmt.Fprintln(a.stdout)
		columns := []string{"WORKER", "LAST POLL", "WAITING", "KINDS"}
		// Loads are sent only on request, and then for all workers.
		loads := d.GetPollers()[0].GetLoad() != nil
		if loads {
			columns = slices.Insert(columns, 3, "HELD", "FREE", "COMPLETED", "FAILED")
		}
		t = a.newTable(columns...)
		for _, p := range d.GetPollers() {
			cells := []string{printable(p.GetIdentity(), 80), viewTimeText(viewTime(p.GetLastPollAt())), text.Count(p.GetWaiting()), printable(strings.Join(p.GetKinds(), ", "), 200)}
			if l := p.GetLoad(); loads {
				held := text.Count(l.GetHeld())
				if l.GetSilent() > 0 {
					held += " (" + text.Count(l.GetSilent()) + " silent)"
				}
				cells = slices.Insert(cells, 3, held, text.Count(l.GetFree()), text.PerSecond(max(l.GetFinishRate()-l.GetFailRate(), 0)), text.PerSecond(l.GetFailRate()))
				if l.GetPollsEnded() {
					cells[2] = "ended"
				}
			}
			t.row(cells...)
		}
		if err := t.flush(); err != nil {
			return err
		}
		if slices.ContainsFunc(d.GetPollers(), mayHaveDied) {
			fmt.Fprintln(a.stdout, "A worker that holds tasks but is not polling is either busy or dead. See:", a.command("explain", d.GetQueue().GetName()))
		}
	}
	if len(d.GetPartitions()) > 1 {
		return a.printPartitions(d.GetPartitions())
	}
	return nil
}

// mayHaveDied reports whether a worker holds leases but shows no other activity, and is not marked as silent.
func mayHaveDied(p *v1.Poller) bool {
	return p.GetLoad().GetHeld() > p.GetLoad().GetSilent() && p.GetWaiting() == 0 && p.GetLoad().GetFinishRate() == 0 &&
		time.Since(p.GetLastPollAt().AsTime()) > meter.LeastSilence
}

// printPriorities prints a row for each priority, unless all tasks have the usual one.
func (a *app) printPriorities(stats []*v1.PriorityStats) error {
	if len(stats) == 0 || len(stats) == 1 && stats[0].GetPriority() == usualPriority {
		return nil
	}
	fmt.Fprintln(a.stdout)
	t := a.newTable("PRIORITY", "READY", "OLDEST", "ADDED", "DELIVERED", "SYNC")
	for _, s := range stats {
		t.row(text.Count(s.GetPriority()), text.Count(s.GetReady()), ageText(s.GetBacklogAge()), text.PerSecond(s.GetAddRate()), text.PerSecond(s.GetDispatchRate()),
			fmt.Sprintf("%.0f%%", 100*s.GetSyncMatchShare()))
	}
	return t.flush()
}

// usualPriority is the default priority of a task.
const usualPriority = 3

func ageText(d *durationpb.Duration) string {
	if d.AsDuration() <= 0 {
		return "-"
	}
	return text.Duration(d.AsDuration())
}

// printPartitions prints the tree of a queue's partitions, each below its parent.
func (a *app) printPartitions(all []*v1.PartitionDescription) error {
	fmt.Fprintln(a.stdout)
	t := a.newTable("PARTITION", "READY", "DELAYED", "RETRYING", "LEASED", "DEAD", "HELD", "OLDEST", "ADDED", "DELIVERED", "SYNC", "IN MEMORY", "WAITING POLLS")
	children := map[int32][]*v1.PartitionDescription{}
	for _, p := range all {
		parent := int32(-1)
		if p.Parent != nil {
			parent = p.GetParent()
		}
		children[parent] = append(children[parent], p)
	}
	var show func(parent int32, indent string)
	show = func(parent int32, indent string) {
		for _, p := range children[parent] {
			n, s := p.GetCounts(), p.GetStats()
			row := []string{indent + text.Count(p.GetPartition()), text.Count(n.GetReady()), text.Count(n.GetDelayed()), text.Count(n.GetRetrying()), text.Count(n.GetLeased()), text.Count(n.GetDead()), text.Count(n.GetHeld())}
			if p.GetLoaded() {
				row = append(row, ageText(s.GetBacklogAge()), text.PerSecond(s.GetAddRate()), text.PerSecond(s.GetDispatchRate()), fmt.Sprintf("%.0f%%", 100*s.GetSyncMatchShare()))
			} else {
				row = append(row, "-", "-", "-", "-")
			}
			t.row(append(row, text.Count(p.GetLoadedTasks()), text.Count(p.GetWaitingPolls()))...)
			if p.GetPartition() > parent { // a tree has no loops
				show(p.GetPartition(), indent+"  ")
			}
		}
	}
	show(-1, "")
	return t.flush()
}

// configFields shows the settings in force, and which of them are defaults. own has those that the queue sets itself.
func (a *app) configFields(t *table, own, c *v1.QueueConfig) {
	if c == nil { // an older server says only what the queue sets
		c = own
	}
	field := func(name, value string, set bool) {
		if value != "" && !set {
			value += " (default)"
		}
		t.field(name, value)
	}
	if c.GetLeaseTime() != nil {
		field("Lease time", c.GetLeaseTime().AsDuration().String(), own.GetLeaseTime() != nil)
	}
	if c.GetMaxAttempts() != 0 {
		field("Max attempts", attemptsText(c.GetMaxAttempts()), own.GetMaxAttempts() != 0)
	}
	if r := c.GetRetry(); r != nil {
		var parts []string
		if r.GetNoBackoff() {
			parts = append(parts, "immediately")
		}
		if r.GetInitialBackoff() != nil {
			parts = append(parts, "after "+r.GetInitialBackoff().AsDuration().String())
		}
		if r.GetMultiplier() > 0 {
			parts = append(parts, fmt.Sprintf("multiplier %g", r.GetMultiplier()))
		}
		if r.GetMaxBackoff() != nil {
			parts = append(parts, "at most "+r.GetMaxBackoff().AsDuration().String())
		}
		if r.Jitter != nil {
			parts = append(parts, fmt.Sprintf("jitter %g", r.GetJitter()))
		}
		field("Retries", strings.Join(parts, ", "), own.GetRetry() != nil)
	}
	if c.GetTimeToLive() != nil {
		field("Time to live", c.GetTimeToLive().AsDuration().String(), true)
	} else {
		field("Time to live", "unlimited", false)
	}
	a.fairnessFields(t, own)
	limitFields(t, own)
}

func viewTimeText(t *time.Time) string {
	if t == nil {
		return ""
	}
	return t.Local().Format("2006-01-02 15:04:05")
}

func newQueueCreateCommand(a *app) *cobra.Command {
	var flags configFlags
	c := &cobra.Command{
		Use:   "create QUEUE",
		Short: "Create a queue",
		Long: `Create a queue. Settings that you omit use the server's defaults. Individual
tasks can override them.`,
		Example: `  switchyard queue create thumbnails
  switchyard queue create mails --max-attempts 5 --backoff 10s --max-backoff 10m --ttl 24h
  switchyard queue create exports --key-concurrency 2 --key-override acme=10
  switchyard queue create ledger --ordered --max-attempts unlimited`,
		Args: exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, _, err := flags.config(c)
			if err != nil {
				return usageOf(c, err)
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.CreateQueue(ctx, &v1.CreateQueueRequest{Namespace: a.namespace, Queue: args[0], Config: cfg})
				return a.queueDone(resp.GetQueue(), err, "created queue %s")
			})
		},
	}
	flags.add(c)
	return c
}

func newQueueUpdateCommand(a *app) *cobra.Command {
	var flags configFlags
	c := &cobra.Command{
		Use:   "update QUEUE",
		Short: "Change a queue's settings",
		Long: `Change the given settings of a queue. A value of 0 restores the server's
default, except that it stops delivery as a rate limit or concurrency.

A new lease time or attempt limit also applies to existing tasks that
have none of their own. A task that has reached the new limit becomes dead when
its next attempt is due; "switchyard task reschedule" ends its backoff early.
A new time to live applies only to tasks that are added afterwards.`,
		Example: "  switchyard queue update thumbnails --max-attempts 3 --lease-time 2m",
		Args:    exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			cfg, paths, err := flags.config(c)
			if err != nil {
				return usageOf(c, err)
			}
			if len(paths) == 0 {
				return usageOf(c, errors.New("nothing to change: specify at least one setting"))
			}
			// Zero means "not set" on the wire.
			if flags.leaseTime == 0 {
				cfg.LeaseTime = nil
			}
			if flags.ttl == 0 {
				cfg.TimeToLive = nil
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.UpdateQueue(ctx, &v1.UpdateQueueRequest{
					Namespace: a.namespace, Queue: args[0], Config: cfg, UpdateMask: &fieldmaskpb.FieldMask{Paths: paths},
					MergeFairnessKeys: len(cfg.FairnessKeys) > 0, MergeKeyOverrides: len(cfg.KeyOverrides) > 0,
				})
				if err == nil && c.Flags().Changed("ttl") {
					fmt.Fprintln(a.stderr, "warning: the new time to live applies only to tasks added from now on")
				}
				return a.queueDone(resp.GetQueue(), err, "updated queue %s")
			})
		},
	}
	flags.add(c)
	c.Flags().StringArrayVar(&flags.fairness.cleared, "fairness-clear", nil, "remove the weight and the limit of `KEY`; can be repeated")
	return c
}

// queueDone prints the result of a change to a queue.
func (a *app) queueDone(q *v1.Queue, err error, format string) error {
	if err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(viewQueue(q))
	}
	_, err = fmt.Fprintf(a.stdout, format+"\n", q.GetName())
	return err
}

func newQueuePauseCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "pause QUEUE",
		Short: "Pause delivery of a queue's tasks",
		Long: `Pause delivery of a queue's tasks. Producers can still add tasks, and workers can
finish the ones they hold. Tasks with a time to live still expire.`,
		Example: "  switchyard queue pause thumbnails",
		Args:    exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.PauseQueue(ctx, &v1.PauseQueueRequest{Namespace: a.namespace, Queue: args[0]})
				if resp.GetQueue().GetConfig().GetTimeToLive().AsDuration() > 0 {
					fmt.Fprintln(a.stderr, "warning: the queue has a time to live, and tasks still expire while it is paused")
				}
				return a.queueDone(resp.GetQueue(), err, "paused queue %s")
			})
		},
	}
}

func newQueueResumeCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "resume QUEUE",
		Short:   "Resume a paused queue",
		Long:    "Resume a paused queue. An ordered queue cannot be resumed while an operation\nmoves tasks out of it.",
		Example: "  switchyard queue resume thumbnails",
		Args:    exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.ResumeQueue(ctx, &v1.ResumeQueueRequest{Namespace: a.namespace, Queue: args[0]})
				return a.queueDone(resp.GetQueue(), err, "resumed queue %s")
			})
		},
	}
}
