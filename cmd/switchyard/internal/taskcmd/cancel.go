package taskcmd

import (
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// cancelRounds bounds --every while a producer keeps adding tasks.
const cancelRounds = 100

func newTaskCancelCommand(a *cli.App) *cobra.Command {
	var flags updateFlags
	var every bool
	c := &cobra.Command{
		Use:   "cancel QUEUE [ID...]",
		Short: "Cancel tasks",
		Long: `Cancel unfinished tasks in any state. A worker that runs one is told to stop
within a second.

With several IDs, a filter or --all, this is short for "task update --cancel".
With one ID, --key avoids searching all partitions.

Several tasks can have one unique value. --unique cancels one and names the others,
and --every cancels them too.`,
		Example: `  switchyard task cancel thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10
  switchyard task cancel thumbnails --kind preview --older-than 1h
  switchyard task cancel mail --unique user-7 --every`,
		Args: cli.AtLeast("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			named := &v1.CancelUniqueRequest{Namespace: a.Namespace, Queue: args[0], Unique: lookupOf(a, c).unique, Key: flags.filter.key}
			if every {
				if named.Unique == "" || len(args) > 1 || !onlyFlags(c, "every", "dry-run") {
					return cli.UsageOf(c, errors.New("--every needs --unique, and takes no IDs and no filter but --key"))
				}
				named.DryRun = flags.dryRun
				return cancelEvery(a, c, named)
			}
			err := cancelSelected(a, c, args, &flags)
			if named.Unique != "" && !flags.dryRun {
				nameOthers(a, c, named)
			}
			return err
		},
	}
	flags.add(c)
	c.Flags().BoolVar(&every, "every", false, "with --unique, cancel every unfinished task that has the value, and its dead letters")
	return c
}

// onlyFlags reports whether the command has no flags of its own but those that name a task, and some others.
func onlyFlags(c *cobra.Command, others ...string) bool {
	only := true
	c.LocalFlags().VisitAll(func(f *pflag.Flag) {
		only = only && (!f.Changed || f.Name == "key" || f.Name == "unique" || f.Name == "yes" || slices.Contains(others, f.Name))
	})
	return only
}

func cancelSelected(a *cli.App, c *cobra.Command, args []string, flags *updateFlags) error {
	args, err := resolveTask(a, c, args)
	if err != nil {
		return err
	}
	// For one task, CancelTask returns more detail: its previous state, or why it is gone.
	if len(args) != 2 || !onlyFlags(c) {
		return updateTasks(a, c, args, flags, &v1.UpdateTasksRequest{Action: v1.TaskAction_TASK_ACTION_CANCEL})
	}
	resp, err := a.Tasks().CancelTask(c.Context(), &v1.CancelTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: flags.filter.key})
	if err != nil {
		return err
	}
	return printChanged(a, "cancelled", args[1], resp.GetState())
}

// nameOthers warns of the unfinished tasks that are left with a unique value. An older server cannot tell.
func nameOthers(a *cli.App, c *cobra.Command, req *v1.CancelUniqueRequest) {
	req.DryRun = true
	resp, _ := a.Tasks().CancelUnique(c.Context(), req) // The cancellation stands either way.
	if n := len(resp.GetTasks()); n > 0 {
		printWarning(a.Stderr, text.Counted(n, "other task", "other tasks")+" with this unique value may still run; to cancel all, add --every")
	}
	for _, t := range resp.GetTasks() {
		fmt.Fprintf(a.Stderr, "  %s (%s)\n", cli.Printable(refText(t.GetTask()), 400), cli.StateName(t.GetState()))
	}
	if queue := resp.GetUnsearchedQueue(); queue != "" {
		printWarning(a.Stderr, lettersLeft(queue))
	}
}

func lettersLeft(queue string) string {
	return fmt.Sprintf("dead letters may be left in queue %q, which is too long to search or needs the right to manage it", queue)
}

type cancelledView struct {
	refView
	Was string `json:"was"`
}

func cancelEvery(a *cli.App, c *cobra.Command, req *v1.CancelUniqueRequest) error {
	if err := a.Require(c.Context(), feature.CancelUnique, "--every"); err != nil {
		return err
	}
	all := []cancelledView{}
	var resp *v1.CancelUniqueResponse
	var err error
	for round := 0; round == 0 || (round < cancelRounds && resp.GetMore() && !req.DryRun); round++ {
		resp, err = a.Tasks().CancelUnique(c.Context(), req)
		for _, t := range resp.GetTasks() {
			all = append(all, cancelledView{*viewRef(t.GetTask()), cli.StateName(t.GetState())})
		}
	}
	if err != nil && len(all) == 0 {
		return err
	}
	err = errors.Join(err, printCancelled(a, all, req.DryRun))
	switch {
	case err != nil:
		return err
	case resp.GetMore():
		return errors.New("more tasks have this unique value")
	case resp.GetUnsearchedQueue() != "":
		return errors.New(lettersLeft(resp.GetUnsearchedQueue()))
	case len(all) == 0 && req.Key == "":
		return cli.Exitf(cli.ExitNotFound, "no unfinished task without a key has the unique value %q; if it has one, give --key", req.Unique)
	case len(all) == 0:
		return cli.Exitf(cli.ExitNotFound, "no unfinished task with key %q has the unique value %q", req.Key, req.Unique)
	}
	return nil
}

func printCancelled(a *cli.App, all []cancelledView, dryRun bool) error {
	if a.JSON() {
		return a.PrintJSON(map[string]any{"tasks": all, "dry_run": dryRun})
	}
	done := "cancelled"
	if dryRun {
		done = "would cancel"
	}
	for _, t := range all {
		fmt.Fprintf(a.Stdout, "%s task %s/%s (was %s)\n", done, cli.Printable(t.Queue, 300), t.ID, t.Was)
	}
	return nil
}
