package shardcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func changeBuckets(a *cli.App, c *cobra.Command, list, set string, change v1.BucketChange, what string) error {
	spans, err := parseBuckets(c, list)
	if err != nil {
		return err
	}
	resp, err := a.Cluster().UpdateBuckets(c.Context(), &v1.UpdateBucketsRequest{Buckets: spans, Change: change, ReplicaSet: set})
	if err != nil {
		return err
	}
	v := map[string]any{"buckets": resp.GetBuckets(), "change": strings.ToLower(strings.TrimPrefix(change.String(), "BUCKET_CHANGE_"))}
	if set != "" {
		v["replica_set"] = set
	}
	return a.Done(v, what, text.Plural(int64(resp.GetBuckets()), "bucket"))
}

func newShardPinCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "pin BUCKETS",
		Short: "Prevent buckets from moving",
		Long: `Pin buckets so that nothing moves them. They can still be read and written. If
one of the buckets cannot be pinned, none is.`,
		Example: `  switchyard shard pin 7
  switchyard shard pin 1-10,205`,
		Args: cli.ExactArgs("BUCKETS"),
		RunE: func(c *cobra.Command, args []string) error {
			return changeBuckets(a, c, args[0], "", v1.BucketChange_BUCKET_CHANGE_PIN, "pinned %s")
		},
	}
}

func newShardUnpinCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "unpin BUCKETS",
		Short:   "Allow pinned buckets to be moved again",
		Example: `  switchyard shard unpin 1-10,205`,
		Args:    cli.ExactArgs("BUCKETS"),
		RunE: func(c *cobra.Command, args []string) error {
			return changeBuckets(a, c, args[0], "", v1.BucketChange_BUCKET_CHANGE_UNPIN, "unpinned %s")
		},
	}
}

func newShardReadOnlyCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "readonly on|off BUCKETS",
		Short: "Block writes to buckets, or allow them again",
		Long: `Make buckets read-only, or writable again. Writes to a read-only bucket fail
with WRITES_BLOCKED. If one of the buckets cannot be changed, none is.`,
		Example: `  switchyard shard readonly on 7
  switchyard shard readonly off 1-3000`,
		Args:              cli.ExactArgs("on|off", "BUCKETS"),
		ValidArgsFunction: words(0, "on", "off"),
		RunE: func(c *cobra.Command, args []string) error {
			switch args[0] {
			case "on":
				return changeBuckets(a, c, args[1], "", v1.BucketChange_BUCKET_CHANGE_READ_ONLY, "made %s read-only")
			case "off":
				return changeBuckets(a, c, args[1], "", v1.BucketChange_BUCKET_CHANGE_READ_WRITE, "allowed writes to %s again")
			}
			return cli.UsageOf(c, fmt.Errorf("readonly takes on or off, not %q", args[0]))
		},
	}
}

// warnForce describes the risk of a forced change and the buckets' current owners, and asks for confirmation.
func warnForce(a *cli.App, c *cobra.Command, list, set, risk string, sure bool) error {
	spans, err := parseBuckets(c, list)
	if err != nil {
		return err
	}
	resp, err := a.Cluster().DescribeBuckets(c.Context(), &v1.DescribeBucketsRequest{Buckets: spans})
	if err != nil {
		return err
	}
	var elsewhere []*v1.BucketSpan
	for _, p := range resp.GetPlaces() {
		if owns(p.GetState()) && p.GetReplicaSet() != set {
			elsewhere = append(elsewhere, &v1.BucketSpan{First: p.GetFirst(), Last: p.GetLast()})
		}
	}
	fmt.Fprintf(a.Stderr, "WARNING: %s\n", risk)
	fmt.Fprintf(a.Stderr, "WARNING: of the %s, %s currently owned by other replica sets.\n", text.Plural(distinctBuckets(spans), "bucket"), text.Counted(distinctBuckets(elsewhere), "is", "are"))
	if n := len(resp.GetSilent()); n > 0 {
		fmt.Fprintf(a.Stderr, "WARNING: %s unreachable (%s) and may own some of them.\n", text.Counted(n, "replica set is", "replica sets are"), strings.Join(resp.GetSilent(), ", "))
	}
	switch {
	case sure:
		return nil
	case !cli.IsTerminal(a.Stdin):
		return cli.Exitf(cli.ExitRefused, "this can lose or duplicate data and needs confirmation: add --yes-i-know")
	}
	return a.Ask("Continue anyway?", "nothing was changed")
}

// distinctBuckets counts the buckets in spans that may overlap. It sorts the spans.
func distinctBuckets(spans []*v1.BucketSpan) (n int) {
	slices.SortFunc(spans, func(a, b *v1.BucketSpan) int { return cmp.Compare(a.GetFirst(), b.GetFirst()) })
	var last uint32
	for _, s := range spans {
		if s.GetLast() > last {
			n += int(s.GetLast() - max(last, s.GetFirst()-1))
			last = s.GetLast()
		}
	}
	return n
}

