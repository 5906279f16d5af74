package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/base/textfile"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

const (
	locationVariable = "SWITCHYARD_BACKUP_LOCATION"
	keyVariable      = "SWITCHYARD_BACKUP_KEY_FILE"
)

// NewBackupCommand returns "switchyard backup".
func NewBackupCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup",
		Short: "Back up a running server or cluster, and manage backups",
		Long: `A backup has all queues, tasks, schedules, namespaces and API keys as of one
moment. It is fetched over the network while clients keep working.

LOCATION is a directory or s3://BUCKET/PREFIX, and defaults to
$` + locationVariable + `. S3 uses AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
AWS_REGION and AWS_ENDPOINT_URL, a profile or a role. See docs/backups.md.`,
		Example: `  switchyard backup create /var/backups/switchyard
  switchyard backup list /var/backups/switchyard
  switchyard backup prune /var/backups/switchyard --keep-last 7`,
	}
	return cli.AsGroup(c, newCreateCommand(a), newListCommand(a), newVerifyCommand(a), newPruneCommand(a), newKeyCommand(a), NewRestoreCommand(a))
}

// place is what the commands need in order to open an archive.
type place struct {
	a        *cli.App
	c        *cobra.Command
	keyFile  string
	progress bool
}

// bind adds the flags of commands that read or write rows.
func (p *place) bind(c *cobra.Command) *cobra.Command {
	p.c = c
	c.Flags().StringVar(&p.keyFile, "key-file", "", "`FILE` with the encryption key (default $"+keyVariable+")")
	c.Flags().BoolVar(&p.progress, "progress", false, "show progress even if standard error is not a terminal")
	return c
}

// open returns the archive that the first argument names, and the other arguments. With a default location, that argument may be
// left out even before an ID.
func (p *place) open(args []string) (_ *archive.Archive, ids []string, err error) {
	name := p.a.Getenv(locationVariable)
	if len(args) > 0 && (name == "" || !archive.IsID(args[0])) {
		name, args = args[0], args[1:]
	} else if name == "" {
		return nil, nil, cli.Usagef("name a directory or s3://BUCKET/PREFIX, or set %s", locationVariable)
	}
	ar := &archive.Archive{Notify: func(text string) { fmt.Fprintln(p.a.Stderr, "switchyard: "+cli.Printable(text, cli.Unlimited)) }}
	if name, err = textfile.ExpandHome(name); err == nil {
		ar.Location, err = archive.Locate(name, p.a.Getenv, ar.Notify)
	}
	if err != nil {
		return nil, nil, cli.Usagef("%w", err)
	}
	if p.c != nil && !p.c.Flags().Changed("key-file") {
		p.keyFile = p.a.Getenv(keyVariable)
	}
	if p.keyFile != "" {
		text, err := textfile.Read(p.keyFile)
		if err == nil {
			ar.Key, err = archive.ParseKey(text)
		}
		if err != nil {
			return nil, nil, cli.Usagef("cannot use the key in %s: %w; \"switchyard backup key FILE\" creates one", p.keyFile, err)
		}
	}
	return ar, args, nil
}

// run opens the archive for fn, stops fn at a signal, and gives the errors of archives their exit codes.
func (p *place) run(c *cobra.Command, args []string, fn func(ctx context.Context, ar *archive.Archive, ids []string) error) error {
	ar, ids, err := p.open(args)
	if err != nil {
		return err
	}
	ctx, _, stop := cli.Interrupts(c.Context())
	defer stop()
	var file *os.PathError
	switch err := fn(ctx, ar, ids); {
	case errors.Is(err, archive.ErrNotFound):
		return &cli.ExitError{Code: cli.ExitNotFound, Err: err}
	case errors.Is(err, archive.ErrDamaged) || errors.Is(err, archive.ErrRefused):
		return &cli.ExitError{Code: cli.ExitRefused, Err: err}
	case errors.Is(err, os.ErrPermission) && errors.As(err, &file) && strings.HasPrefix(file.Path, ar.Location.String()):
		return fmt.Errorf("%w; run this as the user who makes the backups, who must own everything in %s", err, ar.Location)
	default:
		return err
	}
}

