package shardcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func newShardSplitCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "split",
		Short: "Double the number of buckets without downtime",
		Long: `Double bucket_count by splitting every bucket in place. Calls continue
meanwhile.

  1. switchyard shard split start      split the buckets in the background
  2. switchyard shard split status     wait until all buckets are split
  3. set the new bucket_count in the configuration of every node, and restart the
     nodes one at a time; both counts work
  4. switchyard shard split finish     reject the old count from now on

Between steps 1 and 4 no bucket moves or changes its state. Step 1 cannot be
undone. docs/sharding.md explains the details.`,
		Example: `  switchyard shard split start
  switchyard shard split status --watch
  switchyard shard split finish`,
	}
	return cli.AsGroup(c, newShardSplitStartCommand(a), newShardSplitStatusCommand(a), newShardSplitFinishCommand(a))
}

func newShardSplitStartCommand(a *cli.App) *cobra.Command {
	var yes bool
	c := &cobra.Command{
		Use:   "start",
		Short: "Start doubling the number of buckets",
		Long: `Start to double bucket_count in every replica set. All of them must answer. The
command first waits for moves in progress, up to --timeout. If it fails, either
nothing has changed, or some replica sets have started and you can run it again
to continue.`,
		Example: `  switchyard shard split start
  switchyard shard split start --yes --timeout 1m`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := a.Confirm(yes, "Double the number of buckets? This cannot be undone."); err != nil {
				return err
			}
			resp, err := a.Cluster().StartBucketSplit(c.Context(), &v1.StartBucketSplitRequest{})
			if err != nil {
				return err
			}
			return a.Done(map[string]any{"bucket_count": resp.GetBucketCount(), "doubled": resp.GetDoubled()},
				"splitting %d buckets into %d; see: switchyard shard split status --watch", resp.GetBucketCount(), resp.GetDoubled())
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

func newShardSplitStatusCommand(a *cli.App) *cobra.Command {
	var watch bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the progress of the split",
		Long: `Show the progress on every member of every replica set, and what "finish" is
waiting for.

--watch follows the progress until every bucket is split.`,
		Example: `  switchyard shard split status
  switchyard shard split status --watch`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if watch {
				return watchSplit(c.Context(), a)
			}
			resp, err := a.Cluster().DescribeBucketSplit(c.Context(), &v1.DescribeBucketSplitRequest{})
			if err != nil {
				return err
			}
			return printSplit(a, resp)
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "follow the progress until every bucket is split")
	return c
}

func newShardSplitFinishCommand(a *cli.App) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:   "finish",
		Short: "Finish the split and accept only the new number of buckets",
		Long: `Finish doubling bucket_count. Every bucket must be split, every node must be
configured with the new bucket_count, and every member must answer.

--force skips the nodes: those that do not answer or still have the old
bucket_count are rejected until they restart with the new one. It also ignores
rows whose hash does not match their bucket; nodes with the new bucket_count may
not find these rows.`,
		Example: `  switchyard shard split finish
  switchyard shard split finish --force`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().FinishBucketSplit(c.Context(), &v1.FinishBucketSplitRequest{Force: force})
			if err != nil {
				return err
			}
			return a.Done(map[string]any{"bucket_count": resp.GetBucketCount()}, "the store has %d buckets", resp.GetBucketCount())
		},
	}
	c.Flags().BoolVar(&force, "force", false, "finish even if nodes have the old bucket_count or rows are misplaced")
	return c
}

type splitMemberView struct {
	Node       string `json:"node"`
	ReplicaSet string `json:"replica_set"`
	Master     bool   `json:"master"`
	Phase      string `json:"phase,omitempty"`
	Configured uint32 `json:"configured,omitempty"`
	OldCallers uint32 `json:"old_callers"`
	Error      string `json:"error,omitempty"`
}

