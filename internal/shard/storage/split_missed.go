package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// repeatMissedSplits brings a recovered replica set to the configured bucket_count. Until then, the same bucket
// number stands for other keys here than elsewhere, and no copies can be compared.
func (s *Storage) repeatMissedSplits(ctx context.Context, others []string) error {
	// A question about no buckets is answered only by a replica set that serves its count.
	anyAnswers := func(count uint32, want error) bool {
		return slices.ContainsFunc(others, func(other string) bool {
			req := s.message(v1.TransferKind_TRANSFER_KIND_ASK, other)
			req.BucketCount = count
			_, err := s.deliver(ctx, req, recoveryTime, nil)
			return errors.Is(err, want)
		})
	}
	count := s.opts.BucketCount
	if s.SplitProgress().BucketCount >= count {
		return s.CheckCount()
	}
	// A split cannot be undone, so a mistake in the configuration must not cause one.
	if !anyAnswers(count, nil) {
		// Data from the middle of this very doubling needs no confirmation.
		if s.CheckCount() == nil {
			return nil
		}
		return fmt.Errorf("its data has bucket_count %d, and no replica set that answers has the configured %d; start one that has, or set the old value", s.SplitProgress().BucketCount, count)
	}
	for s.CheckCount() != nil {
		next := s.beginSplitAlone
		if s.SplitProgress().Splitting() {
			next = s.finishSplitAlone
		}
		if err := next(ctx); err != nil {
			return err
		}
	}
	// While the others serve the old count, nodes may still be using it.
	if anyAnswers(count/2, shard.InvalidConfig) {
		return s.finishSplitAlone(ctx)
	}
	return nil
}

// beginSplitAlone begins a split that the other replica sets have begun without this one.
func (s *Storage) beginSplitAlone(ctx context.Context) error {
	count := s.SplitProgress().BucketCount
	// This is recorded first, so that no crash leaves upper halves that look comparable.
	if err := s.setMetadata(ctx, metaSplitAlone, fmt.Sprint(min(count, uint32(s.numberedBuckets())))); err != nil {
		return err
	}
	// The other side of every move has ended it, or it could not have split. Complete copies are kept, to be
	// compared afterwards.
	var moves []stepItem
	for b, row := range s.table.special() {
		if unrested(row) {
			moves = append(moves, stepItem{bucket: b, transfer: row.Transfer})
		}
	}
	if err := s.proposeEach(ctx, moves, shard.EventAbort, shard.EventTakeBack, shard.EventDrop, shard.EventDeleted); err != nil {
		return err
	}
	if err := s.HoldMoves(ctx, count); err != nil {
		return err
	}
	s.opts.Logger.Warn("repeating a doubling of bucket_count that the recovered data has missed", "replica_set", s.opts.ReplicaSet, "from", count)
	return s.BeginSplit(ctx, count)
}

// finishSplitAlone completes the split that is in progress, if any, without waiting for an operator.
func (s *Storage) finishSplitAlone(ctx context.Context) error {
	st := s.splits.state.Load()
	if st == nil || st.phase != splitting {
		return nil
	}
	// Finishing now would lock this node out of its own data.
	if st.count == s.opts.BucketCount {
		return fmt.Errorf("it has to finish doubling its buckets first; restart this node with bucket_count %d", 2*st.count)
	}
	if err := s.splitAll(ctx, st); err != nil {
		return err
	}
	// Misplaced rows are kept, and the cluster cannot return to the old count for their sake.
	return s.FinishSplit(ctx, st.count, true)
}

// numberedBuckets returns the last bucket whose transfer number can be compared with those of other replica sets.
// An upper half begins at 0 wherever it is split off, so the number of one that was split off alone proves nothing.
func (s *Storage) numberedBuckets() shard.BucketID {
	if n, err := strconv.ParseUint(s.metadata.get(metaSplitAlone), 10, 32); err == nil {
		return shard.BucketID(n)
	}
	return maxBucketCount
}