func newShardForceCreateCommand(a *cli.App) *cobra.Command {
	var sure bool
	c := &cobra.Command{
		Use:   "force-create BUCKETS SET",
		Short: "Recreate lost buckets on a replica set (repair)",
		Long: `Make buckets ACTIVE on a replica set, as a repair. If the replica set still has
data of a bucket (RECEIVING, SENT), the bucket keeps it; otherwise it is empty.

If another replica set owns the bucket, it then has two owners, and writes go to
either of them, which is worse than having none. If no other replica set owns
it, all data that is not on SET is lost permanently. Use this only when
"switchyard shard check" recommends it.`,
		Example: `  switchyard shard force-create 7 store-1 --yes-i-know`,
		Args:    cli.ExactArgs("BUCKETS", "SET"),
		RunE: func(c *cobra.Command, args []string) error {
			risk := "a bucket that another replica set owns will have two owners. If no other replica set owns a bucket, its rows that are not on " + args[1] + " are LOST."
			if err := warnForce(a, c, args[0], args[1], risk, sure); err != nil {
				return err
			}
			return changeBuckets(a, c, args[0], args[1], v1.BucketChange_BUCKET_CHANGE_FORCE_CREATE, "created %s on "+escape(args[1]))
		},
	}
	c.Flags().BoolVar(&sure, "yes-i-know", false, "accept the risk without confirmation")
	return c
}

// escape keeps a text from being read as a format.
func escape(s string) string { return strings.ReplaceAll(s, "%", "%%") }

func newShardForceDropCommand(a *cli.App) *cobra.Command {
	var sure bool
	c := &cobra.Command{
		Use:   "force-drop BUCKETS SET",
		Short: "Delete buckets from a replica set (repair)",
		Long: `Delete buckets on a replica set, whatever their state, as a repair. Use this to
remove the wrong one of two owners. If no other replica set owns a bucket, its
rows are LOST. Use this only when "switchyard shard check" recommends it.`,
		Example: `  switchyard shard force-drop 7 store-1 --yes-i-know`,
		Args:    cli.ExactArgs("BUCKETS", "SET"),
		RunE: func(c *cobra.Command, args []string) error {
			risk := "the rows of these buckets on " + args[1] + " will be deleted. If no other replica set owns a bucket, its rows are LOST."
			if err := warnForce(a, c, args[0], args[1], risk, sure); err != nil {
				return err
			}
			return changeBuckets(a, c, args[0], args[1], v1.BucketChange_BUCKET_CHANGE_FORCE_DROP, "dropped %s on "+escape(args[1]))
		},
	}
	c.Flags().BoolVar(&sure, "yes-i-know", false, "accept the risk without confirmation")
	return c
}

func newShardWeightCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "weight SET WEIGHT",
		Short: "Set a replica set's share of the buckets",
		Long: `Set the weight of a replica set, which is its share of the buckets relative to
the others. 0 drains it. Buckets start to move immediately, unless rebalancing
is off.`,
		Example: `  switchyard shard weight store-1 2
  switchyard shard weight store-4 0`,
		Args: cli.ExactArgs("SET", "WEIGHT"),
		RunE: func(c *cobra.Command, args []string) error {
			weight, err := input.Number(args[1])
			if err != nil {
				return cli.UsageOf(c, fmt.Errorf("WEIGHT must be a number of at least 0, not %q", args[1]))
			}
			if _, err := a.Cluster().UpdateReplicaSet(c.Context(), &v1.UpdateReplicaSetRequest{Name: args[0], Weight: &weight}); err != nil {
				return err
			}
			return a.Done(map[string]any{"replica_set": args[0], "weight": weight}, "set the weight of %s to %s", args[0], weightText(weight))
		},
	}
}

func setLock(parent context.Context, a *cli.App, set string, locked bool) error {
	if _, err := a.Cluster().UpdateReplicaSet(parent, &v1.UpdateReplicaSetRequest{Name: set, Locked: &locked}); err != nil {
		return err
	}
	word := map[bool]string{true: "locked", false: "unlocked"}[locked]
	return a.Done(map[string]any{"replica_set": set, "locked": locked}, "%s replica set %s", word, set)
}

func newShardLockCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "lock SET",
		Short: "Stop a replica set from sending or receiving buckets",
		Long: `Lock a replica set. It neither sends nor receives buckets, and the rebalancer
ignores it. Reads and writes continue.`,
		Example: `  switchyard shard lock store-1`,
		Args:    cli.ExactArgs("SET"),
		RunE:    func(c *cobra.Command, args []string) error { return setLock(c.Context(), a, args[0], true) },
	}
}

func newShardUnlockCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "unlock SET",
		Short:   "Allow a replica set to send and receive buckets again",
		Example: `  switchyard shard unlock store-1`,
		Args:    cli.ExactArgs("SET"),
		RunE:    func(c *cobra.Command, args []string) error { return setLock(c.Context(), a, args[0], false) },
	}
}
