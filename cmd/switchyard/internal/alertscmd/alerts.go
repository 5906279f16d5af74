package alertscmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type receiverView struct {
	Name     string  `json:"name"`
	Origin   string  `json:"origin"`
	Accepted bool    `json:"accepted"`
	Status   int32   `json:"status,omitempty"`
	Error    string  `json:"error,omitempty"`
	Seconds  float64 `json:"seconds"`
}

type testView struct {
	Node      string         `json:"node,omitempty"`
	Receivers []receiverView `json:"receivers"`
}

// NewAlertsCommand returns the command alerts.
func NewAlertsCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "alerts",
		Short: "Test the webhooks that get alerts",
		Long: `A server sends the findings of doctor and explain to the URLs in its alerts
settings. docs/alerts.md lists the problems and the formats.`,
		Example: `  switchyard alerts test`,
	}
	return cli.AsGroup(c, newTestCommand(a))
}

func newTestCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "test",
		Short: "Send a test to each receiver of alerts",
		Long: `Make the server at --address send a test to each URL of its alerts settings,
including the heartbeat URL, and show what has happened. Nothing is retried.
Any node of a cluster may become the sender, so test each one.

The exit code is 1 unless all receivers accept it. It needs the admin right.`,
		Example: `  switchyard alerts test`,
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := a.Cluster().TestAlerts(c.Context(), &v1.TestAlertsRequest{})
			if err != nil {
				return err
			}
			if len(resp.GetReceivers()) == 0 {
				return errors.New("the server has no receivers; set alerts.slack_urls or alerts.webhook_urls, and run switchyard reload")
			}
			if err := printTest(a, resp); err != nil {
				return err
			}
			if slices.ContainsFunc(resp.GetReceivers(), func(r *v1.TestAlertsResponse_Receiver) bool { return r.GetError() != "" }) {
				return &cli.ExitError{Code: cli.ExitFailed}
			}
			return nil
		},
	}
}

func printTest(a *cli.App, resp *v1.TestAlertsResponse) error {
	if a.JSON() {
		return a.PrintJSON(testView{resp.GetNode(), cli.Map(resp.GetReceivers(), func(r *v1.TestAlertsResponse_Receiver) receiverView {
			return receiverView{r.GetName(), r.GetOrigin(), r.GetError() == "", r.GetStatus(), r.GetError(), r.GetDuration().AsDuration().Seconds()}
		})})
	}
	var b strings.Builder
	if resp.GetNode() != "" {
		fmt.Fprintf(&b, "Sent from node %s.\n", cli.Printable(resp.GetNode(), cli.Unlimited))
	}
	for _, r := range resp.GetReceivers() {
		result := fmt.Sprintf("accepted with %d in %s", r.GetStatus(), text.Duration(r.GetDuration().AsDuration()))
		if r.GetError() != "" {
			result = "failed: " + r.GetError()
		}
		fmt.Fprintln(&b, cli.Printable(fmt.Sprintf("%s (%s): %s", r.GetName(), r.GetOrigin(), result), cli.Unlimited))
	}
	_, err := fmt.Fprint(a.Stdout, b.String())
	return err
}
