package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func newReloadCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "Make a running server read its configuration file again",
		Long: `Make the server at --address read its configuration file again, and show what has
changed. If the file is invalid or changes a setting that needs a restart, the
command says so and nothing is changed. SIGHUP does the same, and reports to the
server's log. In a cluster, reload each node.`,
		Example: `  switchyard reload`,
		Args:    exactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if a.adminAddress == "" && strings.Contains(a.address, ",") || strings.Contains(a.adminAddress, ",") {
				return usagef("reload concerns one node; run it for each, with a single address")
			}
			return a.callCluster(c.Context(), func(ctx context.Context, cc v1.ClusterServiceClient) error {
				resp, err := cc.ReloadConfig(ctx, &v1.ReloadConfigRequest{})
				if err != nil {
					return err
				}
				return a.printChanges(resp.GetChanges())
			})
		},
	}
}

func (a *app) printChanges(changes []*v1.SettingChange) error {
	if a.json() {
		return a.printJSON(map[string]any{"changes": append([]*v1.SettingChange{}, changes...)})
	}
	if len(changes) == 0 {
		fmt.Fprintln(a.stdout, "No setting has changed.")
	}
	for _, c := range changes {
		fmt.Fprintf(a.stdout, "%s: %s -> %s\n", c.GetSetting(), c.GetFrom(), c.GetTo())
	}
	return nil
}
