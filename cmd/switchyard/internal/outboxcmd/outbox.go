package outboxcmd

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/relay"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/outbox"
)

func NewOutboxCommand(a *cli.App) *cobra.Command {
	return cli.AsGroup(&cobra.Command{
		Use:   "outbox",
		Short: "Relay tasks that were added in PostgreSQL transactions",
		Long: `An application adds a task inside its own transaction with

  SELECT switchyard_outbox.add('mail', 'welcome', '{"user": 7}');

and a relay takes it to the server once that has committed.`,
		Example: `  switchyard outbox sql | psql "$SWITCHYARD_OUTBOX_URL"
  switchyard outbox relay
  switchyard outbox status`,
	}, newSQLCommand(a), newRelayCommand(a), newStatusCommand(a), newRetryCommand(a), newTakeOverCommand(a))
}

type sqlView struct {
	SQL string `json:"sql"`
}

func newSQLCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "sql",
		Short: "Print the migration that creates or upgrades the outbox",
		Long: `Print one SQL statement that creates or upgrades the schema switchyard_outbox.
It needs no superuser or extension, and running it again changes nothing.`,
		Example: `  switchyard outbox sql | psql -v ON_ERROR_STOP=1 postgres://localhost/shop
  switchyard outbox sql > migrations/0042_outbox.sql`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error {
			if a.JSON() {
				return a.PrintJSON(sqlView{outbox.Migration()})
			}
			_, err := io.WriteString(a.Stdout, outbox.Migration())
			return err
		},
	}
}

// database has the flags that name the application's database.
type database struct{ url, file string }

func (d *database) bind(c *cobra.Command) {
	c.Flags().StringVar(&d.url, "outbox-url", "", "`URL` of the application's PostgreSQL database; other users can see a flag, so prefer SWITCHYARD_OUTBOX_URL for a password")
	c.Flags().StringVar(&d.file, "outbox-url-file", "", "`FILE` with that URL (SWITCHYARD_OUTBOX_URL_FILE)")
}

func (d database) open(c *cobra.Command, purpose relay.Purpose) (*relay.DB, error) {
	if !c.Flags().Changed("outbox-url") && !c.Flags().Changed("outbox-url-file") {
		d = database{os.Getenv("SWITCHYARD_OUTBOX_URL"), os.Getenv("SWITCHYARD_OUTBOX_URL_FILE")}
	}
	if (d.url == "") == (d.file == "") {
		return nil, cli.UsageOf(c, errors.New("name the database with either --outbox-url or --outbox-url-file, or set SWITCHYARD_OUTBOX_URL"))
	}
	if d.file != "" {
		var err error
		if d.url, err = textfile.Read(d.file); err != nil {
			return nil, cli.UsageOf(c, err)
		} else if strings.TrimSpace(d.url) == "" {
			return nil, cli.Usagef("%s is empty, but must have the URL of the outbox", d.file)
		}
	}
	return open(d.url, purpose)
}

func open(url string, purpose relay.Purpose) (*relay.DB, error) {
	// The driver would take an empty URL for the local default database.
	if url = strings.TrimSpace(url); url == "" || strings.Contains(url, "\n") {
		return nil, cli.Usagef("the URL of the outbox must be one line, such as postgres://user:password@host/database")
	}
	db, err := relay.Open(url, purpose)
	if err != nil {
		return nil, cli.Usagef("the URL of the outbox is not valid: %v", err)
	}
	return db, nil
}
