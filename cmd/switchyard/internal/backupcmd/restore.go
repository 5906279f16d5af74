package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
	row "github.com/switchyard-dev/switchyard/internal/shard/record"
)

// requestBytes is the size of a request with rows. Nodes accept it whatever their limits.
const requestBytes = 512 << 10

// repairTime bounds the repair of one partition, which reads all of its rows several times.
const repairTime = time.Hour

// diagnosisTime bounds the search for the cause of an error.
const diagnosisTime = 5 * time.Second

// restoreOptions are the flags of the command.
type restoreOptions struct {
	*place
	begin                         v1.RestoreBackupRequest_Begin
	rate, queue                   string
	abort, resume, salvage, again bool
}

// NewRestoreCommand returns "switchyard restore", which is also "switchyard backup restore".
func NewRestoreCommand(a *cli.App) *cobra.Command {
	o := &restoreOptions{place: &place{a: a}}
	c := o.bind(&cobra.Command{
		Use:   "restore [LOCATION] [ID]",
		Short: "Fill a new server or cluster, or one queue, from a backup",
		Long: `Restore the newest backup in LOCATION, or the one named, into a running server
or cluster that has no tasks yet. It may have any number of nodes. A cluster
needs another cluster.id than the one in the backup.

Tasks added since the backup are lost, and tasks completed since then run again.
Later signals, answers and cancellations are lost too, so repeat them. Lease
tokens from before are refused. If the backup has API keys, a server that was
open needs one of them afterwards.

The whole backup is verified before anything is changed. If the restore is
interrupted, the nodes refuse clients until you run it again or --abort it.

The payloads of kept tasks come last, when the nodes already serve clients. If
that part is interrupted, work goes on, and running it again brings the rest.

With --queue, only the tasks of that queue are added, to a server or cluster
that is in use. Running it twice adds nothing twice. See docs/restore.md.`,
		Example: `  switchyard restore /var/backups/switchyard --frozen
  switchyard restore --resume-queues
  switchyard restore /var/backups/switchyard --queue mail

  switchyard dev --data look --listen 127.0.0.1:7580      for a look, in another terminal
  switchyard restore DIR --address 127.0.0.1:7580 --without-api-keys`,
		RunE: func(c *cobra.Command, args []string) error { return o.runE(c, args) },
	})
	f := c.Flags()
	f.BoolVar(&o.begin.Frozen, "frozen", false, "pause all queues, and let nothing expire or come due until you resume them")
	f.BoolVar(&o.begin.Paused, "paused", false, "pause the queues; times to live and schedules keep running")
	f.BoolVar(&o.resume, "resume-queues", false, "undo --frozen or --paused, and do nothing else")
	f.BoolVar(&o.begin.WithoutApiKeys, "without-api-keys", false, "leave out the backup's API keys")
	f.BoolVar(&o.salvage, "salvage", false, "restore what is left of a damaged backup, and list what is lost")
	f.StringVar(&o.queue, "queue", "", "add only the tasks of this `QUEUE`, to a server that is in use")
	f.BoolVar(&o.again, "again", false, "with --queue: also add tasks that an earlier run has restored, if they are gone")
	f.StringVar(&o.rate, "rate", "unlimited", "send at most this `SIZE` per second")
	f.BoolVar(&o.abort, "abort", false, "delete the rows of an interrupted restore, or stop waiting for one, and let clients in")
	return c
}

