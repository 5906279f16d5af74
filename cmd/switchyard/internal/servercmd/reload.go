package servercmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

func NewReloadCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "reload",
		Short: "Reload a running server's configuration",
		Long: `Reload the configuration file of the server at --address and show what changed.
If the file is invalid or a change needs a restart, nothing is applied. SIGHUP
does the same and logs the result. In a cluster, reload each node.`,
		Example: `  switchyard reload`,
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if a.AdminAddress == "" && strings.Contains(a.Address, ",") || strings.Contains(a.AdminAddress, ",") {
				return cli.Usagef("reload takes a single address; run it once for each node")
			}
			resp, err := a.Cluster().ReloadConfig(c.Context(), &v1.ReloadConfigRequest{})
			if err != nil {
				return err
			}
			return printChanges(a, resp.GetChanges())
		},
	}
}

func printChanges(a *cli.App, changes []*v1.SettingChange) error {
	if a.JSON() {
		return a.PrintJSON(map[string]any{"changes": append([]*v1.SettingChange{}, changes...)})
	}
	if len(changes) == 0 {
		fmt.Fprintln(a.Stdout, "No settings changed.")
	}
	for _, c := range changes {
		fmt.Fprintf(a.Stdout, "%s: %s -> %s\n", c.GetSetting(), c.GetFrom(), c.GetTo())
	}
	return nil
}