// showProgress shows how many bytes of rows have passed, of a total if that is not 0, until end is called.
func (p *place) showProgress(verb string, ar *archive.Archive, total int64) (end func()) {
	began := time.Now()
	return p.a.StartProgress(p.progress, time.Second, 500*time.Millisecond, func() string {
		done := ar.Progress.Load()
		line := verb + ": " + size(done)
		if total > 0 {
			line += fmt.Sprintf(" of %s (%d %%)", size(total), 100*done/total)
		}
		return fmt.Sprintf("%s, %s/s", line, size(int64(float64(done)/time.Since(began).Seconds())))
	}).End
}

// parseRate reads the value of --rate, in bytes per second. 0 means no limit.
func parseRate(text string) (int64, error) {
	if input.Is(text, "unlimited") {
		return 0, nil
	}
	rate, err := input.Size[int64](strings.TrimSuffix(strings.TrimSpace(text), "/s"))
	if err != nil || rate != 0 && rate < backup.MinRate {
		return 0, cli.Usagef("--rate is %.40q; use a size per second of at least 64KiB, such as 32MiB, or unlimited", text)
	}
	return rate, nil
}

func size(n int64) string { return cli.BytesText(uint64(max(n, 0))) }

// backupView is a backup in JSON output. Error is set if it cannot be used.
type backupView struct {
	ID           string     `json:"id"`
	Time         *time.Time `json:"time"`
	Cluster      string     `json:"cluster"`
	Store        string     `json:"store"`
	Version      string     `json:"version"`
	FeatureLevel uint32     `json:"feature_level"`
	BucketCount  uint32     `json:"bucket_count"`
	Encrypted    bool       `json:"encrypted"`
	Tasks        int64      `json:"tasks"`
	KeptTasks    int64      `json:"kept_tasks,omitempty"`
	Queues       int64      `json:"queues"`
	APIKeys      int64      `json:"api_keys"`
	Rows         int64      `json:"rows"`
	Bytes        int64      `json:"bytes"`
	StoredBytes  int64      `json:"stored_bytes"`
	AddedBytes   int64      `json:"added_bytes"`
	RestoredFrom string     `json:"restored_from,omitempty"`
	Error        string     `json:"error,omitempty"`
}

func viewOf(m *archive.Manifest) backupView {
	return backupView{
		ID: m.ID, Time: &m.Time, Cluster: m.Cluster, Store: m.Store, Version: m.Version, FeatureLevel: m.FeatureLevel, BucketCount: m.BucketCount, Encrypted: m.Encrypted(),
		Tasks: m.Tasks, KeptTasks: m.Kept, Queues: m.Queues, APIKeys: m.APIKeys, Rows: m.Rows, Bytes: m.Bytes, StoredBytes: m.Stored, AddedBytes: m.Added,
		RestoredFrom: m.RestoredFrom,
	}
}

func viewEntry(e archive.Entry) backupView {
	v := backupView{ID: e.ID}
	if e.Manifest != nil {
		v = viewOf(e.Manifest)
	}
	if e.Err != nil {
		v.Error = e.Err.Error()
	}
	return v
}

func contents(m *archive.Manifest) string {
	all := text.Plural(m.Tasks, "task") + " in " + text.Plural(m.Queues, "queue")
	if m.Kept > 0 {
		all += " and " + text.Plural(m.Kept, "ended task") + " in history"
	}
	return all
}

func newKeyCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "key FILE",
		Short: "Create a key for encrypting backups",
		Long: `Write a random key to a new file. Pass the file to the other commands with
--key-file. Keep a copy elsewhere: without it, the backups cannot be read.`,
		Example: "  switchyard backup key backup.key",
		Args:    cli.ExactArgs("FILE"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.OpenFile(args[0], os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if errors.Is(err, os.ErrExist) {
				return cli.Exitf(cli.ExitRefused, "%s exists, and backups may depend on it; choose another name", args[0])
			} else if err != nil {
				return err
			}
			_, err = fmt.Fprintln(f, archive.NewKeyText())
			if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
				return errors.Join(err, os.Remove(args[0]))
			}
			return a.Done(map[string]string{"file": args[0]}, "wrote a key to %s; keep a copy elsewhere, because backups cannot be read without it", cli.Printable(args[0], cli.Unlimited))
		},
	}
}

// noMore refuses arguments beyond those that a command takes.
func noMore(extra []string) error {
	if len(extra) > 0 {
		return cli.Usagef("unexpected argument %q", strings.Join(extra, " "))
	}
	return nil
}