func (o *restoreOptions) runE(c *cobra.Command, args []string) error {
	one := c.Flags().Changed("queue")
	switch {
	case o.abort && o.resume:
		return cli.Usagef("pass either --abort or --resume-queues")
	case one && o.queue == "", !one && o.again:
		return cli.Usagef("name a queue with --queue")
	case one && (o.abort || o.resume || o.begin.Frozen):
		return cli.Usagef("--queue cannot be combined with --abort, --resume-queues or --frozen")
	case o.abort:
		return abortRestore(c.Context(), o.a)
	case o.resume:
		return resumeQueues(c.Context(), o.a)
	}
	return o.run(c, args, func(ctx context.Context, ar *archive.Archive, ids []string) error {
		limit, err := parseRate(o.rate)
		if err := cmp.Or(noMore(ids[min(len(ids), 1):]), err); err != nil {
			return err
		}
		m, err := chooseOne(ctx, ar, ids)
		if err != nil {
			return err
		}
		release, err := ar.Pin(ctx, m)
		if err != nil {
			return err
		}
		defer release()
		s := &source{place: o.place, ar: ar, m: m, limit: backup.Throttle{BytesPerSecond: limit}, named: len(ids) > 0}
		if o.salvage {
			s.salvage = backup.NewSalvage(m.BucketCount, ar.Census(m))
		}
		return o.start(ctx, s)
	})
}

func (o *restoreOptions) start(ctx context.Context, s *source) error {
	// An older node would ignore the new fields. One that waits for a restore does not list its features.
	if o.queue != "" || o.salvage || o.begin.Frozen {
		resp, err := v1.NewUpgradeServiceClient(o.a.Admin()).DescribeUpgrade(ctx, &v1.DescribeUpgradeRequest{})
		if err != nil {
			return explain(o.a, err)
		} else if resp.GetLevel() < uint32(feature.Fourth) {
			return unlessNoStore(ctx, o.a, cli.Exitf(cli.ExitRefused, "--frozen, --salvage and --queue need feature level %d, but the store is at %d; upgrade all nodes, and run: %s",
				feature.Fourth, resp.GetLevel(), feature.FinishCommand))
		}
	}
	if o.queue != "" {
		return s.restoreQueue(ctx, &v1.RestoreTasksRequest{Namespace: o.a.Namespace, Queue: o.queue, Again: o.again, Paused: o.begin.Paused})
	}
	if o.begin.Paused && !o.begin.Frozen {
		s.ar.Notify("warning: with --paused, tasks and results whose time has run out since the backup are removed at once; --frozen keeps them")
	}
	return s.restore(ctx, &o.begin)
}

// unlessNoStore returns err, unless its cause is that the nodes have no store.
func unlessNoStore(ctx context.Context, a *cli.App, err error) error {
	if reason.Of(err) == reason.RestoreRefused {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnosisTime)
	defer cancel()
	if store, unknown := a.Cluster().DescribeStore(ctx, &v1.DescribeStoreRequest{}); unknown != nil || !cli.NoStore(store) {
		return err
	}
	return cli.Exitf(cli.ExitUnavailable, "the cluster has no store yet, or no node with data answers; if it is new, start all nodes and try again, or without cluster.bootstrap first run: %s", a.ServerCommand("cluster bootstrap"))
}

func chooseOne(ctx context.Context, ar *archive.Archive, ids []string) (*archive.Manifest, error) {
	entries, err := choose(ctx, ar, ids, true)
	if err != nil {
		return nil, err
	}
	clusters := cli.Map(archive.Current(entries), (*archive.Manifest).Origin)
	// The newest could be a nightly backup of the new, empty cluster.
	if len(clusters) > 1 {
		return nil, cli.Exitf(cli.ExitRefused, "%s has backups of several stores (%s); add the ID of one from: switchyard backup list %s",
			ar.Location, strings.Join(clusters, ", "), text.ShellWord(ar.Location.String()))
	}
	newest := entries[len(entries)-1]
	return newest.Manifest, newest.Err
}

type restoredView struct {
	backupView
	Paused bool         `json:"paused"`
	Frozen bool         `json:"frozen"`
	Lost   *backup.Loss `json:"lost,omitempty"`
	// StillFrozen counts the queues that were frozen in the backup.
	StillFrozen int `json:"still_frozen_queues"`
	// HistoryOnly says that an earlier run had restored all but the payloads of kept tasks.
	HistoryOnly bool `json:"history_only"`
}

