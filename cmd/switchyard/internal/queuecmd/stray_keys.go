package queuecmd

import (
	"context"
	"fmt"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// changesPartitions reports whether a setting can change the number of partitions.
func changesPartitions(path string) bool {
	setting, _, _ := strings.Cut(path, ".")
	return setting == "partitions" || setting == "scaling"
}

// warnOfStrayKeys says how many keys have stayed in their old partitions. The update has succeeded, so this cannot fail.
func warnOfStrayKeys(ctx context.Context, a *cli.App, queue string) {
	resp, err := a.Queues().ExplainQueue(ctx, &v1.ExplainQueueRequest{Namespace: a.Namespace, Queue: queue})
	if err != nil {
		fmt.Fprintln(a.Stderr, "warning: keys that have tasks stay on their old partitions; to count them, run:", a.Command("explain", queue))
	}
	for _, f := range resp.GetExplanation().GetFindings() {
		if finding.Cause(f.GetCause()) == finding.KeysNotMoved {
			fmt.Fprintln(a.Stderr, "warning:", cli.Printable(f.GetText(), cli.Unlimited))
		}
	}
}
