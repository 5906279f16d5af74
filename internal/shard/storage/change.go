package storage

import (
	"context"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// change logs one event for a list of buckets, which takes effect on all of them or on none.
func (s *Storage) change(ctx context.Context, kind shard.EventKind, buckets []shard.BucketID, transfer uint64) error {
	st := step{kind: kind, together: true}
	for _, b := range buckets {
		if err := s.checkBucket(b); err != nil {
			return err
		}
		st.items = append(st.items, stepItem{bucket: b, transfer: transfer})
	}
	_, err := s.propose(ctx, st)
	return err
}

// Pin makes ACTIVE buckets PINNED, all of them or none.
func (s *Storage) Pin(ctx context.Context, buckets []shard.BucketID) error {
	return s.change(ctx, shard.EventPin, buckets, 0)
}

// Unpin makes PINNED buckets ACTIVE, all of them or none.
func (s *Storage) Unpin(ctx context.Context, buckets []shard.BucketID) error {
	return s.change(ctx, shard.EventUnpin, buckets, 0)
}

// SetReadOnly makes ACTIVE buckets READONLY, or READONLY ones ACTIVE, all of them or none.
func (s *Storage) SetReadOnly(ctx context.Context, buckets []shard.BucketID, on bool) error {
	if on {
		return s.change(ctx, shard.EventReadOnly, buckets, 0)
	}
	return s.change(ctx, shard.EventReadWrite, buckets, 0)
}

// ForceCreate makes buckets ACTIVE here, for repair. If another replica set still owns one of them,
// it has two owners from then on. If not, the rows that are not here are lost for good.
func (s *Storage) ForceCreate(ctx context.Context, buckets []shard.BucketID) error {
	s.opts.Logger.Warn("force-creating buckets: copies on other replica sets are superseded, and rows that are not here are lost",
		"replica_set", s.opts.ReplicaSet, "buckets", buckets)
	// The new owner needs a higher transfer number than any replica set has seen. Otherwise
	// messages of an old transfer could still take effect.
	return s.change(ctx, shard.EventForceCreate, buckets, shard.EpochFloor(s.highestTransfer(ctx, buckets), time.Now()))
}

// highestTransfer asks all replica sets for the highest transfer number of the buckets. It skips
// those that do not answer: repair must be possible while they are down. shard.EventForceCreate
// adds a large margin for what they may know.
func (s *Storage) highestTransfer(ctx context.Context, buckets []shard.BucketID) (highest uint64) {
	if s.opts.Link == nil {
		return 0
	}
	items := make([]stepItem, len(buckets))
	for i, b := range buckets {
		items[i].bucket = b
	}
	// Transfer numbers decide which of two owners is newer, and any replica set may have seen the latest.
	for _, set := range s.opts.Link.ReplicaSets() {
		if set == s.opts.ReplicaSet {
			continue
		}
		resp, err := s.deliverItems(ctx, v1.TransferKind_TRANSFER_KIND_ASK, set, items)
		if err != nil {
			// Buckets are force-created because a replica set is gone, so one that is silent must not prevent it.
			s.opts.Logger.Warn("could not query a replica set about force-created buckets", "replica_set", set, "err", err)
			continue
		}
		for _, r := range resp.GetReplies() {
			highest = max(highest, r.GetTransfer())
		}
	}
	return highest
}

// ForceDrop deletes buckets here, for repair. If no other replica set owns one, its rows are lost.
func (s *Storage) ForceDrop(ctx context.Context, buckets []shard.BucketID) error {
	s.opts.Logger.Warn("force-dropping buckets: rows that no other replica set has are lost", "replica_set", s.opts.ReplicaSet, "buckets", buckets)
	// Nothing else ends the moves of a fenced replica set, and a moving bucket cannot be dropped.
	if s.Fenced() != nil {
		if err := s.CancelSends(ctx, buckets); err != nil {
			return err
		}
	}
	if err := s.change(ctx, shard.EventForceDrop, buckets, 0); err != nil {
		return err
	}
	// A recovery task deletes the rows.
	s.wake()
	return nil
}

// ListBuckets calls fn with every bucket that is not ABSENT here. Without sizes, it reads no table.
func (s *Storage) ListBuckets(_ context.Context, sizes bool, fn func(*v1.ListBucketsResponse_Bucket) error) error {
	return s.listBuckets(s.opts.BucketCount, sizes, fn)
}

func (s *Storage) listBuckets(count uint32, sizes bool, fn func(*v1.ListBucketsResponse_Bucket) error) error {
	for b := shard.BucketID(1); uint32(b) <= count && s.table.has(b); b++ {
		row := s.table.row(b)
		if row.State == shard.Absent {
			continue
		}
		listed := &v1.ListBucketsResponse_Bucket{Bucket: uint32(b), State: uint32(row.State), Peer: row.Peer, Transfer: row.Transfer, Bytes: -1}
		if sizes {
			listed.Bytes = s.bucketSize(b)
		}
		if err := fn(listed); err != nil {
			return err
		}
	}
	return nil
}

// CheckBuckets computes the number and the sum of the rows of buckets, nil for all that are here,
// and calls fn with each. Equal rows have equal sums on every replica. It returns the number of the
// last command that is certainly reflected in the results.
func (s *Storage) CheckBuckets(ctx context.Context, buckets []shard.BucketID, fn func(*v1.CheckBucketsResponse_Bucket) error) (applied uint64, err error) {
	// This has to be read first. Commands that are applied during the check may or may not be among
	// the rows, but those up to this one certainly are.
	applied = s.Status().Applied
	if buckets == nil {
		for b := shard.BucketID(1); s.table.has(b); b++ {
			if s.table.load(b).state() != shard.Absent {
				buckets = append(buckets, b)
			}
		}
	}
	for _, b := range buckets {
		if err := s.checkBucket(b); err != nil {
			return applied, err
		}
		row := s.table.row(b)
		out := &v1.CheckBucketsResponse_Bucket{Bucket: uint32(b), State: uint32(row.State), Peer: row.Peer, Transfer: row.Transfer}
		// Each bucket gets a snapshot of its own. A single one for all of them would keep deleted
		// rows on the disk for as long as the whole check takes.
		err := s.eng.View(ctx, func(r engine.Reader) error {
			x := readBucket(r, b)
			return x.scan("", "", func(key, value []byte) bool {
				out.Rows++
				out.Bytes += uint64(len(key) + len(value))
				out.Sum += rowHash(key, value)
				return ctx.Err() == nil
			})
		})
		if err == nil {
			err = ctx.Err()
		}
		if err != nil {
			return applied, err
		}
		if err := fn(out); err != nil {
			return applied, err
		}
	}
	return applied, nil
}
