package backupcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

// requestBytes is the size of a request with rows. Nodes accept it whatever their limits.
const requestBytes = 512 << 10

// NewRestoreCommand returns "switchyard restore".
func NewRestoreCommand(a *cli.App) *cobra.Command {
	p := &place{a: a}
	var rate string
	var abort, resume bool
	begin := &v1.RestoreBackupRequest_Begin{}
	c := p.bind(&cobra.Command{
		Use:   "restore [LOCATION] [ID]",
		Short: "Fill a new, empty server or cluster from a backup",
		Long: `Restore the newest backup in LOCATION, or the one named, into a running server
or cluster that has no queues yet. It may have any number of nodes. A cluster
needs another cluster.id than the one in the backup.

Tasks added since the backup are lost, and tasks completed since then run again.
Lease tokens from before are refused. If the backup has API keys, a server that
was open needs one of them afterwards.

The whole backup is verified before anything is changed. If the restore is
interrupted, the nodes refuse clients until you run it again or --abort it.
See docs/backups.md.`,
		Example: `  switchyard restore /var/backups/switchyard --paused
  switchyard restore --resume-queues

  switchyard dev --data look --listen 127.0.0.1:7580      for a look, in another terminal
  switchyard restore DIR --address 127.0.0.1:7580 --without-api-keys`,
		RunE: func(c *cobra.Command, args []string) error {
			switch {
			case abort && resume:
				return cli.Usagef("pass either --abort or --resume-queues")
			case abort:
				return abortRestore(c.Context(), a)
			case resume:
				return resumeQueues(c.Context(), a)
			}
			return p.run(c, args, func(ctx context.Context, ar *archive.Archive, ids []string) error {
				limit, err := parseRate(rate)
				if err := cmp.Or(noMore(ids[min(len(ids), 1):]), err); err != nil {
					return err
				}
				m, err := chooseOne(ctx, ar, ids)
				if err != nil {
					return err
				}
				return p.restore(ctx, ar, m, begin, &backup.Throttle{BytesPerSecond: limit})
			})
		},
	})
	c.Flags().BoolVar(&begin.Paused, "paused", false, "pause all queues, so that no task runs before you resume them")
	c.Flags().BoolVar(&resume, "resume-queues", false, "resume the queues that --paused has paused, and do nothing else")
	c.Flags().BoolVar(&begin.WithoutApiKeys, "without-api-keys", false, "leave out the backup's API keys")
	c.Flags().StringVar(&rate, "rate", "unlimited", "send at most this `SIZE` per second")
	c.Flags().BoolVar(&abort, "abort", false, "delete the rows of an interrupted restore, and let clients in")
	return c
}

func chooseOne(ctx context.Context, ar *archive.Archive, ids []string) (*archive.Manifest, error) {
	entries, err := choose(ctx, ar, ids, true)
	if err != nil {
		return nil, err
	}
	var clusters []string
	for _, e := range entries {
		if m := e.Manifest; m != nil && !slices.Contains(clusters, m.Origin()) {
			clusters = append(clusters, m.Origin())
		}
	}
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
	Paused bool `json:"paused"`
}

