package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/cluster/admin"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The second stage of a restore writes into a store that is in use, past the owners of its partitions. That is safe because it
// only replaces a placeholder by the very body that it stands for, in one transaction. What has been evicted or deleted has no
// placeholder and stays gone, no count changes, and any part can be repeated.

const (
	// fillsAtOnce is lower than callsAtOnce, to leave the log to the clients.
	fillsAtOnce = 2
	// maxMissingHistory limits StoredOrigin.missing_history, which grows when a backup with placeholders is restored.
	maxMissingHistory = 16
)

// resumeHistory serves a call that has only the second stage.
func (s *Service) resumeHistory(stream v1.BackupService_RestoreBackupServer, begin *v1.RestoreBackupRequest_Begin) error {
	st, err := s.refresh(stream.Context(), router.CallMR)
	if err != nil {
		return err
	}
	if st.restoring() || !slices.Contains(st.origin.GetMissingHistory(), begin.GetId()) {
		return refused("the store lacks no history of backup %.100q", begin.GetId())
	}
	if err := stream.Send(&v1.RestoreBackupResponse{}); err != nil || begin.GetCheckOnly() {
		return err
	}
	return s.restoreHistory(stream, begin)
}

func (s *Service) restoreHistory(stream v1.BackupService_RestoreBackupServer, begin *v1.RestoreBackupRequest_Begin) error {
	s.o.Logger.Info("restoring the payloads of kept tasks, while the store is in use", "backup", begin.GetId())
	filled, err := s.receiveHistory(stream, begin)
	if err == nil {
		err = s.stopMissing(stream.Context(), begin.GetId())
	}
	if err != nil {
		s.o.Logger.Warn("some kept tasks lack their payloads until the restore is repeated; other tasks are not affected", "backup", begin.GetId(), "err", err)
		return err
	}
	s.o.Logger.Info("restored the payloads of kept tasks", "backup", begin.GetId(), "payloads", filled)
	return stream.Send(&v1.RestoreBackupResponse{RestoredPayloads: filled})
}

// receiveHistory returns how many placeholders it has found to replace.
func (s *Service) receiveHistory(stream v1.BackupService_RestoreBackupServer, begin *v1.RestoreBackupRequest_Begin) (filled int64, err error) {
	in := incoming{buckets: begin.GetSource().GetBucketCount()}
	buckets := s.o.Router.BucketCount()
	for {
		req, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF):
			return 0, invalid("the call ended before its last request")
		case err != nil:
			return 0, err
		// A placeholder that has moved to a new bucket would be taken for an evicted one.
		case s.o.Router.BucketCount() != buckets:
			return 0, refused("bucket_count was doubled meanwhile")
		case req.GetEnd() != nil:
			return filled, in.end(req.GetEnd().GetRows())
		}
		byBucket := map[shard.BucketID][]record.Record{}
		err = in.take(req.GetRows(), func(r record.Record) error {
			if shard.Space(r.Space()) != rows.SpaceKeptBodies {
				return invalid("record %d is not the body of a kept task", in.rows)
			}
			key, hash, body := r.Row()
			b := shard.BucketOf(hash, buckets)
			byBucket[b] = append(byBucket[b], newRecord(buckets, rows.SpaceKeptBodies, hash, key, body))
			return nil
		})
		if err != nil {
			return 0, err
		}
		n, err := s.fillAll(stream.Context(), byBucket)
		if err != nil {
			return 0, err
		}
		filled += n
		if err := stream.Send(&v1.RestoreBackupResponse{}); err != nil {
			return 0, err
		}
	}
}

func (s *Service) fillAll(ctx context.Context, byBucket map[shard.BucketID][]record.Record) (int64, error) {
	var filled atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(fillsAtOnce)
	for b, bodies := range byBucket {
		g.Go(func() error {
			n, err := s.fillBucket(ctx, b, bodies)
			filled.Add(int64(n))
			return err
		})
	}
	err := g.Wait()
	return filled.Load(), err
}

func (s *Service) fillBucket(ctx context.Context, b shard.BucketID, bodies []record.Record) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	// A repeated restore does not send through the log again what is there already.
	wanted, err := views.Rows(ctx, s.o.Router, b, router.CallMR, func(v *storage.View) (wanted []record.Record, err error) {
		for _, r := range bodies {
			key, _, body := r.Row()
			stored, _, err := v.Get(rows.SpaceKeptBodies, key)
			if err != nil {
				return nil, err
			}
			if rows.IsPlaceholderFor(stored, body) {
				wanted = append(wanted, r)
			}
		}
		return wanted, nil
	})
	if err != nil || len(wanted) == 0 {
		return 0, err
	}
	if s.o.Router.NoRoom(b) {
		return 0, errNoRoom
	}
	args := []byte{format}
	for _, r := range wanted {
		args = r.Append(args)
	}
	_, err = s.call(ctx, b, fnFill, args)
	return len(wanted), err
}

// stopMissing notes that the store no longer waits for the history of some backups.
func (s *Service) stopMissing(ctx context.Context, ids ...string) error {
	st, err := s.read(ctx, router.CallMR)
	if err != nil || len(st.origin.GetMissingHistory()) == 0 {
		return err
	}
	st.origin.MissingHistory = slices.DeleteFunc(st.origin.MissingHistory, func(id string) bool { return slices.Contains(ids, id) })
	err = s.put(ctx, keyOrigin, st.origin)
	_, _ = s.refresh(ctx, router.CallMR) // so that this node's metrics have it at once
	return err
}

// abandonHistory is AbortRestore for a store that is in use. It deletes nothing.
func (s *Service) abandonHistory(ctx context.Context) (*v1.AbortRestoreResponse, error) {
	missing := s.missingHistory()
	if len(missing) == 0 {
		return &v1.AbortRestoreResponse{}, nil
	}
	return &v1.AbortRestoreResponse{AbandonedHistory: missing}, admin.UserError(s.stopMissing(ctx, missing...))
}

// missingHistory returns the IDs of the backups that have payloads which the open store still lacks. It does not ask the store.
func (s *Service) missingHistory() []string {
	st := cmp.Or(s.known.Load(), &state{})
	if st.restoring() {
		return nil
	}
	return slices.Clone(st.origin.GetMissingHistory())
}
