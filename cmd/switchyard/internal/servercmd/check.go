package servercmd

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
	"github.com/switchyard-dev/switchyard/server"
)

func NewCheckCommand(a *cli.App) *cobra.Command {
	var repair, yes bool
	c := &cobra.Command{
		Use:   "check DIR",
		Short: "Check a data directory for corruption",
		Long: `Verify every checksum in a server's data directory: the write-ahead log, the Raft
term and vote, and the row and snapshot tables. The check is read-only. It exits
with code 1 on damage, or on a format that this version cannot read. An
incomplete write at the end of the log is normal after a power failure; the
server removes it at startup.

--repair truncates the log where the damage begins. Everything acknowledged
after that point is LOST. The removed part is saved in .bad files. If you have a
backup, restore it instead. Stop the server first. Cluster nodes cannot be
repaired this way: the other members rebuild them.

This command is only for data directories. For data in PostgreSQL, see
"switchyard postgres check".`,
		Example: `  switchyard check ./switchyard-data
  switchyard check ./switchyard-data --repair`,
		Args: cli.ExactArgs("DIR"),
		RunE: func(_ *cobra.Command, args []string) error {
			dir, noLog := findLog(args[0])
			data := args[0]
			if noLog == nil {
				data = filepath.Join(dir, "..")
			}
			// This comes first, because files of a later version can look damaged, or be elsewhere.
			format, err := server.CheckDataFormat(data)
			if err != nil {
				return reportFormat(a, dir, format, err)
			}
			if noLog != nil {
				return noLog
			}
			log, err := raftengine.CheckLog(dir)
			if err != nil {
				return err
			}
			report := newChecked(log, format)
			// A log that is given by itself need not be in a data directory.
			if dir != filepath.Clean(args[0]) && !format.NeedsMigration {
				report.MetaDamage = raftengine.CheckMeta(data)
			}
			if err := wal.CheckStable(dir, nil, log.LastIndex > 0); errors.Is(err, wal.ErrCorrupt) {
				report.VoteDamage = err.Error()
			} else if err != nil {
				return err
			}
			if report.RowsDamage, report.SnapshotDamage, err = raftengine.CheckTables(dir); err != nil {
				return err
			}
			// Cutting the log would not make damaged rows usable.
			if repair && !log.OK && report.RowsDamage == "" {
				return repairLog(a, dir, log, yes)
			}
			logOK := log.OK
			log.OK = logOK && report.VoteDamage == "" && report.RowsDamage == "" && report.SnapshotDamage == "" && report.MetaDamage == ""
			if err := printCheck(a, report); err != nil {
				return err
			}
			switch {
			case report.RowsDamage != "":
				return cli.Exitf(cli.ExitFailed, "the rows are damaged, and this command cannot repair them; see docs/recovery.md#a-table-of-the-rows-is-damaged")
			case !logOK:
				return cli.Exitf(cli.ExitFailed, "the log is damaged; see docs/recovery.md")
			case report.VoteDamage != "":
				return cli.Exitf(cli.ExitFailed, "the Raft term and vote are damaged, and --repair cannot restore them; see docs/recovery.md")
			case report.MetaDamage != "":
				return cli.Exitf(cli.ExitFailed, "a server cannot start without an intact meta.json; see docs/recovery.md")
			case report.SnapshotDamage != "":
				return cli.Exitf(cli.ExitFailed, "the snapshot is damaged; see docs/recovery.md#a-table-of-the-rows-is-damaged")
			}
			return nil
		},
	}
	c.Flags().BoolVar(&repair, "repair", false, "truncate a damaged log; everything after the damage is lost")
	c.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return c
}

// checked is the result of a check. OK covers the whole directory.
type checked struct {
	*wal.Report
	// VoteDamage describes damage to the Raft term and vote, if any.
	VoteDamage string `json:"vote_damage,omitempty"`
	// RowsDamage, SnapshotDamage and MetaDamage say the same about the rows, the newest snapshot and meta.json.
	RowsDamage     string `json:"rows_damage,omitempty"`
	SnapshotDamage string `json:"snapshot_damage,omitempty"`
	MetaDamage     string `json:"meta_damage,omitempty"`
	// Level, WrittenBy and NeedsMigration are as in server.DataFormat. Unsupported says why this version cannot use the data.
	Level          int    `json:"level,omitempty"`
	WrittenBy      string `json:"written_by,omitempty"`
	NeedsMigration bool   `json:"needs_migration"`
	Unsupported    string `json:"unsupported,omitempty"`
}

