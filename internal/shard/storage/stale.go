package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// After "switchyard recover", a replica set may claim buckets that have moved away. It is therefore fenced until
// DropStaleBuckets has succeeded: it serves no calls and takes no part in moves. It accepts no members either, so
// only the recovered member needs the fence. It still answers questions about transfers, so that replica sets that
// are recovered together do not wait for each other.

// needsFence reports whether this member was recovered and has not dropped its stale buckets since.
func (s *Storage) needsFence() bool {
	c := s.Status().Claim()
	return s.opts.Link != nil && c.Alone && engine.Generation(c.Group) > 0 && s.metadata.get(metaUnfenced) != c.Group
}

func (s *Storage) setFence(why string) {
	s.fence.Store(new("replica set " + s.opts.ReplicaSet + " was recovered, and serves no buckets until it knows which of them have moved away: " + why))
}

// Fenced returns why this recovered replica set serves no buckets yet, or nil if it does.
func (s *Storage) Fenced() error {
	if why := s.fence.Load(); why != nil {
		return &shard.Error{Code: shard.MasterNotSynced, Reason: *why}
	}
	return nil
}

// DropStaleBuckets drops the buckets of which one of the other replica sets has a newer copy, and lifts the
// fence. All of them must answer. After an error, which Fenced then includes, it can be called again.
func (s *Storage) DropStaleBuckets(ctx context.Context, others []string) error {
	if s.Fenced() == nil {
		return nil
	}
	if err := s.dropStale(ctx, others); err != nil {
		s.setFence(err.Error() + "; see docs/operations.md#a-recovered-replica-set-waits")
		return err
	}
	s.fence.Store(nil)
	s.table.setAll(nil) // routers have not been told the real states yet
	return nil
}

func (s *Storage) dropStale(ctx context.Context, others []string) error {
	if err := s.eng.ReadBarrier(ctx); err != nil || !s.needsFence() {
		return err
	}
	// A bucket that moves between two of the others can be missing from both answers. That changes their transfer
	// numbers, so the questions are repeated until the numbers stay the same.
	for before := []uint64(nil); ; {
		var now []uint64
		for _, other := range others {
			for items := range slices.Chunk(s.claimed(), maxList) {
				resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_ASK, other, items)
				if errors.Is(err, shard.NoSuchReplicaSet) {
					return fmt.Errorf("no node of replica set %s is reachable", other)
				}
				if err != nil {
					return fmt.Errorf("cannot ask replica set %s: %w", other, err)
				}
				if err := s.dropSuperseded(ctx, other, items, resp.GetReplies()); err != nil {
					return err
				}
				for _, r := range resp.GetReplies() {
					now = append(now, r.GetTransfer())
				}
			}
		}
		if slices.Equal(now, before) {
			return s.setMetadata(ctx, metaUnfenced, s.Status().Group)
		}
		before = now
	}
}

// claimed returns the buckets that this replica set owns, or may own when their moves have ended.
func (s *Storage) claimed() (items []stepItem) {
	for b := shard.BucketID(1); s.table.has(b); b++ {
		if row := s.table.row(b); row.Holds() || row.State == shard.Receiving {
			items = append(items, stepItem{bucket: b, transfer: row.Transfer})
		}
	}
	return items
}

// holding is the receiver state in the answer to a question about a transfer. Older versions leave it at ReplyMissing.
func holding(row shard.Row) shard.ReceiverState {
	if row.Holds() {
		return shard.ReplyTook
	}
	return shard.ReplyDropped
}

// dropSuperseded drops the buckets that are stale according to the replies of another replica set.
func (s *Storage) dropSuperseded(ctx context.Context, other string, items []stepItem, replies []*v1.TransferResponse_Reply) error {
	var stale []stepItem
	forced := 0
	for i, it := range items {
		switch row, r := s.table.row(it.bucket), reply(replies[i]); {
		case !row.SupersededBy(r.Transfer) || r.ReceiverState == shard.ReplyDropped:
		case r.ReceiverState != shard.ReplyTook:
			return fmt.Errorf("the master of replica set %s must be upgraded to say whether it has bucket %d", other, it.bucket)
		case row.ForcedBefore(r.Transfer):
			forced++
		default:
			stale = append(stale, it)
		}
	}
	// A moving bucket cannot be dropped, so its move is completed first; the other buckets refuse these events. After
	// an abort and a crash, this copy would look as new as that of the destination.
	for _, kind := range []shard.EventKind{shard.EventSeal, shard.EventSent} {
		if _, err := s.propose(ctx, step{kind: kind, items: stale}); err != nil {
			return err
		}
	}
	if _, err := s.propose(ctx, step{kind: shard.EventForceDrop, together: true, items: stale}); err != nil {
		return err
	}
	if len(stale) > 0 {
		s.opts.Logger.Warn("dropped stale copies of buckets that had moved away before the recovery", "replica_set", s.opts.ReplicaSet, "owner", other, "buckets", len(stale))
	}
	if forced > 0 {
		return fmt.Errorf("replica set %s has force-created copies of %d of its buckets; list them with switchyard shard check, and force-drop one copy of each", other, forced)
	}
	return nil
}
