package storage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// After "switchyard recover", a replica set may claim buckets that have moved away. It is therefore fenced until
// DropStaleBuckets has succeeded. It accepts no members meanwhile, so only the recovered member needs the fence, or all
// that share their rows.
// The rules are in shard/stale.go.

// needsFence reports whether this member was recovered and has not dropped its stale buckets since.
func (s *Storage) needsFence() bool {
	st := s.Status()
	return s.opts.Link != nil && st.OneCopy() && engine.Generation(st.Group) > 0 && s.metadata.get(metaUnfenced) != st.Group
}

func (s *Storage) fenceRecovered(why string) {
	s.setFence(&s.fences.recovered, "replica set "+s.opts.ReplicaSet+" was recovered, and serves no buckets until it knows which of them have moved away: "+why)
}

// Recovering reports whether this member is fenced until DropStaleBuckets succeeds.
func (s *Storage) Recovering() bool {
	s.fences.mu.Lock()
	defer s.fences.mu.Unlock()
	return s.fences.recovered != ""
}

// DropStaleBuckets drops the buckets of which one of the other replica sets provably has a newer copy. It lifts the
// fence if all of them answer, and none claims any of the remaining buckets. After an error, which Fenced then
// includes, it can be called again.
func (s *Storage) DropStaleBuckets(ctx context.Context, others []string) error {
	if !s.Recovering() {
		return nil
	}
	if err := s.dropStale(ctx, others); err != nil {
		s.fenceRecovered(err.Error() + "; see docs/recovery.md#a-recovered-replica-set-waits")
		return err
	}
	s.setFence(&s.fences.recovered, "")
	return nil
}

func (s *Storage) dropStale(ctx context.Context, others []string) error {
	if !s.Status().MembersHoldRows() && !s.needsFence() {
		return nil // Another member has been the master.
	}
	// Only the replayed log shows whether an earlier start has completed the recovery.
	if err := s.eng.ReadBarrier(ctx); err != nil || !s.needsFence() {
		return err
	}
	if err := s.repeatMissedSplits(ctx, others); err != nil {
		return err
	}
	// A bucket that moves between two of the others can be missing from both answers. That changes their transfer
	// numbers, so the questions are repeated until the numbers stay the same.
	for before := []uint64(nil); ; {
		found := survey{highest: map[shard.BucketID]uint64{}, contested: map[shard.BucketID]bool{}}
		for _, other := range others {
			if err := s.dropSuperseded(ctx, other, &found); err != nil {
				return err
			}
		}
		// This also waits for a recovered replica set whose copy is the stale one. Once this one has begun a new
		// epoch, the other could no longer prove that.
		if len(found.contested) > 0 {
			return errContested(slices.Sorted(maps.Keys(found.contested)))
		}
		if slices.Equal(found.transfers, before) {
			return s.resume(ctx, found.highest)
		}
		before = found.transfers
	}
}

// survey is what the other replica sets say about the buckets that this one claims.
type survey struct {
	transfers []uint64 // of all answers, in order
	highest   map[shard.BucketID]uint64
	contested map[shard.BucketID]bool
}

func errContested(buckets []shard.BucketID) error {
	return fmt.Errorf("other replica sets also have %d of its buckets, such as %d, and each copy may have tasks that the other lacks; "+
		"to choose between them, run: switchyard shard check", len(buckets), buckets[0])
}

// dropSuperseded drops the buckets that are stale according to another replica set, and adds its answers to found.
func (s *Storage) dropSuperseded(ctx context.Context, other string, found *survey) error {
	var stale []stepItem
	numbered := s.numberedBuckets()
	err := s.askAboutClaimed(ctx, other, func(b shard.BucketID, ours, theirs shard.Row) {
		found.transfers = append(found.transfers, theirs.Transfer)
		found.highest[b] = max(found.highest[b], theirs.Transfer)
		if v := ours.Against(theirs); v == shard.Superseded && b <= numbered {
			stale = append(stale, stepItem{bucket: b, transfer: ours.Transfer})
		} else if v != shard.Uncontested {
			found.contested[b] = true
		}
	})
	if err != nil || len(stale)+len(found.contested) == 0 {
		return err
	}
	// During a split, not even an operator can drop a bucket.
	if err := s.finishSplitAlone(ctx); err != nil || len(stale) == 0 {
		return err
	}
	// A moving bucket cannot be dropped, so its move is completed first. After an abort and a crash, this copy would
	// look as new as that of the destination.
	if err := s.proposeEach(ctx, stale, shard.EventSeal, shard.EventSent, shard.EventForceDrop); err != nil {
		return err
	}
	s.opts.Logger.Warn("dropped stale copies of buckets that had moved away before the recovery", "replica_set", s.opts.ReplicaSet, "owner", other, "buckets", len(stale))
	return nil
}

