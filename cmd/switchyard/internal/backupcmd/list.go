package backupcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

func newListCommand(a *cli.App) *cobra.Command {
	p := &place{a: a}
	return &cobra.Command{
		Use:   "list [LOCATION]",
		Short: "List backups",
		Long: `List the complete backups in LOCATION, the oldest first. It needs neither a
server nor the key.

SIZE is that of the rows. ADDED is what the backup wrote, after compression.`,
		Example: "  switchyard backup list /var/backups/switchyard",
		RunE: func(c *cobra.Command, args []string) error {
			return p.run(c, args, func(ctx context.Context, ar *archive.Archive, extra []string) error {
				if err := noMore(extra); err != nil {
					return err
				}
				all, err := ar.List(ctx)
				if err != nil {
					return err
				}
				return printList(a, ar, all)
			})
		},
	}
}

// keptText cannot tell an older backup from one without history.
func keptText(m *archive.Manifest) string {
	if m.Kept == 0 {
		return "-"
	}
	return text.Count(m.Kept)
}

func printList(a *cli.App, ar *archive.Archive, all []archive.Entry) error {
	if a.JSON() || len(all) == 0 {
		return a.Done(append([]backupView{}, cli.Map(all, viewEntry)...), "%s has no backups", cli.Printable(ar.Location.String(), cli.Unlimited))
	}
	t := a.NewTable("ID", "TIME", "CLUSTER/STORE", "QUEUES", "TASKS", "SIZE", "ADDED", "ENCRYPTED", "KEPT TASKS")
	for _, e := range all {
		if m := e.Manifest; m != nil {
			t.Row(m.ID, cli.TimeText(&m.Time), cli.Printable(m.Origin(), 80), text.Count(m.Queues), text.Count(m.Tasks), size(m.Bytes), size(m.Added),
				map[bool]string{true: "yes", false: "no"}[m.Encrypted()], keptText(m))
		} else {
			t.Row(e.ID, "-", "-", "-", "-", "-", "-", "-", "-")
			defer ar.Notify(e.Err.Error())
		}
	}
	return t.Flush()
}

func newVerifyCommand(a *cli.App) *cobra.Command {
	p := &place{a: a}
	var all bool
	c := p.bind(&cobra.Command{
		Use:   "verify [LOCATION] [ID...]",
		Short: "Check that backups are whole",
		Long: `Read every byte of the newest backup, or of those named, and compare it with
its checksum. It needs no server. The exit code is 4 if a backup is damaged or
cannot be read with the key.`,
		Example: `  switchyard backup verify /var/backups/switchyard
  switchyard backup verify s3://backups/switchyard --all --key-file backup.key`,
		RunE: func(c *cobra.Command, args []string) error {
			return p.run(c, args, func(ctx context.Context, ar *archive.Archive, ids []string) error {
				if all && len(ids) > 0 {
					return cli.Usagef("pass either --all or IDs")
				}
				entries, err := choose(ctx, ar, ids, all)
				if err != nil {
					return err
				}
				return p.verify(ctx, ar, entries)
			})
		},
	})
	c.Flags().BoolVar(&all, "all", false, "check all backups")
	return c
}

// choose returns the backups with some IDs, or else all or the newest.
func choose(ctx context.Context, ar *archive.Archive, ids []string, all bool) (entries []archive.Entry, err error) {
	for _, id := range ids {
		m, err := ar.Get(ctx, id)
		if err != nil && !unusable(err) {
			return nil, err
		}
		entries = append(entries, archive.Entry{ID: id, Manifest: m, Err: err})
	}
	if len(ids) > 0 {
		return entries, nil
	}
	if entries, err = ar.List(ctx); err == nil && len(entries) == 0 {
		err = cli.Exitf(cli.ExitNotFound, "%s has no complete backup", ar.Location)
	}
	if err != nil || all {
		return entries, err
	}
	newest := entries[len(entries)-1]
	if len(archive.Current(entries)) > 1 {
		ar.Notify("there are also backups of other stores; see them with \"backup list\", and check them with --all")
	}
	return []archive.Entry{newest}, nil
}

func unusable(err error) bool {
	return errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrRefused)
}

func (p *place) verify(ctx context.Context, ar *archive.Archive, entries []archive.Entry) error {
	var failure error
	for i := range entries {
		e := &entries[i]
		if e.Err == nil {
			e.Err = p.verifyOne(ctx, ar, e.Manifest)
		}
		switch {
		case errors.Is(e.Err, archive.ErrNotFound) && len(entries) > 1: // A prune has removed it since it was listed.
			ar.Notify(e.Err.Error())
		case unusable(e.Err):
			failure = &cli.ExitError{Code: cli.ExitRefused}
			ar.Notify(e.Err.Error())
		case e.Err != nil:
			return e.Err
		case !p.a.JSON():
			fmt.Fprintf(p.a.Stdout, "backup %s is whole: %s, %s\n", e.ID, contents(e.Manifest), size(e.Manifest.Bytes))
		}
	}
	if p.a.JSON() {
		if err := p.a.PrintJSON(cli.Map(entries, viewEntry)); err != nil {
			return err
		}
	}
	return failure
}

func (p *place) verifyOne(ctx context.Context, ar *archive.Archive, m *archive.Manifest) error {
	release, err := ar.Pin(ctx, m)
	if err != nil {
		return err
	}
	defer release()
	defer p.showProgress("verifying "+m.ID, ar, m.Bytes)()
	return ar.Verify(ctx, m)
}
