package queuecmd

import (
	"context"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/queuefile"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// readLimits returns the limits that some queues name, or all of the namespace.
func readLimits(ctx context.Context, a *cli.App, queues []*v1.DeclaredQueue, all bool) (limits []queuefile.Limit, _ error) {
	named := map[string]bool{}
	for _, d := range queues {
		if name := d.GetConfig().GetLimit(); name != "" {
			named[name] = true
		}
	}
	if !all && len(named) == 0 {
		return nil, nil
	}
	info, err := a.ServerInfo(ctx)
	if err != nil || !slices.Contains(info.Features, feature.Limits) {
		return nil, err
	}
	resp, err := a.Queues().ListLimits(ctx, &v1.ListLimitsRequest{Namespace: a.Namespace})
	// The file is still safe to apply, since that deletes no limit.
	if isDenied(err) {
		if len(named) > 0 {
			fmt.Fprintln(a.Stderr, `warning: left out the limits, which need the right "read" on all queues of the namespace`)
		}
		return nil, nil
	}
	for _, l := range resp.GetLimits() {
		if !all && !named[l.GetName()] {
			continue
		}
		if hasUnknownFields(l.GetConfig()) {
			return nil, fmt.Errorf("limit %s has settings that this program does not know; use one as new as the server", l.GetName())
		}
		limits = append(limits, queuefile.Limit{Name: l.GetName(), Config: l.GetConfig()})
	}
	return limits, err
}
