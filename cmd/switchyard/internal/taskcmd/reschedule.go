package taskcmd

import (
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func newTaskRescheduleCommand(a *cli.App) *cobra.Command {
	var key string
	var delay time.Duration
	var at time.Time
	c := &cobra.Command{
		Use:        "reschedule QUEUE ID",
		SuggestFor: []string{"retry", "promote"},
		Short:      "Change when a waiting task runs",
		Long: `Change when a waiting task can start: now, unless --delay or --run-at is given.
The task keeps its attempts, and still waits for its dependencies and its key.
For a task that waits at a step, this moves the end of its sleep or its timeout.

Dependents and later tasks of its group can expire during the delay. Unlike
"task update --delay", this command does not check for that.`,
		Example: "  switchyard task reschedule mail 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10",
		Args:    cli.ExactArgs("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			req := &v1.RescheduleTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, Delay: durationpb.New(delay)}
			if !at.IsZero() {
				req.RunAt = timestamppb.New(at)
			}
			resp, err := a.Tasks().RescheduleTask(c.Context(), req)
			if err != nil {
				return err
			}
			return printChanged(a, "rescheduled", args[1], resp.GetState())
		},
	}
	c.Flags().DurationVar(&delay, "delay", 0, "delay before the task can start")
	c.Flags().Var(cli.TimeFlag{At: &at}, "run-at", "earliest start `TIME` (RFC 3339: 2030-01-02T15:04:05Z)")
	cli.KeyFlag(c, &key)
	return c
}

// printChanged reports what was done to a task.
func printChanged(a *cli.App, done, id string, was v1.TaskState) error {
	return a.Done(map[string]string{"id": id, "was": cli.StateName(was)}, "%s task %s (was %s)", done, id, cli.StateName(was))
}