type splitView struct {
	Phase         string            `json:"phase"`
	BucketCount   uint32            `json:"bucket_count"`
	Buckets       uint32            `json:"buckets"`
	Done          uint32            `json:"done"`
	Rows          uint64            `json:"rows"`
	MovedRows     uint64            `json:"moved_rows"`
	MovedBytes    uint64            `json:"moved_bytes"`
	MisplacedRows uint64            `json:"misplaced_rows"`
	WaitsFor      string            `json:"waits_for,omitempty"`
	OldNodes      []string          `json:"old_nodes"`
	Members       []splitMemberView `json:"members"`
}

func viewSplit(r *v1.DescribeBucketSplitResponse) splitView {
	v := splitView{
		Phase: r.GetPhase(), BucketCount: r.GetBucketCount(), Buckets: r.GetBuckets(), Done: r.GetDone(), Rows: r.GetRows(),
		MovedRows: r.GetMovedRows(), MovedBytes: r.GetMovedBytes(), MisplacedRows: r.GetMisplacedRows(), WaitsFor: r.GetWaitsFor(),
		OldNodes: append([]string{}, r.GetOldNodes()...), Members: []splitMemberView{},
	}
	for _, m := range r.GetMembers() {
		v.Members = append(v.Members, splitMemberView{m.GetNode(), m.GetReplicaSet(), m.GetMaster(), m.GetPhase(), m.GetConfigured(), m.GetOldCallers(), m.GetError()})
	}
	return v
}

func printSplit(a *cli.App, r *v1.DescribeBucketSplitResponse) error {
	v := viewSplit(r)
	if a.JSON() {
		return a.PrintJSON(v)
	}
	t := a.NewTable()
	t.Field("Phase", v.Phase)
	if v.Phase == "steady" {
		t.Field("Buckets", fmt.Sprintf("%d (no split in progress)", v.BucketCount))
		return t.Flush()
	}
	t.Field("Buckets", fmt.Sprintf("%d, being split into %d", v.BucketCount, 2*v.BucketCount))
	t.Field("Split", splitLine(v))
	if v.MisplacedRows > 0 {
		t.Field("Misplaced", text.Plural(int64(v.MisplacedRows), "row")+" whose hash does not match their bucket")
	}
	t.Field("Waiting for", cli.Printable(cli.OrDash(v.WaitsFor), 300))
	if err := t.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(a.Stdout)
	t = a.NewTable("SET", "NODE", "PHASE", "CONFIGURED", "OLD CALLERS", "")
	for _, m := range v.Members {
		note := cli.Printable(m.Error, 120)
		if m.Master {
			note = "master"
		}
		t.Row(m.ReplicaSet, m.Node, cli.OrDash(m.Phase), fmt.Sprint(m.Configured), fmt.Sprint(m.OldCallers), note)
	}
	return t.Flush()
}

func splitLine(v splitView) string {
	return fmt.Sprintf("%d of %s, %s moved, %s", v.Done, text.Plural(int64(v.Buckets), "bucket"), text.Plural(int64(v.MovedRows), "row"), cli.BytesText(v.MovedBytes))
}

// watchSplit shows a progress line until every bucket is split.
func watchSplit(ctx context.Context, a *cli.App) error {
	var last *v1.DescribeBucketSplitResponse
	err := follow(ctx, a, func(ctx context.Context, cc v1.ClusterServiceClient) (line string, done bool, err error) {
		last, err = cc.DescribeBucketSplit(ctx, &v1.DescribeBucketSplitRequest{})
		return splitLine(viewSplit(last)), last.GetPhase() == "split" || last.GetPhase() == "steady", err
	})
	if err != nil {
		return err
	}
	if err := printSplit(a, last); err != nil {
		return err
	}
	if last.GetPhase() == "steady" {
		return &cli.ExitError{Code: cli.ExitRefused, Err: errors.New("no split is in progress; start one with: " + a.ServerCommand("shard split start"))}
	}
	return nil
}