func (s *source) restore(ctx context.Context, begin *v1.RestoreBackupRequest_Begin) (err error) {
	a, m := s.a, s.m
	begin.Id = m.ID
	begin.CheckOnly = true
	begin.AnyBucketCount = true
	begin.Source = s.backupSource()
	// The nodes refuse at once, and verifying takes long.
	err = talk(ctx, a, begin, func(c *conversation) error {
		if c.last.GetHistoryMayFollow() {
			s.first = &firstStage{}
		}
		return nil
	})
	if reason.Of(err) == reason.RestoreRefused {
		return s.unlessResumed(ctx, err)
	} else if reason.Of(err) == reason.UnknownMethod {
		return cli.Exitf(cli.ExitRefused, "the node at %s runs a version without restores, or a proxy reaches it over HTTP/1.1; upgrade it, or connect directly", a.Address)
	} else if err != nil {
		return unlessNoStore(ctx, a, err)
	}
	// A profile may lead elsewhere than the user thinks.
	s.ar.Notify(fmt.Sprintf("verifying backup %s, then restoring it into %s", m.ID, a.Address))
	if begin.AnyBucketCount, err = s.verify(ctx); err != nil {
		return s.unchanged(err)
	}
	var begun, open bool
	var missing []string
	begin.CheckOnly, begin.SequenceFloor = false, s.sequenceFloor(ctx)
	begin.HistoryFollows = s.first != nil && s.first.Payloads > 0
	// It is one call, because the backup's API keys may lock the caller out of a second.
	err = talk(ctx, a, begin, func(c *conversation) error {
		begun = true
		if err := s.sendRows(ctx, c); err != nil {
			return err
		}
		missing = slices.DeleteFunc(c.last.GetMissingHistory(), func(id string) bool { return id == m.ID })
		if !begin.GetHistoryFollows() {
			return nil
		}
		open = true
		s.ar.Notify(fmt.Sprintf("all live tasks are back, and the nodes serve clients; the payloads of %s follow", text.Plural(s.first.Payloads, "kept task")))
		return s.sendHistory(ctx, c)
	})
	if err != nil && open {
		return s.historyFailed(err)
	}
	if code, why := a.Explain(err); err != nil && begun {
		return cli.Exitf(code, "%s; the restore did not finish: run it again, or give up with: %s", why, a.ServerCommand("restore --abort"))
	} else if err != nil {
		return err
	}
	s.warnOfMissingHistory(missing)
	return s.printRestored(begin)
}

func (s *source) backupSource() *v1.BackupSource {
	m := s.m
	return &v1.BackupSource{Cluster: m.Cluster, BucketCount: m.BucketCount, FeatureLevel: m.FeatureLevel, Time: timestamppb.New(m.Time), Version: m.Version}
}

// send sends any part of the records.
func (s *source) send(ctx context.Context, c *conversation, records []byte) error {
	for some := range slices.Chunk(records, requestBytes) {
		if err := cmp.Or(c.send(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: some}}), s.limit.Wait(ctx, len(some))); err != nil {
			return err
		}
	}
	return nil
}

func countRows(counts *v1.BackupCounts, records []byte) error {
	return row.Each(records, func(row.Record) error {
		counts.Rows++
		return nil
	})
}

func (s *source) sendRows(ctx context.Context, c *conversation) error {
	sent := &v1.BackupCounts{}
	var err error
	if s.first != nil {
		err = s.sendFirstStage(ctx, c, sent)
	} else {
		err = s.read(ctx, "restoring", func(records []byte) error { return cmp.Or(countRows(sent, records), s.send(ctx, c, records)) })
	}
	if err != nil {
		return err
	}
	if s.loss != nil {
		c.timeout = repairTime
		for _, id := range s.salvage.Damaged {
			s.ar.Notify("repairing partition " + id.String())
			if err := c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Repair{Repair: id.Key()}}); err != nil {
				return err
			}
		}
	}
	return c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: sent}})
}

