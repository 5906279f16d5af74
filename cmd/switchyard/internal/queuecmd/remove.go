package queuecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
)

func newQueuePurgeCommand(a *cli.App) *cobra.Command {
	var yes, dead bool
	var sparing taskcmd.Sparing
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Delete all waiting tasks in a queue",
		Long: `Delete a queue's ready, delayed, retrying and held tasks. They never run, and
the history keeps nothing of them. Tasks that have already ended stay there.
--include-dead also deletes dead tasks and dead letters. Leased tasks are kept.
--keep-started also keeps tasks that are partway through their steps.
A task that was added with --on-cancel leaves its payload to its failure handler.
The command asks for confirmation; scripts need --yes.

Below feature level 6, a queue that keeps ended tasks keeps the purged ones too,
with their payloads.

To delete only some tasks, use "task update --drop". To remove ended tasks too,
also from the disks, use "task erase".`,
		Example: `  switchyard queue purge thumbnails --keep-started
  switchyard queue purge thumbnails --include-dead --yes`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			what := "all waiting tasks"
			if dead {
				what += " and all dead ones"
			}
			if err := a.Confirm(yes, fmt.Sprintf("Remove %s from queue %q in namespace %q?", what, args[0], a.Namespace)); err != nil {
				return err
			}
			// This is the operation behind keep_dead_letters. Starting it here works with older servers too, and lets
			// the command show progress and stop it.
			req := convert.DropWaiting(args[0])
			if dead {
				req.Filter, req.All = nil, true
			}
			info, err := a.ServerInfo(c.Context())
			if err != nil {
				return err
			}
			if slices.Contains(info.Features, feature.PurgingOperations) {
				req.Purge = new(true)
			} else if slices.Contains(info.Features, feature.History) {
				defer fmt.Fprintln(a.Stderr, "warning: if the queue keeps ended tasks, these stay in its history with their payloads, because the server has not been upgraded")
			}
			if err := sparing.Apply(c.Context(), a, req); err != nil {
				return err
			}
			op, err := taskcmd.RunOperation(c.Context(), a, req, taskcmd.Following{GiveUpWhenBlocked: true})
			if err != nil {
				return err
			}
			defer taskcmd.HintLeftOut(c.Context(), a, hints.Selection{Queue: args[0], Filter: req.GetFilter()}, req)
			kept := convert.Skipped(op, v1.Skip_REASON_STARTED)
			started := kept + op.GetStarted()
			defer sparing.ReportStarted(a, started)
			if left := op.GetSkipped() - kept; left > 0 && !dead {
				defer fmt.Fprintf(a.Stderr, "Kept %s; use --include-dead to remove dead letters too.\n", text.Plural(left, "dead letter"))
			}
			counts := map[string]int64{"purged": op.GetChanged()}
			if started > 0 {
				counts["started"] = started
			}
			return a.Done(counts, "removed %s from %s", text.Plural(op.GetChanged(), "task"), args[0])
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&dead, "include-dead", false, "remove dead tasks too")
	sparing.AddKeepStarted(c)
	return c
}

func newQueueDeleteCommand(a *cli.App) *cobra.Command {
	var yes, force bool
	c := &cobra.Command{
		Use:     "delete QUEUE",
		Aliases: []string{"rm"},
		Short:   "Delete a queue",
		Long: `Delete a queue. If it still has tasks, the command fails unless you add --force,
which deletes them too. The command asks for confirmation; scripts need --yes.`,
		Example: `  switchyard queue delete thumbnails
  switchyard queue delete thumbnails --force --yes`,
		Args: cli.ExactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			with := ""
			if force {
				with = " with all its tasks"
			}
			if err := a.Confirm(yes, fmt.Sprintf("Delete queue %q in namespace %q%s?", args[0], a.Namespace, with)); err != nil {
				return err
			}
			_, err := a.Queues().DeleteQueue(c.Context(), &v1.DeleteQueueRequest{Namespace: a.Namespace, Queue: args[0], Force: force})
			if err != nil {
				return err
			}
			return a.Done(map[string]string{"deleted": args[0]}, "deleted queue %s", args[0])
		},
	}
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	c.Flags().BoolVar(&force, "force", false, "delete its tasks too")
	return c
}
