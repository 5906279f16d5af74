package taskcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func newTaskRerunCommand(a *cli.App) *cobra.Command {
	var key, step string
	var wait waitFlags
	c := &cobra.Command{
		Use:        "rerun QUEUE ID",
		SuggestFor: []string{"retry"},
		Short:      "Run a completed task again",
		Long: `Add a copy of a completed task, and print the ID of the copy. It is ready at
once, keeps its parents, and has no unique value.

The task must have been kept whole, with --keep-completed of "add" or of its
queue, or by the server's matching.keep_completed.
To retry a dead task, use "queue redrive".`,
		Example: "  switchyard task rerun mails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10",
		Args:    cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			if err := wait.check(c); err != nil {
				return cli.UsageOf(c, err)
			}
			return addOne(c.Context(), a, wait, false, func(ctx context.Context, client *switchyard.Client) (switchyard.AddResult, error) {
				if c.Flags().Changed("from-step") {
					return client.RerunFromStep(ctx, switchyard.TaskRef{Queue: args[0], ID: args[1], Key: key}, step)
				}
				return client.Rerun(ctx, args[0], args[1], switchyard.ByKey(key))
			})
		},
	}
	c.Flags().StringVar(&step, "from-step", "", "give the copy the recorded steps before this `STEP`")
	cli.KeyFlag(c, &key)
	wait.add(c)
	return c
}