func newChecked(log *wal.Report, f server.DataFormat) *checked {
	return &checked{Report: log, Level: f.Level, WrittenBy: f.WrittenBy, NeedsMigration: f.NeedsMigration}
}

// reportFormat ends the check of a directory that this version cannot use, with the error that a server would give.
func reportFormat(a *cli.App, log string, format server.DataFormat, refusal error) error {
	if a.JSON() {
		report := newChecked(&wal.Report{Dir: log}, format)
		report.Unsupported = refusal.Error()
		if err := a.PrintJSON(report); err != nil {
			return err
		}
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: refusal}
}

// format describes the format for people, if it is known.
func (r *checked) format() string {
	if r.Level == 0 {
		return ""
	}
	text := fmt.Sprintf("feature level %d, last used by Switchyard %s", r.Level, cli.Printable(r.WrittenBy, 80))
	if r.NeedsMigration && r.Level > int(feature.First) {
		text += "; its migration has begun, and continues when the server runs"
	} else if r.NeedsMigration {
		text += "; the next start migrates it, after which earlier versions cannot open it"
	}
	return text
}

// findLog returns the directory of the log: dir itself, or one below it.
func findLog(dir string) (string, error) {
	for _, pattern := range []string{"*.seg", "log/*.seg"} {
		found, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			return "", cli.Usagef("%q: %w", dir, err)
		}
		if len(found) > 0 {
			return filepath.Dir(found[0]), nil
		}
	}
	return "", cli.Exitf(cli.ExitNotFound, "no log found in %s; use the data directory of a server", dir)
}

func printCheck(a *cli.App, r *checked) error {
	if a.JSON() {
		return a.PrintJSON(r)
	}
	t := a.NewTable()
	t.Field("Log", r.Dir)
	state := "intact"
	switch {
	case r.Damage != "":
		state = "damaged"
	case r.VoteDamage != "":
		state = "damaged: the Raft term and vote; the log is intact"
	case r.RowsDamage != "":
		state = "damaged: the rows; the log is intact"
	case r.MetaDamage != "":
		state = "damaged: meta.json; the log is intact"
	case r.SnapshotDamage != "":
		state = "damaged: the snapshot; the log is intact"
	case r.TornBytes > 0:
		state = fmt.Sprintf("intact; an incomplete write of %s at the end will be removed", text.Plural(r.TornBytes, "byte"))
	case !r.Clean:
		state = "intact; it is in use, or was not closed cleanly"
	}
	t.Field("State", state)
	t.Field("Format", r.format())
	t.Field("Damage", r.Damage)
	t.Field("Vote", r.VoteDamage)
	t.Field("Rows", r.RowsDamage)
	t.Field("Snapshot", r.SnapshotDamage)
	t.Field("Meta", r.MetaDamage)
	t.Field("Entries", fmt.Sprintf("%d to %d", r.FirstIndex, r.LastIndex))
	t.Field("Files", fmt.Sprintf("%s, %s", text.Count(len(r.Segments)), text.Plural(r.Bytes, "byte")))
	return t.Flush()
}

func repairLog(a *cli.App, dir string, r *wal.Report, yes bool) error {
	if err := raftengine.MayTruncateLog(dir); err != nil {
		return cli.Exitf(cli.ExitRefused, "%w; start the node anyway and the other members will rebuild it; if they are lost, see: switchyard recover --help", err)
	}
	question := fmt.Sprintf("%s\nTruncate the log there? Everything acknowledged after that point will be lost.", r.Damage)
	if err := a.Confirm(yes, question); err != nil {
		return err
	}
	done, err := wal.Repair(dir, nil)
	if err != nil {
		return err
	}
	if a.JSON() {
		return a.PrintJSON(done)
	}
	fmt.Fprintf(a.Stdout, "Truncated the log after entry %d.\n", done.LastIndex)
	for _, f := range done.Moved {
		fmt.Fprintf(a.Stdout, "The removed part is in %s\n", f)
	}
	return nil
}
