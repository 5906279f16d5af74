package postgrescmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

type checkView struct {
	Schema string `json:"schema"`
	pgdb.Report
	NewestVersion int      `json:"newest_version"`
	Members       []string `json:"members"`
	Bytes         int64    `json:"bytes"`
	// AdoptID is the cluster.id with which a cluster takes over a single server's store.
	AdoptID string `json:"adopt_id,omitempty"`
	// OldestTransaction describes who keeps vacuum from removing rows.
	OldestTransaction string `json:"oldest_transaction,omitempty"`
}

func newCheckCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "check",
		Short: "Check that a node can use the database, and show the schema's state",
		Long: `Check the connection, the role's rights and the server's durability settings,
and show the schema's version, owner, running members and size. The command
writes nothing. It exits with code 1 if the replica set has stopped because
PostgreSQL has lost commits.`,
		Example: `  switchyard postgres check --postgres-url postgres://switchyard@db/switchyard
  switchyard postgres check --postgres-schema switchyard_s2 -o json`,
	}
	t := newTarget(a, c)
	c.RunE = func(c *cobra.Command, _ []string) error {
		if err := t.connect(c); err != nil {
			return err
		}
		defer t.db.Close()
		v, err := call(c.Context(), t, t.examine)
		if err != nil {
			return err
		}
		if err := t.print(v); err != nil || v.Stopped == "" {
			return err
		}
		return cli.Exitf(cli.ExitFailed, "the replica set has stopped because PostgreSQL has lost commits; see docs/postgres.md#lost-commits")
	}
	return c
}

func (t *target) examine(ctx context.Context) (v checkView, err error) {
	v = checkView{Schema: t.schema, NewestVersion: pgdb.Version, Members: []string{}}
	if v.Report, err = t.db.Check(ctx); err != nil || v.Version == 0 {
		return v, err
	}
	v.AdoptID = v.AdoptedBy()
	members, err := t.db.Members(ctx)
	if err != nil {
		return v, err
	}
	sizes, err := t.db.Sizes(ctx)
	if err != nil {
		return v, err
	}
	pin, err := t.db.OldestPin(ctx)
	v.Members, v.Bytes, v.OldestTransaction = cli.Map(members, func(m pgdb.Member) string { return m.ID }), sizes.Total, pin.Holder
	return v, err
}

func (t *target) print(v checkView) error {
	if t.a.JSON() {
		return t.a.PrintJSON(v)
	}
	table := t.a.NewTable()
	field := func(name, value string) { table.Field(name, cli.Printable(value, cli.Unlimited)) }
	onOff := map[bool]string{true: "on", false: "off"}
	field("Location", t.db.String())
	if v.Version == 0 {
		field("Version", "none; the first node creates the tables")
	} else {
		field("Version", fmt.Sprintf("%d of %d", v.Version, v.NewestVersion))
		field("Owner", owner(v.Store))
		field("Cluster ID to adopt it", v.AdoptID)
		field("Running members", cli.OrDash(strings.Join(v.Members, ", ")))
		field("Size", cli.BytesText(uint64(v.Bytes)))
		field("Stopped", cmp.Or(v.Stopped, "no"))
	}
	field("Other stores", strings.Join(v.OtherStores, ", "))
	field("PostgreSQL", strconv.Itoa(v.ServerVersion))
	field("Durability", fmt.Sprintf("fsync %s, full_page_writes %s, synchronous_commit %s", onOff[v.Fsync], onOff[v.FullPageWrites], v.SynchronousCommit))
	field("Standbys", fmt.Sprintf("%d connected, synchronous_standby_names '%s'", v.Standbys, v.StandbyNames))
	field("Oldest transaction", v.OldestTransaction)
	for _, w := range v.Warnings {
		field("Warning", w)
	}
	return table.Flush()
}
