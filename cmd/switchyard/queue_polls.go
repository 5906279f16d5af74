package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/text"
)

func newQueueEndPollsCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "end-polls QUEUE WORKER",
		Short: "Disconnect a worker from a queue",
		Long: `End all of a worker's waiting polls on a queue, and reject its new polls for 30
seconds. The worker keeps the tasks it holds. Use the worker name shown by
"queue describe".

"switchyard work" and Go SDK workers exit when a poll is rejected this way, and
must be restarted.`,
		Example: "  switchyard queue end-polls thumbnails host-7:4711",
		Args:    exactArgs("QUEUE", "WORKER"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				resp, err := conn.queues.EndWorkerPolls(ctx, &v1.EndWorkerPollsRequest{Namespace: a.namespace, Queue: args[0], Identity: args[1]})
				if err != nil {
					return err
				}
				if a.json() {
					return a.printJSON(map[string]int32{"ended": resp.GetEnded()})
				}
				_, err = fmt.Fprintf(a.stdout, "ended %s from %s\n", text.Plural(int64(resp.GetEnded()), "poll"), printable(args[1], 80))
				return err
			})
		},
	}
}
