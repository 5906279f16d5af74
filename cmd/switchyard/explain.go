package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func newExplainCommand(a *app) *cobra.Command {
	var lateAfter time.Duration
	c := &cobra.Command{
		Use:   "explain QUEUE",
		Short: "Say why a queue is behind",
		Long: `Say whether a queue is behind, why and since when, and how many workers it
needs, and draw its last hour.`,
		Example: "  switchyard explain thumbnails",
		Args:    exactArgs("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				return a.explainQueue(ctx, conn, &v1.ExplainQueueRequest{Namespace: a.namespace, Queue: args[0], LateAfter: durationpb.New(lateAfter)})
			})
		},
	}
	addLateAfter(c, &lateAfter)
	return c
}
