package configcmd

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/server"
)

func NewConfigCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "config",
		Short:   "Check a server's configuration",
		Example: `  switchyard config check /etc/switchyard/switchyard.yaml`,
	}
	return cli.AsGroup(c, newCheckCommand(a))
}

type reportView struct {
	File     string   `json:"file"`
	Valid    bool     `json:"valid"`
	Errors   []string `json:"errors"`
	Warnings []string `json:"warnings"`
}

func newCheckCommand(a *cli.App) *cobra.Command {
	var strict bool
	c := &cobra.Command{
		Use:   "check FILE",
		Short: "List all problems of a configuration file without starting a server",
		Long: `List all problems of a configuration file: its settings, the certificates and
keys that it names, its addresses and its data directory or database. The
command starts nothing and writes nothing, so the node may be running.

Run it as the node does: on its machine, as its user, and with its SWITCHYARD_
variables. The exit code is 2 if the configuration is invalid.`,
		Example: `  switchyard config check switchyard.yaml
  sudo -u switchyard switchyard config check /etc/switchyard/switchyard.yaml`,
		Args: cli.ExactArgs("FILE"),
		RunE: func(c *cobra.Command, args []string) error {
			if args[0] == "" {
				return cli.Usagef("FILE is empty")
			}
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			r := server.CheckConfig(ctx, args[0], os.Environ())
			v := reportView{args[0], len(r.Errors) == 0, cli.Map(r.Errors, cli.Redact), cli.Map(r.Warnings, cli.Redact)}
			if err := printReport(a, v); err != nil {
				return err
			}
			if !v.Valid || strict && len(v.Warnings) > 0 {
				return &cli.ExitError{Code: cli.ExitUsage}
			}
			return nil
		},
	}
	c.Flags().BoolVar(&strict, "strict", false, "also exit with code 2 if there are warnings")
	return c
}

func printReport(a *cli.App, v reportView) error {
	if a.JSON() {
		return a.PrintJSON(v)
	}
	for _, problem := range v.Errors {
		fmt.Fprintln(a.Stdout, "error: "+cli.Printable(problem, cli.Unlimited))
	}
	for _, problem := range v.Warnings {
		fmt.Fprintln(a.Stdout, "warning: "+cli.Printable(problem, cli.Unlimited))
	}
	verdict := "is valid"
	if !v.Valid {
		verdict = "is invalid: " + text.Plural(len(v.Errors), "error")
	}
	if len(v.Warnings) > 0 {
		verdict += ", with " + text.Plural(len(v.Warnings), "warning")
	}
	_, err := fmt.Fprintln(a.Stdout, cli.Printable(v.File, cli.Unlimited), verdict)
	return err
}
