package backupcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

type prunedView struct {
	Removed    []string `json:"removed"`
	Kept       []string `json:"kept"`
	FreedBytes int64    `json:"freed_bytes"`
	DryRun     bool     `json:"dry_run"`
}

func newPruneCommand(a *cli.App) *cobra.Command {
	p := &place{a: a}
	var last int
	var within time.Duration
	var dryRun bool
	c := p.bind(&cobra.Command{
		Use:   "prune [LOCATION] [ID...]",
		Short: "Remove old backups",
		Long: `Remove the named backups, and those that neither --keep-last nor --keep-within
keeps. Then delete the files that no backup needs, including those of
interrupted ones.

The backups of each store count separately, and its newest is removed only by
name. A cluster that starts again without its data is another store; one that
was upgraded, grown or restored is the same. A backup that is being read stays.
Nothing is removed if the newest backup is damaged, or another that would stay
lacks files. An older backup with a damaged manifest gets a warning, and stays
until you name it.`,
		Example: `  switchyard backup prune /var/backups/switchyard --keep-last 7
  switchyard backup prune s3://backups/switchyard --keep-within 30d --dry-run`,
		RunE: func(c *cobra.Command, args []string) error {
			return p.run(c, args, func(ctx context.Context, ar *archive.Archive, ids []string) error {
				r := archive.Retention{Remove: ids, Last: last}
				switch {
				case c.Flags().Changed("keep-last") && last < 1 || c.Flags().Changed("keep-within") && within <= 0:
					return cli.Usagef("--keep-last and --keep-within must be positive")
				case within > 0:
					r.Last = max(last, 1)
					r.Within = within
					r.Now = time.Now()
				case last == 0 && len(ids) == 0:
					return cli.Usagef("say what to keep with --keep-last or --keep-within, or name the backups to remove")
				}
				end := p.showProgress("verifying the newest backup", ar, 0)
				pruned, err := ar.Prune(ctx, r, dryRun)
				if end(); err != nil {
					return err
				}
				return printPruned(a, pruned, dryRun)
			})
		},
	})
	c.Flags().IntVar(&last, "keep-last", 0, "keep the newest `N` backups")
	c.Flags().DurationVar(&within, "keep-within", 0, "keep the backups that are younger than this")
	c.Flags().BoolVar(&dryRun, "dry-run", false, "show what would be removed")
	return c
}

func printPruned(a *cli.App, p archive.Pruned, dryRun bool) error {
	ids := func(all []archive.Entry) []string {
		return append([]string{}, cli.Map(all, func(e archive.Entry) string { return e.ID })...)
	}
	v := prunedView{ids(p.Removed), ids(p.Kept), p.Bytes, dryRun}
	removed, freed, kept := "removed", "freed", "kept"
	if dryRun {
		removed, freed, kept = "would remove", "would free", "keep"
	}
	var lines string
	for _, id := range v.Removed {
		lines += fmt.Sprintln(removed, id)
	}
	return a.Done(v, "%s%s %s and %s %s", lines, freed, size(p.Bytes), kept, text.Plural(len(v.Kept), "backup"))
}
