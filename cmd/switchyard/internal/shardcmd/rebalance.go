package shardcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type rebalancingView struct {
	On         bool     `json:"on"`
	ReplicaSet string   `json:"replica_set,omitempty"`
	Node       string   `json:"node,omitempty"`
	Phase      string   `json:"phase"`
	Reason     string   `json:"reason,omitempty"`
	Moved      uint64   `json:"moved"`
	ToMove     uint64   `json:"to_move"`
	Rate       float64  `json:"rate"`
	Took       float64  `json:"took_seconds"`
	ETA        float64  `json:"eta_seconds"`
	Failed     uint64   `json:"failed"`
	Imbalance  *float64 `json:"imbalance_percent,omitempty"`
}

func newShardRebalanceCommand(a *cli.App) *cobra.Command {
	var watch bool
	c := &cobra.Command{
		Use:   "rebalance on|off|status",
		Short: "Turn rebalancing on or off, or show its progress",
		Long: `Turn rebalancing on or off for the whole cluster. The setting survives restarts,
and moves in progress are completed. "status" shows how many buckets have moved,
and why none is moving.

--watch follows the progress until the buckets are balanced. It exits with code
4 if rebalancing is off.`,
		Example: `  switchyard shard rebalance status
  switchyard shard rebalance status --watch
  switchyard shard rebalance off`,
		Args:              cli.ExactArgs("on|off|status"),
		ValidArgsFunction: words(0, "on", "off", "status"),
		RunE: func(c *cobra.Command, args []string) error {
			switch args[0] {
			case "on", "off":
				return setRebalancing(c.Context(), a, args[0] == "on")
			case "status":
				if watch {
					return watchRebalancing(c.Context(), a)
				}
				resp, err := a.Cluster().DescribeRebalancing(c.Context(), &v1.DescribeRebalancingRequest{})
				if err != nil {
					return err
				}
				return printRebalancing(a, resp)
			}
			return cli.UsageOf(c, fmt.Errorf("rebalance takes on, off or status, not %q", args[0]))
		},
	}
	c.Flags().BoolVar(&watch, "watch", false, "with status: follow the progress until the buckets are balanced")
	return c
}

func setRebalancing(parent context.Context, a *cli.App, on bool) error {
	resp, err := a.Cluster().SetRebalancing(parent, &v1.SetRebalancingRequest{On: on})
	if err != nil {
		return err
	}
	for _, s := range resp.GetUntold() {
		fmt.Fprintf(a.Stderr, "Replica set %s is unreachable; it will apply the change when it returns.\n", s)
	}
	word := map[bool]string{true: "on", false: "off"}[on]
	return a.Done(map[string]any{"on": on, "untold": append([]string{}, resp.GetUntold()...)}, "rebalancing is %s", word)
}

func viewRebalancing(r *v1.DescribeRebalancingResponse) rebalancingView {
	v := rebalancingView{
		On: r.GetOn(), ReplicaSet: r.GetReplicaSet(), Node: r.GetNode(), Phase: r.GetPhase(), Reason: r.GetReason(), Moved: r.GetMoved(), ToMove: r.GetToMove(),
		Rate: r.GetRate(), Took: r.GetTook().AsDuration().Seconds(), ETA: r.GetEta().AsDuration().Seconds(), Failed: r.GetFailed(),
	}
	if r.GetImbalance() >= 0 {
		v.Imbalance = &r.Imbalance
	}
	return v
}

func printRebalancing(a *cli.App, r *v1.DescribeRebalancingResponse) error {
	v := viewRebalancing(r)
	if a.JSON() {
		return a.PrintJSON(v)
	}
	t := a.NewTable()
	t.Field("Rebalancing", map[bool]string{true: "on", false: "off"}[v.On])
	t.Field("Phase", v.Phase)
	t.Field("Reason", cli.Printable(v.Reason, 300))
	if v.ToMove > 0 {
		t.Field("Moved", fmt.Sprintf("%s of %s in %s, %s", text.Count(int64(v.Moved)), text.Plural(int64(v.ToMove), "bucket"), text.Duration(r.GetTook().AsDuration()), text.PerSecond(v.Rate)))
	}
	if v.ETA > 0 && v.Phase == "moving" {
		t.Field("Remaining", "about "+text.Duration(r.GetEta().AsDuration()))
	}
	if v.Imbalance != nil {
		t.Field("Imbalance", fmt.Sprintf("%.3g%%", *v.Imbalance))
	}
	if v.Failed > 0 {
		t.Field("Failed", text.Counted(int64(v.Failed), "batch", "batches")+" of buckets moved only partly")
	}
	t.Field("Runs on", fmt.Sprintf("node %s of replica set %s", cli.OrDash(v.Node), cli.OrDash(v.ReplicaSet)))
	return t.Flush()
}

// followInterval is the time between queries while progress is followed.
const followInterval = 250 * time.Millisecond

// follow repeats a query, and shows the progress line that it returns, until it reports that it is done.
func follow(parent context.Context, a *cli.App, query func(context.Context, v1.ClusterServiceClient) (line string, done bool, err error)) error {
	ctx, _, stop := cli.Interrupts(parent)
	defer stop()
	var line statusLine
	line.set("connecting")
	return a.WithCluster(func(cc v1.ClusterServiceClient) error {
		p := a.StartProgress(true, 0, 200*time.Millisecond, line.get)
		defer p.End()
		tick := time.NewTicker(followInterval)
		defer tick.Stop()
		for {
			call, cancel := context.WithTimeout(ctx, a.Timeout)
			status, done, err := query(call, cc)
			cancel()
			if err != nil {
				return err
			}
			line.set(status)
			if done {
				return nil
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
}

// watchRebalancing shows a progress line until the buckets are where they should be.
func watchRebalancing(ctx context.Context, a *cli.App) error {
	var last *v1.DescribeRebalancingResponse
	quiet := 0
	err := follow(ctx, a, func(ctx context.Context, cc v1.ClusterServiceClient) (line string, done bool, err error) {
		if last, err = cc.DescribeRebalancing(ctx, &v1.DescribeRebalancingRequest{}); err != nil {
			return "", false, err
		}
		// Check twice, because rebalancing starts a moment after a change.
		if last.GetPhase() == "idle" || !last.GetOn() {
			quiet++
		} else {
			quiet = 0
		}
		return rebalanceLine(viewRebalancing(last)), quiet == 2, nil
	})
	if err != nil {
		return err
	}
	if err := printRebalancing(a, last); err != nil {
		return err
	}
	if !last.GetOn() {
		return &cli.ExitError{Code: cli.ExitRefused, Err: errors.New("rebalancing is off; turn it on with: " + a.ServerCommand("shard rebalance on"))}
	}
	return nil
}

func rebalanceLine(v rebalancingView) string {
	if v.Phase != "moving" {
		return fmt.Sprintf("%s: %s", v.Phase, cli.Printable(v.Reason, 150))
	}
	msg := fmt.Sprintf("%s of %s moved", text.Count(int64(v.Moved)), text.Plural(int64(v.ToMove), "bucket"))
	if v.ToMove > 0 {
		msg += fmt.Sprintf(" (%d%%)", 100*v.Moved/v.ToMove)
	}
	if v.Rate > 0 {
		msg += ", " + text.PerSecond(v.Rate)
	}
	if v.ETA > 0 {
		msg += ", about " + text.Duration(time.Duration(v.ETA*float64(time.Second))) + " left"
	}
	return msg
}
