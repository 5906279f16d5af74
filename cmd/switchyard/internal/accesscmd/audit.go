package accesscmd

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// auditView is an event as "access audit" shows it, with the names of the audit file.
type auditView struct {
	Time       time.Time `json:"time"`
	Identity   string    `json:"identity"`
	Credential string    `json:"credential"`
	KeyID      string    `json:"key_id"`
	Address    string    `json:"address"`
	Method     string    `json:"method"`
	Request    string    `json:"request"`
	Allowed    bool      `json:"allowed"`
	Reason     string    `json:"reason"`
	Skipped    int64     `json:"skipped"`
}

func newAuditCommand(a *cli.App) *cobra.Command {
	req := &v1.ListAuditEventsRequest{}
	c := &cobra.Command{
		Use:     "audit",
		Short:   "Show a node's recent changes and denied calls",
		Example: `  switchyard access audit --last 20`,
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			resp, err := accessService(a).ListAuditEvents(c.Context(), req)
			if err != nil {
				return err
			}
			return printAudit(a, resp.GetEvents())
		},
	}
	c.Flags().Uint32Var(&req.Last, "last", 50, "number of events to show; 0 for all")
	return c
}

func printAudit(a *cli.App, events []*v1.AuditEvent) error {
	if a.JSON() {
		views := make([]auditView, len(events))
		for i, e := range events {
			views[i] = auditView{e.Time.AsTime(), e.Identity, e.Credential, e.KeyId, e.Address, e.Method, e.Request, e.Allowed, e.Reason, e.Skipped}
		}
		return a.PrintJSON(views)
	}
	t := a.NewTable("TIME", "WHO", "FROM", "METHOD", "RESULT", "REQUEST")
	for _, e := range events {
		t.Row(e.Time.AsTime().Local().Format(time.DateTime), cli.Printable(cmp.Or(e.Identity, "-"), 40), e.Address,
			cli.Printable(e.Method, 40), cmp.Or(e.Reason, "ok"), cli.Printable(e.Request, 80))
	}
	return t.Flush()
}
