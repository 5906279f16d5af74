package storage

import (
	"context"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// sendOutnumbered repeats, in a new epoch, the moves that were refused because the destination has seen their
// numbers. It remembers those of a copy that was dropped by force, and would refuse the remaining copy for good.
func (sd *send) sendOutnumbered(ctx context.Context) {
	s := sd.s
	if len(sd.outnumbered) == 0 {
		return
	}
	// A stale copy must not come to look newer than one that still exists.
	others := slices.Concat(s.opts.Link.ReplicaSets(), s.KnownReplicaSets())
	slices.Sort(others)
	for _, other := range slices.Compact(others) {
		if other == s.opts.ReplicaSet {
			continue
		}
		err := s.askAboutClaimed(ctx, other, func(b shard.BucketID, _, theirs shard.Row) {
			if theirs.Holds() {
				delete(sd.outnumbered, b)
			}
		})
		if err != nil {
			return // the first refusal stands
		}
	}
	buckets := slices.Sorted(maps.Keys(sd.outnumbered))
	again := &send{s: s, to: sd.to, failed: map[shard.BucketID]error{}, outnumbered: sd.outnumbered}
	if len(buckets) == 0 || again.run(ctx, buckets) != nil {
		return
	}
	for _, b := range buckets {
		delete(sd.failed, b)
	}
	maps.Copy(sd.failed, again.failed)
}