func (s *source) printRestored(begin *v1.RestoreBackupRequest_Begin) error {
	a, m, loss := s.a, s.m, s.loss
	notes := fmt.Sprintf("Tasks added since %s are lost, and tasks completed since then will run again.", cli.TimeText(&m.Time))
	notes += "\nLater signals, answers and cancellations are lost too; see docs/restore.md#what-to-expect-afterwards."
	left := *m
	if loss != nil {
		left.Tasks = m.Tasks - loss.Tasks
		left.Kept = 0 // How many are left is not known.
		left.Queues = m.Queues - loss.UnknownQueues
		left.APIKeys = m.APIKeys - loss.APIKeys
		notes += "\n" + lossText(loss)
		if loss.APIKeys > 0 && left.APIKeys == 0 {
			notes += "\nNo API key is left, so the server may be open to anyone until you create one."
		}
	}
	if left.APIKeys > 0 && !begin.GetWithoutApiKeys() {
		notes += fmt.Sprintf("\nEvery call now needs a credential, such as one of the backup's %s or that of access.root_key_file."+
			"\nRevoke again any key that you have revoked since.", text.Plural(left.APIKeys, "API key"))
	}
	if begin.GetFrozen() {
		notes += "\nAll queues are paused and frozen at that time. What is overdue expires or fires when you run: " + a.ServerCommand("restore --resume-queues")
	} else if begin.GetPaused() {
		notes += "\nAll queues are paused. Resume those that were running with: " + a.ServerCommand("restore --resume-queues")
	}
	if n := s.census.Frozen; n > 0 && !begin.GetFrozen() {
		notes += fmt.Sprintf("\n%s still paused and frozen, as in the backup, until you run: %s", text.Counted(n, "queue is", "queues are"), a.ServerCommand("restore --resume-queues"))
	}
	if a.JSON() {
		fmt.Fprintln(a.Stderr, notes)
	}
	return a.Done(restoredView{viewOf(m), begin.GetPaused() || begin.GetFrozen(), begin.GetFrozen(), loss, s.census.Frozen, false}, "restored backup %s: %s\n%s", m.ID, contents(&left), notes)
}

func abortRestore(ctx context.Context, a *cli.App) error {
	ctx, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	return explain(a, a.WithBackups(func(client v1.BackupServiceClient) error {
		resp, err := client.AbortRestore(ctx, &v1.AbortRestoreRequest{})
		switch v := map[string]string{"aborted": resp.GetId()}; {
		case err != nil:
			return err
		case resp.GetWasWaiting():
			return a.Done(v, "the nodes no longer wait for a restore, and begin without data")
		case len(resp.GetAbandonedHistory()) > 0:
			v["abandoned_history"] = strings.Join(resp.GetAbandonedHistory(), ",")
			return a.Done(v, "the live tasks were back already, so nothing was deleted; kept tasks that lack their payloads stay so until they expire")
		case resp.GetId() == "":
			return a.Done(v, "no restore is in progress; nothing was changed")
		default:
			return a.Done(v, "aborted the restore of backup %s, and deleted its rows", cli.Printable(resp.GetId(), 80))
		}
	}))
}

func resumeQueues(ctx context.Context, a *cli.App) error {
	type name struct {
		Namespace string `json:"namespace"`
		Queue     string `json:"queue"`
	}
	resumed := []name{}
	err := a.WithBackups(func(client v1.BackupServiceClient) error {
		for {
			call, cancel := context.WithTimeout(ctx, maxSilence)
			resp, err := client.ResumeRestored(call, &v1.ResumeRestoredRequest{})
			if cancel(); err != nil || len(resp.GetQueues()) == 0 {
				return err
			}
			for _, q := range resp.GetQueues() {
				resumed = append(resumed, name{q.GetNamespace(), q.GetQueue()})
			}
		}
	})
	if err != nil {
		return explain(a, err)
	}
	return a.Done(map[string][]name{"resumed": resumed}, "resumed %s; any that were paused before the backup stay so", text.Plural(len(resumed), "queue"))
}
