package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// attempts is how often a backup begins if nodes stop while it runs.
	attempts = 4
	// maxSilence is how long a node may take for its next message. It gives up sooner by itself, unless it is frozen.
	maxSilence = 2 * time.Minute
)

var errSilent = cli.Exitf(cli.ExitUnavailable, "the node has not answered for %v", maxSilence)

func newCreateCommand(a *cli.App) *cobra.Command {
	p := &place{a: a}
	var rate string
	var full, newKey bool
	c := p.bind(&cobra.Command{
		Use:   "create [LOCATION]",
		Short: "Make a backup",
		Long: `Make a backup that has everything acknowledged before the command began.

It reads all rows, compares them with the previous backup in LOCATION, and
stores only what has changed. If it is interrupted, earlier backups are
unaffected. It needs the admin right.`,
		Example: `  switchyard backup create /var/backups/switchyard
  switchyard backup create s3://backups/switchyard --key-file backup.key`,
		RunE: func(c *cobra.Command, args []string) error {
			return p.run(c, args, func(ctx context.Context, ar *archive.Archive, extra []string) error {
				limit, err := parseRate(rate)
				if err := cmp.Or(noMore(extra), err); err != nil {
					return err
				}
				return p.create(ctx, ar, full, newKey, limit)
			})
		},
	})
	c.Flags().StringVar(&rate, "rate", "16MiB", "read at most this `SIZE` per second, or unlimited")
	c.Flags().BoolVar(&full, "full", false, "store all rows again, without reading the previous backup")
	c.Flags().BoolVar(&newKey, "new-key", false, "allow another key than that of the previous backup, or none")
	return c
}

func (p *place) create(ctx context.Context, ar *archive.Archive, full, newKey bool, rate int64) error {
	a, began := p.a, time.Now()
	// A wrong address or credential is reported before the location is touched.
	state, err := v1.NewBackupServiceClient(a.Admin()).DescribeBackups(ctx, &v1.DescribeBackupsRequest{})
	if err != nil {
		if reason.Of(err) == reason.AccessDenied {
			return cli.Exitf(cli.ExitRefused, "a backup needs the \"admin\" right, which this credential does not have")
		}
		return explain(a, err)
	}
	for _, id := range state.GetMissingHistory() {
		ar.Notify(fmt.Sprintf("warning: the history of backup %s is not fully restored yet; keep that backup, because this one lacks some payloads of kept tasks", cli.Printable(id, 80)))
	}
	earlier, err := ar.List(ctx)
	if err != nil && !errors.Is(err, archive.ErrNotFound) {
		return err
	}
	var previous *archive.Manifest
	for _, e := range earlier {
		previous = cmp.Or(e.Manifest, previous)
	}
	// Prunes would soon leave only backups that are not encrypted, or whose key nobody has kept.
	if previous != nil && previous.Encrypted() && previous.Key != ar.Key.ID() && !newKey {
		return cli.Exitf(cli.ExitRefused, "the last backup in %s is encrypted with a key that was not given; pass it with --key-file, or change it with --new-key", ar.Location)
	}
	if rate > 0 {
		yield()
	}
	var m *archive.Manifest
	for attempt, pause := 1, pace.Doubling(2*time.Second, 10*time.Second); ; attempt++ {
		end := p.showProgress("backing up", ar, 0)
		var err error
		var brokeOff bool
		m, err = ar.Create(ctx, full, func(ctx context.Context, add func([]byte) error) (s archive.Source, n archive.Counts, err error) {
			err = a.WithBackups(func(client v1.BackupServiceClient) error {
				err := fetch(ctx, client, rate, &s, &n, add)
				brokeOff = status.Code(err) == codes.Unavailable && !s.Time.IsZero() || errors.Is(err, errSilent)
				return err
			})
			return s, n, err
		})
		if end(); err == nil {
			break
		}
		// The node has tried for long enough to take the snapshots. Only their loss is worth a new start, and the node
		// that lost them may still be down at the next one.
		if _, why := a.Explain(err); attempt < attempts && (brokeOff || attempt > 1 && status.Code(err) == codes.Unavailable) {
			ar.Notify("starting again: " + why)
		} else {
			return err
		}
		if !pause.Sleep(ctx) {
			return ctx.Err()
		}
	}
	all := append(slices.Clip(earlier), archive.Entry{ID: m.ID, Manifest: m})
	remark(ar, all, previous, m)
	err = a.Done(viewOf(m), "created backup %s: %s, %s; wrote %s to %s in %s",
		m.ID, contents(m), size(m.Bytes), size(m.Added), cli.Printable(ar.Location.String(), cli.Unlimited), text.Duration(time.Since(began).Round(100*time.Millisecond)))
	return cmp.Or(err, record(ctx, a, ar, m, archive.Unrestored(all, m)))
}

