package shardcmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

func NewShardCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "shard",
		Short: "Manage the sharded store: buckets, replica sets and moves",
		Long: `Inspect and change the sharded store of a cluster. You can send these commands
to any node. docs/sharding.md explains buckets, replica sets and moves.

BUCKETS is a list of numbers and ranges, such as 7 or 1-100,205.`,
		Example: `  switchyard shard info
  switchyard shard send 1-100 store-2
  switchyard shard rebalance status --watch
  switchyard shard check`,
	}
	return cli.AsGroup(c,
		newShardInfoCommand(a), newShardBucketsCommand(a), newShardRouteCommand(a), newShardMembersCommand(a), newShardCheckCommand(a),
		newShardSendCommand(a), newShardCancelSendCommand(a), newShardRebalanceCommand(a), newShardSplitCommand(a),
		newShardPinCommand(a), newShardUnpinCommand(a), newShardReadOnlyCommand(a), newShardForceCreateCommand(a), newShardForceDropCommand(a),
		newShardWeightCommand(a), newShardLockCommand(a), newShardUnlockCommand(a),
		newShardAddMemberCommand(a), newShardRemoveMemberCommand(a), newShardHandOverCommand(a),
		newShardFunctionsCommand(a), newShardCallCommand(a), newShardMapCallCommand(a),
	)
}

// parseBuckets reads a list of buckets: numbers and ranges with commas between them.
func parseBuckets(c *cobra.Command, text string) (out []*v1.BucketSpan, err error) {
	for _, part := range strings.Split(text, ",") {
		from, to, isRange := strings.Cut(strings.TrimSpace(part), "-")
		first, err1 := input.Int[uint32](from)
		last := first
		var err2 error
		if isRange {
			last, err2 = input.Int[uint32](to)
		}
		if err1 != nil || err2 != nil {
			return nil, cli.UsageOf(c, fmt.Errorf("BUCKETS must be numbers and ranges, such as 1-100,205, not %q", part))
		}
		out = append(out, &v1.BucketSpan{First: first, Last: last})
	}
	return out, nil
}

// words completes an argument with one of a few words.
func words(position int, allowed ...string) func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) == position {
			return allowed, cobra.ShellCompDirectiveNoFileComp
		}
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}
