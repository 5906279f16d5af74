package outboxcmd

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func newTakeOverCommand(a *cli.App) *cobra.Command {
	var from database
	var yes bool
	c := &cobra.Command{
		Use:   "take-over",
		Short: "Make an outbox feed this server and namespace",
		Long: `Make an outbox feed the server at --address and its --namespace from now on. The
relays of the previous server stop taking rows at once.

Start a relay of the new server first. Otherwise the previous server's relays
take the outbox back, as they do whenever its owner is silent.`,
		Example: `  switchyard outbox take-over --outbox-url postgres://localhost/shop
  switchyard outbox take-over --address new-cluster:7480 -n shop --yes`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			db, err := from.open(c, relay.ForChanges)
			if err != nil {
				return err
			}
			defer db.Close()
			r := &relay.Relay{DB: db}
			client, err := connect(c.Context(), a, r)
			if err != nil {
				return err
			}
			defer client.Close()
			var declined error
			h, err := r.TakeOver(c.Context(), func(owner *relay.Owner, to relay.Target) error {
				declined = a.Confirm(yes, fmt.Sprintf("%s Send its tasks to %v instead?", describeOwner(owner), to))
				return declined
			})
			if err != nil {
				return cmp.Or(declined, cli.Exitf(cli.ExitFailed, "cannot take the outbox over: %v", err))
			}
			if h.Copied > 0 {
				fmt.Fprintf(a.Stderr, "warning: rejected %s that came with a copy of the database; see: switchyard outbox status\n", text.Plural(h.Copied, "row"))
			}
			return a.Done(h, "the outbox now feeds %v", h.To)
		},
	}
	from.bind(c)
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before taking it from another server")
	return c
}
