package outboxcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

const maxListed = 10_000

type statusView struct {
	relay.Counts
	Queues     []relay.QueueStatus `json:"queues"`
	Rejections []relay.Rejection   `json:"rejections"`
}

func newStatusCommand(a *cli.App) *cobra.Command {
	var from database
	var limit int
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the waiting and the rejected rows",
		Long: `Count the rows of each queue, and list the newest rejected ones with their
reasons. If rows stay waiting, no relay is running, or its log says why.`,
		Example: `  switchyard outbox status --outbox-url postgres://localhost/shop
  switchyard outbox status -o json | jq .oldest_seconds`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if limit < 0 || limit > maxListed {
				return cli.UsageOf(c, fmt.Errorf("--limit must be 0 to %d", maxListed))
			}
			db, err := from.open(c)
			if err != nil {
				return err
			}
			defer db.Close()
			ctx, cancel := context.WithTimeout(c.Context(), a.Timeout)
			defer cancel()
			var v statusView
			if v.Queues, err = db.Status(ctx); err == nil {
				v.Rejections, err = db.Rejections(ctx, limit)
			}
			if err != nil {
				return cli.Exitf(cli.ExitFailed, "cannot read the outbox: %v", err)
			}
			if v.Counts = relay.Sum(v.Queues); a.JSON() {
				return a.PrintJSON(v)
			}
			return v.print(a)
		},
	}
	from.bind(c)
	c.Flags().IntVar(&limit, "limit", 20, "number of rejected rows to list")
	return c
}

func (v *statusView) print(a *cli.App) error {
	if len(v.Queues) == 0 {
		_, err := fmt.Fprintln(a.Stdout, "The outbox is empty.")
		return err
	}
	t := a.NewTable("QUEUE", "WAITING", "OLDEST", "REJECTED")
	for _, q := range v.Queues {
		oldest := "-"
		if q.Waiting > 0 {
			oldest = text.Age(time.Duration(q.OldestSeconds * float64(time.Second)))
		}
		t.Row(cli.Printable(q.Queue, 60), fmt.Sprint(q.Waiting), oldest, fmt.Sprint(q.Rejected))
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

type retryView struct {
	Rows      int64 `json:"rows"`
	Discarded bool  `json:"discarded"`
}

func newRetryCommand(a *cli.App) *cobra.Command {
	var from database
	var s relay.Selection
	var all, discard, yes bool
	c := &cobra.Command{
		Use:   "retry [ID...]",
		Short: "Send rejected rows again, or discard them",
		Long: `Put rejected rows at the end of the outbox. They keep their IDs, and their
delays and times to live count from now. Remove the cause first, or correct the
rows in the table switchyard_outbox.rejected.`,
		Example: `  switchyard outbox retry --all
  switchyard outbox retry --queue mail --reason PAYLOAD_TOO_LARGE
  switchyard outbox retry --reason TASK_EXPIRED --discard`,
		Args: cobra.ArbitraryArgs,
		RunE: func(c *cobra.Command, args []string) error {
			for _, arg := range args {
				id, err := uuid.Parse(arg)
				if err != nil {
					return cli.UsageOf(c, fmt.Errorf("%q is not the ID of a task", arg))
				}
				s.IDs = append(s.IDs, id.String())
			}
			if s.Reason = strings.ToUpper(s.Reason); all == (len(args) > 0 || s.Queue != "" || s.Reason != "") {
				return cli.UsageOf(c, errors.New("choose the rows either with --all, or with IDs, --queue and --reason"))
			}
			db, err := from.open(c)
			if err != nil {
				return err
			}
			defer db.Close()
			change, did := db.Retry, "put %s back into the outbox"
			if discard {
				if err := a.Confirm(yes, "Discard these rejected tasks for good?"); err != nil {
					return err
				}
				change, did = db.Discard, "discarded %s"
			}
			n, err := change(c.Context(), s)
			if err != nil {
				return cli.Exitf(cli.ExitFailed, "cannot change the outbox: %v", err)
			} else if n == 0 && len(args) > 0 {
				return cli.Exitf(cli.ExitNotFound, "no such task is among the rejected rows")
			}
			return a.Done(retryView{n, discard}, did, text.Plural(n, "rejected task"))
		},
	}
	from.bind(c)
	c.Flags().BoolVar(&all, "all", false, "take all rejected rows")
	c.Flags().StringVar(&s.Queue, "queue", "", "take only the rows of this `QUEUE`")
	c.Flags().StringVar(&s.Reason, "reason", "", "take only the rows with this `REASON`")
	c.Flags().BoolVar(&discard, "discard", false, "delete the rows instead")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before discarding")
	return c
}
