package outboxcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

const maxListed, maxMessage = 10_000, 1000

type statusView struct {
	relay.Status
	Rejections []relay.Rejection `json:"rejections"`
}

func newStatusCommand(a *cli.App) *cobra.Command {
	var from database
	var limit int
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the waiting and the rejected rows",
		Long: `Show which server the outbox feeds, how many rows of each queue wait and why,
and the newest rejected rows with their reasons.`,
		Example: `  switchyard outbox status --outbox-url postgres://localhost/shop
  switchyard outbox status -o json | jq .oldest_seconds`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 0 || limit > maxListed {
				return cli.UsageOf(c, fmt.Errorf("--limit must be 0 to %d", maxListed))
			}
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			db, err := from.openForReading(ctx, c)
			if err != nil {
				return err
			}
			defer db.Close()
			var v statusView
			if v.Status, err = db.Status(ctx); err == nil {
				v.Rejections, err = db.Rejections(ctx, limit)
			}
			if err != nil {
				return cli.Exitf(cli.ExitFailed, "cannot read the outbox: %v", err)
			}
			if a.JSON() {
				return a.PrintJSON(v)
			}
			return v.print(a)
		},
	}
	from.bind(c)
	c.Flags().IntVar(&limit, "limit", 20, "number of rejected rows to list")
	return c
}

// openForReading prefers the host that a relay would use.
func (d database) openForReading(ctx context.Context, c *cobra.Command) (*relay.DB, error) {
	db, err := d.open(c, relay.ForChanges)
	if err != nil {
		return nil, err
	}
	if _, err := db.Version(ctx); !errors.Is(err, relay.ErrReadOnly) {
		return db, nil
	}
	db.Close()
	return d.open(c, relay.ForReading)
}

func age(seconds float64) string { return text.Age(time.Duration(seconds * float64(time.Second))) }

func describeOwner(o *relay.Owner) string {
	return cli.Printable(fmt.Sprintf("The outbox feeds %v, which a relay on %s reached %s ago.", o.Target, o.RelayHost, age(o.SilentSeconds)), maxMessage)
}

// printRelays writes to standard error, so that the output has only the rows.
func (v *statusView) printRelays(a *cli.App) {
	switch {
	case !v.RecordsOwner():
		fmt.Fprintf(a.Stderr, "Version %d of the outbox does not record its server, or why rows wait. Upgrade its relays, and then %v.\n", v.Version, relay.ErrNoOutbox)
	case !v.TakesCosts():
		fmt.Fprintf(a.Stderr, "Version %d of the outbox refuses tasks with a cost. To add those, upgrade its relays, and then %v.\n", v.Version, relay.ErrNoOutbox)
	}
	if v.Owner != nil {
		fmt.Fprintln(a.Stderr, describeOwner(v.Owner))
	}
	for _, p := range v.IdleRelays {
		fmt.Fprintln(a.Stderr, cli.Printable(fmt.Sprintf("Relay %s takes no rows: %s", p.Relay, p.Message), maxMessage))
	}
}

func (v *statusView) print(a *cli.App) error {
	v.printRelays(a)
	if len(v.Queues) == 0 {
		_, err := fmt.Fprintln(a.Stdout, "The outbox is empty.")
		return err
	}
	t := a.NewTable("QUEUE", "WAITING", "OLDEST", "REJECTED", "WHY THEY WAIT")
	for _, q := range v.Queues {
		oldest := "-"
		if q.Waiting > 0 {
			oldest = age(q.OldestSeconds)
		}
		why := "-"
		if q.Reason != "" {
			why = cli.Printable(q.Reason+": "+q.Message, 300)
		}
		t.Row(cli.Printable(q.Queue, 60), fmt.Sprint(q.Waiting), oldest, fmt.Sprint(q.Rejected), why)
	}
	if err := t.Flush(); err != nil || len(v.Rejections) == 0 {
		return err
	}
	fmt.Fprintln(a.Stdout)
	t = a.NewTable("REJECTED TASK", "QUEUE", "KIND", "REASON", "MESSAGE")
	for _, r := range v.Rejections {
		t.Row(r.ID, cli.Printable(r.Queue, 40), cli.Printable(r.Kind, 40), cli.Printable(r.Reason, 40), cli.Printable(r.Message, 300))
	}
	return t.Flush()
}
