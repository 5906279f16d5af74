package queuecmd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
)

func newQueueDescribeCommand(a *cli.App) *cobra.Command {
	var fairnessKeys, workers bool
	c := &cobra.Command{
		Use:     "describe QUEUE",
		Aliases: []string{"get", "show"},
		Short:   "Show a queue's settings, counts, rates and workers",
		Example: "  switchyard queue describe thumbnails",
		Args:    cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.Call(c.Context(), func(ctx context.Context, conn *cli.Conn) error {
				resp, err := conn.Queues.DescribeQueue(ctx, &v1.DescribeQueueRequest{Namespace: a.Namespace, Queue: args[0], IncludeOutgoing: true, IncludeFairnessKeys: fairnessKeys, IncludeWorkers: workers,
					AllowPartial: new(true)})
				if err != nil {
					return err
				}
				if a.JSON() {
					return cmp.Or(a.PrintJSON(viewDescription(resp)), incomplete(resp))
				}
				defer warnOfSettings(a, resp.GetQueue())
				if partly := incomplete(resp); partly != nil {
					return cmp.Or(printDescription(a, resp), partly)
				}
				var hint hints.Failures
				hint.Add(args[0], resp.GetCounts())
				defer hint.Print(ctx, a, conn)
				return printDescription(a, resp)
			})
		},
	}
	c.Flags().BoolVar(&fairnessKeys, "fairness-keys", false, "also count the ready tasks by fairness key; reads up to about 20,000 tasks")
	c.Flags().BoolVar(&workers, "workers", false, "show each worker's load, and include workers seen in the last hour")
	return c
}

// incomplete returns an error if a description lacks something, so that no script takes its counts for all tasks.
func incomplete(d *v1.DescribeQueueResponse) error {
	var missing []string
	if down := slices.DeleteFunc(slices.Clone(d.GetPartitions()), func(p *v1.PartitionDescription) bool { return p.GetUnavailable() == "" }); len(down) > 0 {
		missing = append(missing, fmt.Sprintf("the tasks in %d of its %s", len(down), text.Plural(len(d.GetPartitions()), "partition")))
	}
	if d.GetSettingsUnavailable() != "" {
		missing = append(missing, "its state and settings")
	}
	if len(missing) == 0 {
		return nil
	}
	return cli.Exitf(cli.ExitUnavailable, "part of the store is down, so the description of the queue lacks %s", strings.Join(missing, ", and "))
}

// rateLimitedField says that tasks are kept back. The statistics do not tell a rate limit from a named limit or a breaker.
func rateLimitedField(a *cli.App, t *cli.Table, q *v1.Queue) {
	if c := q.GetConfig(); c.GetLimit() == "" && !c.GetBreaker() {
		t.Field("Rate limit", "reached; tasks are waiting")
		return
	}
	t.Field("Limited", "tasks are waiting; see: "+a.Command("explain", q.GetName()))
}