func (p *place) restore(ctx context.Context, ar *archive.Archive, m *archive.Manifest, begin *v1.RestoreBackupRequest_Begin, limit *backup.Throttle) error {
	a := p.a
	begin.Id, begin.CheckOnly, begin.Source = m.ID, true, &v1.BackupSource{
		Cluster: m.Cluster, BucketCount: m.BucketCount, FeatureLevel: m.FeatureLevel, Time: timestamppb.New(m.Time), Version: m.Version,
	}
	// The nodes refuse at once, and verifying takes long.
	if err := talk(ctx, a, begin, func(*conversation) error { return nil }); reason.Of(err) == reason.UnknownMethod {
		return cli.Exitf(cli.ExitRefused, "the node at %s runs a version without restores, or a proxy reaches it over HTTP/1.1; upgrade it, or connect directly", a.Address)
	} else if err != nil {
		return err
	}
	// A profile may lead elsewhere than the user thinks.
	ar.Notify(fmt.Sprintf("verifying backup %s, then restoring it into %s", m.ID, a.Address))
	end := p.showProgress("verifying "+m.ID, ar, m.Bytes)
	err := ar.Verify(ctx, m)
	if end(); err != nil {
		return fmt.Errorf("%w; nothing was changed", err)
	}
	var begun bool
	begin.CheckOnly = false
	err = talk(ctx, a, begin, func(c *conversation) error {
		begun = true
		defer p.showProgress("restoring "+m.ID, ar, m.Bytes)()
		err := ar.Read(ctx, m, func(records []byte) error {
			for rows := range slices.Chunk(records, requestBytes) {
				if err := cmp.Or(c.send(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Rows{Rows: rows}}), limit.Wait(ctx, len(rows))); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		return c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: &v1.BackupCounts{Rows: m.Rows}}})
	})
	if code, why := a.Explain(err); err != nil && begun {
		return cli.Exitf(code, "%s; the restore did not finish: run it again, or give up with: %s", why, a.ServerCommand("restore --abort"))
	} else if err != nil {
		return err
	}
	return printRestored(a, m, begin)
}

func printRestored(a *cli.App, m *archive.Manifest, begin *v1.RestoreBackupRequest_Begin) error {
	notes := fmt.Sprintf("Tasks added since %s are lost, and tasks completed since then will run again.", cli.TimeText(&m.Time))
	if m.APIKeys > 0 && !begin.GetWithoutApiKeys() {
		notes += fmt.Sprintf("\nEvery call now needs a credential, such as one of the backup's %s or that of access.root_key_file."+
			"\nRevoke again any key that you have revoked since.", text.Plural(m.APIKeys, "API key"))
	}
	if begin.GetPaused() {
		notes += "\nAll queues are paused. Resume those that were running with: " + a.ServerCommand("restore --resume-queues")
	}
	if a.JSON() {
		fmt.Fprintln(a.Stderr, notes)
	}
	return a.Done(restoredView{viewOf(m), begin.GetPaused()}, "restored backup %s: %s\n%s", m.ID, contents(m), notes)
}

// conversation is a call of RestoreBackup.
type conversation struct {
	stream     v1.BackupService_RestoreBackupClient
	silence    *time.Timer
	unanswered int
}

// talk begins a restore, and calls fn once the node has accepted it.
func talk(ctx context.Context, a *cli.App, begin *v1.RestoreBackupRequest_Begin, fn func(*conversation) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	return a.WithBackups(func(client v1.BackupServiceClient) (err error) {
		c := &conversation{silence: time.AfterFunc(maxSilence, func() { cancel(errSilent) })}
		defer c.silence.Stop()
		if c.stream, err = client.RestoreBackup(ctx); err == nil {
			err = c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: begin}})
		}
		if err == nil {
			err = fn(c)
		}
		if err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		_, _ = c.stream.Recv() // The outcome is known, but a call that is cancelled would be audited as failed.
		return nil
	})
}

// send sends a request, and returns when no earlier one lacks its response. So the node never has many waiting.
func (c *conversation) send(req *v1.RestoreBackupRequest) error { return c.exchange(req, 1) }

// ask sends a request, and waits for its response.
func (c *conversation) ask(req *v1.RestoreBackupRequest) error { return c.exchange(req, 0) }

func (c *conversation) exchange(req *v1.RestoreBackupRequest, mayRemain int) error {
	c.silence.Reset(maxSilence)
	defer c.silence.Stop()
	err := c.stream.Send(req)
	if errors.Is(err, io.EOF) { // The node has ended the call, and says why after its responses.
		err, mayRemain = nil, 0
	}
	for c.unanswered++; err == nil && c.unanswered > mayRemain; c.unanswered-- {
		_, err = c.stream.Recv()
	}
	return err
}

func abortRestore(ctx context.Context, a *cli.App) error {
	ctx, cancel := context.WithTimeout(ctx, maxSilence)
	defer cancel()
	return explain(a, a.WithBackups(func(client v1.BackupServiceClient) error {
		resp, err := client.AbortRestore(ctx, &v1.AbortRestoreRequest{})
		switch v := map[string]string{"aborted": resp.GetId()}; {
		case err != nil:
			return err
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