// resume begins a new epoch for the buckets that stay, and records that the recovery is complete.
func (s *Storage) resume(ctx context.Context, highest map[shard.BucketID]uint64) error {
	var items []stepItem
	now := time.Now()
	for b := shard.BucketID(1); s.table.has(b); b++ {
		if s.table.row(b).Resumes(highest[b]) {
			items = append(items, stepItem{bucket: b, transfer: shard.EpochFloor(highest[b], now)})
		}
	}
	if err := s.proposeEach(ctx, items, shard.EventResume); err != nil {
		return err
	}
	// In their new epoch, the upper halves can be compared like any other bucket.
	if err := s.setMetadata(ctx, metaSplitAlone, ""); err != nil {
		return err
	}
	// This comes last, so that a crash before it repeats the whole comparison.
	return s.setMetadata(ctx, metaUnfenced, s.Status().Group)
}

// proposeEach logs events for any number of buckets. A bucket ignores the events that its state does not allow.
func (s *Storage) proposeEach(ctx context.Context, items []stepItem, kinds ...shard.EventKind) error {
	for part := range slices.Chunk(items, maxList) {
		for _, kind := range kinds {
			if _, err := s.propose(ctx, step{kind: kind, items: part}); err != nil {
				return err
			}
		}
	}
	return nil
}

// askAboutClaimed asks another replica set about the buckets that this one owns, or may own when their moves have
// ended. Of the other's rows, fn gets the transfer number, and ACTIVE, SENT or ABSENT.
func (s *Storage) askAboutClaimed(ctx context.Context, other string, fn func(b shard.BucketID, ours, theirs shard.Row)) error {
	var claimed []stepItem
	for b := shard.BucketID(1); uint32(b) <= s.opts.BucketCount; b++ {
		if row := s.table.row(b); row.Holds() || row.State == shard.Receiving {
			claimed = append(claimed, stepItem{bucket: b, transfer: row.Transfer})
		}
	}
	for items := range slices.Chunk(claimed, maxList) {
		resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_ASK, other, items)
		if errors.Is(err, shard.NoSuchReplicaSet) {
			return fmt.Errorf("no node of replica set %s is reachable; start it or, if bucket_count has been doubled, restart this node with the new value", other)
		}
		if err != nil {
			return fmt.Errorf("cannot ask replica set %s: %w", other, err)
		}
		for i, it := range items {
			r := reply(resp.GetReplies()[i])
			state, ok := heldAs[r.ReceiverState]
			// Taking an unknown answer for "no" could leave two replica sets serving the bucket.
			if !ok {
				return fmt.Errorf("the master of replica set %s must be upgraded to say whether it has bucket %d", other, it.bucket)
			}
			fn(it.bucket, s.table.row(it.bucket), shard.Row{State: state, Transfer: r.Transfer})
		}
	}
	return nil
}

// holding is the receiver state in the answer to a question about a transfer. Older versions leave it at ReplyMissing.
func holding(row shard.Row) shard.ReceiverState {
	switch {
	case row.Owns():
		return shard.ReplyTook
	case row.State == shard.Sent:
		return shard.ReplyReceiving
	}
	return shard.ReplyDropped
}

// heldAs is the inverse of holding.
var heldAs = map[shard.ReceiverState]shard.State{shard.ReplyTook: shard.Active, shard.ReplyReceiving: shard.Sent, shard.ReplyDropped: shard.Absent}