func printDescription(a *cli.App, d *v1.DescribeQueueResponse) error {
	q, n, s := d.GetQueue(), d.GetCounts(), d.GetStats()
	t := a.NewTable()
	t.Field("Queue", q.GetName())
	t.Field("Namespace", q.GetNamespace())
	if why := d.GetSettingsUnavailable(); why != "" {
		t.Field("State", "unknown: "+cli.Printable(why, 400))
	} else {
		t.Field("State", queueState(q))
		t.Field("Created", cli.TimeText(cli.ViewTime(q.GetCreatedAt())))
		changeFields(t, d)
		printSettings(t, q.GetConfig(), d.GetSettings())
	}
	if w, r := q.GetWritePartitions(), q.GetReadPartitions(); w == r {
		t.Field("Partitions", text.Count(w))
	} else {
		t.Field("Partitions", fmt.Sprintf("%d for new tasks, %d for polls", w, r))
	}
	scalingField(t, q, d.GetScaling())
	t.Field("Ready", text.Count(n.GetReady()))
	t.Field("Delayed", text.Count(n.GetDelayed()))
	t.Field("Retrying", text.Count(n.GetRetrying()))
	t.Field("Held", text.Count(n.GetHeld()))
	t.Field("Leased", text.Count(n.GetLeased()))
	t.Field("Dead", text.Count(n.GetDead()))
	if k := d.GetKept(); k != nil {
		tasks := text.Plural(k.GetTasks()-k.GetEmptied(), "ended task")
		t.Field("Kept", fmt.Sprintf("%s, %s towards the size limit", tasks, cli.BytesText(uint64(k.GetCompletedBytes()))))
	}
	if k := d.GetKept(); k.GetCompleteSince() != nil {
		t.Field("History", finding.ShortHistory(a.Now().Sub(k.GetCompleteSince().AsTime()), k.GetLimitedBy() == v1.KeptCounts_LIMIT_DISK_SPACE))
	}
	for _, to := range slices.Sorted(maps.Keys(d.GetOutgoing())) {
		t.Field("Outgoing", fmt.Sprintf("%s to queue %s", text.Count(d.GetOutgoing()[to]), to))
	}
	if age := s.GetBacklogAge().AsDuration(); age > 0 {
		t.Field("Oldest ready", text.Duration(age))
	}
	t.Field("Rates (30s)", fmt.Sprintf("added %s, delivered %s, completed %s, failed %s",
		text.PerSecond(s.GetAddRate()), text.PerSecond(s.GetDispatchRate()), text.PerSecond(s.GetCompleteRate()), text.PerSecond(s.GetFailRate())))
	if n := s.GetRecentlyExpired(); n > 0 {
		t.Field("Expired (5m)", text.Plural(n, "task")+" that never started")
	}
	t.Field("Instant dispatch", fmt.Sprintf("%.0f%%", 100*s.GetSyncMatchShare()))
	if s.GetConcurrencyLimited() {
		t.Field("Concurrency limit", "reached; tasks are waiting")
	}
	if s.GetRateLimited() {
		rateLimitedField(a, t, q)
	}
	for _, p := range d.GetPartitions() {
		if p.GetUnavailable() != "" {
			t.Field("Partition "+text.Count(p.GetPartition()), "not counted: "+cli.Printable(p.GetUnavailable(), 400))
		} else if p.GetFailure() != "" {
			t.Field("Partition "+text.Count(p.GetPartition()), cli.Printable(p.GetFailure(), 400))
		}
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if err := printPriorities(a, d.GetPriorities()); err != nil {
		return err
	}
	if err := printFairnessCounts(a, d.GetFairnessKeys()); err != nil {
		return err
	}
	if len(d.GetPollers()) > 0 {
		fmt.Fprintln(a.Stdout)
		columns := []string{"WORKER", "LAST POLL", "WAITING", "KINDS"}
		// Loads are sent only on request, and then for all workers.
		loads := d.GetPollers()[0].GetLoad() != nil
		if loads {
			columns = slices.Insert(columns, 3, "HELD", "FREE", "COMPLETED", "FAILED")
		}
		versions := slices.ContainsFunc(d.GetPollers(), func(p *v1.Poller) bool { return p.GetWorkerVersion() != "" })
		if versions {
			columns = slices.Insert(columns, len(columns)-1, "VERSION")
		}
		t = a.NewTable(columns...)
		for _, p := range d.GetPollers() {
			kinds := cli.Printable(strings.Join(p.GetKinds(), ", "), 200)
			if p.GetOnlyKinds() {
				kinds = "only " + kinds
			}
			cells := []string{cli.Printable(p.GetIdentity(), 80), cli.TimeText(cli.ViewTime(p.GetLastPollAt())), text.Count(p.GetWaiting()), kinds}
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
			if versions {
				cells = slices.Insert(cells, len(cells)-1, cli.OrDash(p.GetWorkerVersion()))
			}
			t.Row(cells...)
		}
		if err := t.Flush(); err != nil {
			return err
		}
		if slices.ContainsFunc(d.GetPollers(), func(p *v1.Poller) bool { return mayHaveDied(p, a.Now) }) {
			fmt.Fprintln(a.Stdout, "A worker that holds tasks but is not polling is either busy or dead. See:", a.Command("explain", d.GetQueue().GetName()))
		}
	}
	if len(d.GetPartitions()) > 1 || namesNodes(d.GetPartitions()) {
		return printPartitions(a, d.GetPartitions())
	}
	return nil
}

// changeFields shows who paused a queue and who last changed its settings.
func changeFields(t *cli.Table, d *v1.DescribeQueueResponse) {
	by := func(name string) string {
		if name == "" {
			return ""
		}
		return " by " + cli.Printable(name, 80)
	}
	for _, h := range viewHolds(d.GetQueue()) {
		what := "all tasks"
		if h.FairnessKey != nil {
			what = fmt.Sprintf("fairness key %q", *h.FairnessKey)
		}
		t.Field("Backing off", "until "+cli.TimeText(&h.Until)+", for "+what)
	}
	if q := d.GetQueue(); q.GetPausedAt() != nil {
		t.Field("Paused", cli.TimeText(cli.ViewTime(q.GetPausedAt()))+by(q.GetPausedBy()))
	}
	if c := d.GetLastChange(); c != nil {
		t.Field("Changed", cli.TimeText(cli.ViewTime(c.GetChangedAt()))+by(c.GetChangedBy())+": "+cli.Printable(strings.Join(c.GetPaths(), ", "), 200))
	}
}

func scalingField(t *cli.Table, q *v1.Queue, s *v1.QueueScalingStatus) {
	mode := scalingMode(q.GetConfig().GetScaling().GetMode())
	switch {
	case q.GetConfig().GetScaling() == nil && s.GetTarget() == 0:
	case mode == "off" && q.GetConfig().GetScaling().GetBacklogCap() > 0:
		t.Field("Scaling", "off, with routing by backlog")
	case s.GetTarget() > 0:
		t.Field("Scaling", fmt.Sprintf("%s, target %s (highest so far %s), %s added", mode, text.Count(s.GetTarget()), text.Count(s.GetLargest()), text.PerSecond(s.GetAddRate())))
	case s.GetShadowTarget() > 0:
		t.Field("Scaling", fmt.Sprintf("%s, would set %s, %s added", mode, text.Count(s.GetShadowTarget()), text.PerSecond(s.GetAddRate())))
	default:
		t.Field("Scaling", mode)
	}
}

func scalingMode(m v1.QueueScaling_Mode) string {
	switch m {
	case v1.QueueScaling_MODE_ON:
		return "on"
	case v1.QueueScaling_MODE_SHADOW:
		return "shadow"
	}
	return "off"
}

// mayHaveDied reports whether a worker holds leases but shows no other activity, and is not marked as silent.
func mayHaveDied(p *v1.Poller, now func() time.Time) bool {
	return p.GetLoad().GetHeld() > p.GetLoad().GetSilent() && p.GetWaiting() == 0 && p.GetLoad().GetFinishRate() == 0 &&
		now().Sub(p.GetLastPollAt().AsTime()) > meter.LeastSilence
}

// printPriorities prints a row for each priority, unless all tasks have the usual one.
func printPriorities(a *cli.App, stats []*v1.PriorityStats) error {
	if len(stats) == 0 || len(stats) == 1 && stats[0].GetPriority() == cli.UsualPriority {
		return nil
	}
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("PRIORITY", "READY", "OLDEST", "ADDED", "DELIVERED", "SYNC")
	for _, s := range stats {
		t.Row(text.Count(s.GetPriority()), text.Count(s.GetReady()), ageText(s.GetBacklogAge()), text.PerSecond(s.GetAddRate()), text.PerSecond(s.GetDispatchRate()),
			fmt.Sprintf("%.0f%%", 100*s.GetSyncMatchShare()))
	}
	return t.Flush()
}

// printFairnessCounts prints the fairness keys with the most ready tasks, if they were counted.
func printFairnessCounts(a *cli.App, c *v1.FairnessKeyCounts) error {
	if len(c.GetTop()) == 0 {
		return nil
	}
	fmt.Fprintln(a.Stdout)
	t, atLeast := a.NewTable("FAIRNESS KEY", "READY"), ""
	if c.GetStoppedEarly() {
		atLeast = "at least "
	}
	for _, n := range c.GetTop() {
		key := cmp.Or(cli.Printable(n.GetKey(), 80), "(none)")
		t.Row(key, atLeast+text.Count(n.GetReady()))
	}
	return t.Flush()
}

func ageText(d *durationpb.Duration) string {
	if d.AsDuration() <= 0 {
		return "-"
	}
	return text.Duration(d.AsDuration())
}

// namesNodes reports whether the server has said where the partitions are.
func namesNodes(all []*v1.PartitionDescription) bool {
	return slices.ContainsFunc(all, func(p *v1.PartitionDescription) bool { return p.GetNode() != "" })
}

// printPartitions prints the tree of a queue's partitions, each below its parent.
func printPartitions(a *cli.App, all []*v1.PartitionDescription) error {
	fmt.Fprintln(a.Stdout)
	columns := []string{"PARTITION", "READY", "DELAYED", "RETRYING", "LEASED", "DEAD", "HELD", "OLDEST", "ADDED", "DELIVERED", "SYNC", "IN MEMORY", "WAITING POLLS"}
	placed := namesNodes(all)
	if placed {
		columns = append(columns, "NODE", "REPLICA SET", "BUCKET")
	}
	t := a.NewTable(columns...)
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
			row = append(row, text.Count(p.GetLoadedTasks()), text.Count(p.GetWaitingPolls()))
			if p.GetUnavailable() != "" {
				row = append(row[:1], slices.Repeat([]string{"?"}, len(row)-1)...)
			}
			if placed {
				row = append(row, cmp.Or(p.GetNode(), "-"), cmp.Or(p.GetReplicaSet(), "-"), bucketText(p.GetBucket()))
			}
			t.Row(row...)
			if p.GetPartition() > parent { // a tree has no loops
				show(p.GetPartition(), indent+"  ")
			}
		}
	}
	show(-1, "")
	return t.Flush()
}

// bucketText leaves out separators, so that the number can be pasted. Older servers send none.
func bucketText(bucket uint32) string {
	if bucket == 0 {
		return "-"
	}
	return fmt.Sprint(bucket)
}