// remark tells what is odd about the step from the previous backup, which may be nil, to a new one.
func remark(ar *archive.Archive, all []archive.Entry, previous, m *archive.Manifest) {
	switch {
	case previous == nil:
	case archive.Stores(all)[previous.Origin()] != m:
		ar.Notify(fmt.Sprintf("the previous backup, with %s, is of another store (%s); prune keeps the backups of each", contents(previous), previous.Origin()))
	case m.Time.Before(previous.Time):
		ar.Notify(fmt.Sprintf("the previous backup, %s, bears a later time, so a node's clock is or was wrong; this one counts as the newest", previous.ID))
	}
}

// fetch receives a backup.
func fetch(ctx context.Context, client v1.BackupServiceClient, rate int64, s *archive.Source, n *archive.Counts, add func([]byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(maxSilence, func() { cancel(errSilent) })
	defer silence.Stop()
	stream, err := client.CreateBackup(ctx, &v1.CreateBackupRequest{BytesPerSecond: rate})
	if err != nil {
		return err
	}
	var counts *v1.BackupCounts
	census := backup.NewCensus()
	err = cli.EachOf(stream, func(resp *v1.CreateBackupResponse) error {
		silence.Stop()
		defer silence.Reset(maxSilence)
		if from := resp.GetSource(); from != nil {
			*s = archive.Source{Time: from.GetTime().AsTime(), Cluster: from.GetCluster(), Store: from.GetStore(),
				BucketCount: from.GetBucketCount(), FeatureLevel: from.GetFeatureLevel(), Version: from.GetVersion(), RestoredFrom: from.GetRestoredFrom()}
		}
		counts = resp.GetCounts()
		s.OldestQueue = backup.OldestQueue(resp.GetRows(), s.OldestQueue)
		return cmp.Or(add(resp.GetRows()), census.Add(resp.GetRows()))
	})
	if err == nil && counts == nil {
		err = errors.New("the node ended the backup early")
	}
	s.SequenceCeiling = census.SequenceCeiling
	*n = archive.Counts{Rows: counts.GetRows(), Tasks: counts.GetTasks(), Queues: counts.GetQueues(), APIKeys: counts.GetApiKeys(),
		Kept: census.Kept, ByQueue: census.Tasks}
	return cmp.Or(context.Cause(ctx), err)
}

// record tells the cluster of a backup, for its metrics, and of one that waits to be restored, which may be nil.
func record(ctx context.Context, a *cli.App, ar *archive.Archive, m, unrestored *archive.Manifest) error {
	_, err := v1.NewBackupServiceClient(a.Admin()).RecordBackup(ctx, &v1.RecordBackupRequest{Backup: &v1.RecordedBackup{
		Id: m.ID, Time: timestamppb.New(m.Time), Location: fmt.Sprintf("%.250s", strings.ToValidUTF8(ar.Location.String(), "?")), Bytes: m.Bytes,
		Unrestored: cmp.Or(unrestored, &archive.Manifest{}).ID,
	}})
	if err == nil {
		return nil
	}
	_, why := a.Explain(err)
	if why = "the backup is complete, but the metrics do not show it: " + why; reason.Of(err) == reason.FeatureNotEnabled {
		ar.Notify(why)
		return nil
	}
	return cli.Exitf(cli.ExitPartly, "%s", why)
}

// explain says what it means that a node lacks the service.
func explain(a *cli.App, err error) error {
	if reason.Of(err) == reason.UnknownMethod {
		return cli.Exitf(cli.ExitRefused, "the node at %s runs a version without backups; upgrade it, or stop it and copy its data directory", a.Address)
	}
	return err
}
