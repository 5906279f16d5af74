package backupcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup"
	"github.com/switchyard-dev/switchyard/internal/cluster/backup/archive"
)

// maxFirstStage limits the records that verify keeps, so that the first stage need not read the whole backup again.
const maxFirstStage = 128 << 20

// firstStage is what verify has found out about the records that go before the history.
type firstStage struct {
	backup.Stages
	// records is nil if tooLarge.
	records  []byte
	tooLarge bool
}

func (f *firstStage) add(records []byte) (err error) {
	f.records, err = f.First(f.records, records)
	if f.tooLarge || len(f.records) > maxFirstStage {
		f.tooLarge = true
		f.records = nil
	}
	return err
}

// sendFirstStage sends and counts the records, with placeholders for the payloads of kept tasks.
func (s *source) sendFirstStage(ctx context.Context, c *conversation, sent *v1.BackupCounts) error {
	if !s.first.tooLarge && s.loss == nil {
		defer s.showProgress("restoring "+s.m.ID, s.ar, int64(len(s.first.records)))()
		records := s.first.records
		s.first.records = nil
		s.ar.Progress.Store(0)
		for some := range slices.Chunk(records, requestBytes) {
			if err := s.send(ctx, c, some); err != nil {
				return err
			}
			s.ar.Progress.Add(int64(len(some)))
		}
		return countRows(sent, records)
	}
	var stages backup.Stages
	return s.read(ctx, "restoring", func(records []byte) error {
		first, err := stages.First(nil, records)
		if err != nil {
			return err
		}
		return cmp.Or(countRows(sent, first), s.send(ctx, c, first))
	})
}

// sendHistory is the second stage.
func (s *source) sendHistory(ctx context.Context, c *conversation) error {
	defer s.showProgress("restoring the history of "+s.m.ID, s.ar, s.m.Bytes)()
	c.timeout = maxSilence
	var stages backup.Stages
	sent := &v1.BackupCounts{}
	send := func(records []byte) error {
		second, err := stages.Second(nil, records)
		if err != nil {
			return err
		}
		return cmp.Or(countRows(sent, second), s.send(ctx, c, second))
	}
	var err error
	if s.salvage == nil {
		err = s.ar.Read(ctx, s.m, send)
	} else {
		err = s.ar.Salvage(ctx, s.m, send, func(g archive.Gap) {
			if s.loss == nil { // Otherwise verify has said so.
				s.ar.Notify(fmt.Sprintf("skipping: %v", g.Err))
			}
		})
	}
	if err != nil {
		return err
	}
	return c.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_End{End: sent}})
}

// historyFailed completes an error of the second stage.
func (s *source) historyFailed(err error) error {
	code, why := s.a.Explain(err)
	return cli.Exitf(code, "%s; the nodes serve clients and all live tasks are back, but some kept tasks lack their payloads; continue with: %s", why, s.continuation(s.m.ID))
}

func (s *source) continuation(id string) string {
	return s.a.ServerCommand("restore", s.ar.Location.String(), id)
}

// missingHistory returns the backups that have payloads which the store still lacks, or none if it cannot be asked.
func missingHistory(ctx context.Context, a *cli.App) []string {
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	resp, _ := v1.NewBackupServiceClient(a.Admin()).DescribeBackups(ctx, &v1.DescribeBackupsRequest{})
	return resp.GetMissingHistory()
}

// unlessResumed returns the refusal of a store that is in use, unless that only lacks history of the backup. It then restores that.
func (s *source) unlessResumed(ctx context.Context, refusal error) error {
	missing := missingHistory(ctx, s.a)
	switch {
	case len(missing) == 0:
		return refusal
	case slices.Contains(missing, s.m.ID):
	case s.named:
		return cli.Exitf(cli.ExitRefused, "the store is in use, and lacks only the history of another backup; restore that with: %s", s.continuation(missing[0]))
	default:
		// The newest backup may be one of the restored store itself.
		m, err := chooseOne(ctx, s.ar, missing[:1])
		if err != nil {
			return fmt.Errorf("the store is in use, and lacks only the history of backup %s: %w", cli.Printable(missing[0], 80), err)
		}
		release, err := s.ar.Pin(ctx, m)
		if err != nil {
			return err
		}
		defer release()
		s.m = m
	}
	s.ar.Notify(fmt.Sprintf("the live tasks are back already; continuing with the history of backup %s", s.m.ID))
	var restored int64
	err := talk(ctx, s.a, &v1.RestoreBackupRequest_Begin{Id: s.m.ID, Source: s.backupSource(), HistoryOnly: true}, func(c *conversation) error {
		err := s.sendHistory(ctx, c)
		restored = c.last.GetRestoredPayloads()
		return err
	})
	if err != nil {
		return s.historyFailed(err)
	}
	s.warnOfMissingHistory(slices.DeleteFunc(missing, func(id string) bool { return id == s.m.ID }))
	return s.a.Done(restoredView{backupView: viewOf(s.m), HistoryOnly: true}, "restored the rest of backup %s: the payloads of %s", s.m.ID, text.Plural(restored, "kept task"))
}

func (s *source) warnOfMissingHistory(ids []string) {
	for _, id := range ids {
		s.ar.Notify("warning: some kept tasks lack their payloads, because the backup was taken during another restore; get them with: " + s.continuation(id))
	}
}
