package outboxcmd

import (
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"
	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type retryView struct {
	Rows      int64 `json:"rows"`
	Discarded bool  `json:"discarded"`
	// Superseded rows are not among Rows.
	Superseded int64 `json:"superseded"`
}

func (v retryView) summary() string {
	rows := text.Plural(v.Rows, "rejected task")
	switch {
	case v.Discarded:
		return "discarded " + rows
	case v.Superseded > 0:
		return fmt.Sprintf("put %s back into the outbox, and removed %d that newer content has superseded", rows, v.Superseded)
	}
	return "put " + rows + " back into the outbox"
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
rows in the table switchyard_outbox.rejected.

A unique task never replaces newer content: it is superseded instead. An expired
task whose dependents or batch were told is rejected again for about 10 minutes.`,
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
			db, err := from.open(c, relay.ForChanges)
			if err != nil {
				return err
			}
			defer db.Close()
			v := retryView{Discarded: discard}
			if discard {
				if err := a.Confirm(yes, "Discard these rejected tasks for good?"); err != nil {
					return err
				}
				v.Rows, err = db.Discard(c.Context(), s)
			} else {
				if version, _ := db.Version(c.Context()); version == 1 { // Retry reports any error.
					fmt.Fprintf(a.Stderr, "warning: in version 1 of the outbox, a retried unique task can replace newer content; to prevent that, %v\n", relay.ErrNoOutbox)
				}
				v.Rows, v.Superseded, err = db.Retry(c.Context(), s)
			}
			if err != nil {
				return cli.Exitf(cli.ExitFailed, "cannot change the outbox: %v", err)
			} else if v.Rows+v.Superseded == 0 && len(args) > 0 {
				return cli.Exitf(cli.ExitNotFound, "no such task is among the rejected rows")
			}
			return a.Done(v, "%s", v.summary())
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
