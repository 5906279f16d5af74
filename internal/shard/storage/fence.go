package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// A member whose buckets may belong to others is fenced: it serves no calls, takes no part in moves and accepts no
// members. It still answers questions about transfers, so that fenced replica sets do not wait for each other.

// fences has the reasons for Storage.fence, each empty if it does not apply.
type fences struct {
	mu                           sync.Mutex
	recovered, removed, starting string
}

// alert returns the reason that an operator should know about, if any. Starting is routine.
func (f *fences) alert() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return cmp.Or(f.recovered, f.removed)
}

// setFence sets or clears one of the reasons in s.fences.
func (s *Storage) setFence(reason *string, text string) {
	f := &s.fences
	f.mu.Lock()
	defer f.mu.Unlock()
	*reason = text
	var why *string
	// The reasons are kept apart so that clearing one does not lift a fence that another still needs.
	if first := cmp.Or(f.recovered, f.removed, f.starting); first != "" {
		why = &first
	}
	if was := s.fence.Swap(why); (was == nil) != (why == nil) {
		s.table.setAll(nil) // what routers are told depends on the fence
	}
}

// Fenced returns why this member serves no buckets, or nil if it does.
func (s *Storage) Fenced() error {
	if why := s.fence.Load(); why != nil {
		return &shard.Error{Code: shard.MasterNotSynced, Reason: *why}
	}
	return nil
}

// FenceStart fences a starting member until lift is called, so that it can ask whether its replica set was removed.
func (s *Storage) FenceStart() (lift func()) {
	s.setFence(&s.fences.starting, "checking whether replica set "+s.opts.ReplicaSet+" is still part of the store")
	return func() { s.setFence(&s.fences.starting, "") }
}

// FenceRemoved fences a member whose replica set is said to have been removed, for as long as others have taken over
// buckets of it. The report alone is not enough, because it may come from a backup. It deletes nothing, and has to
// be called again until it returns nil.
func (s *Storage) FenceRemoved(ctx context.Context, others []string) error {
	// A member that has not replayed its log does not know its buckets.
	var err error
	if st := s.Status(); st.State == engine.Master {
		err = s.eng.ReadBarrier(ctx)
	} else if st.Master == "" {
		err = errors.New("it has no master")
	}
	var taken []shard.BucketID
	for _, other := range others {
		err = cmp.Or(err, s.askAboutClaimed(ctx, other, func(b shard.BucketID, ours, theirs shard.Row) {
			// An owner with a lower number is the one that came from a backup.
			if ours.Owns() && theirs.Owns() && theirs.Transfer > ours.Transfer {
				taken = append(taken, b)
			}
		}))
	}
	if len(taken) > 0 {
		err = errContested(taken)
	}
	switch {
	case err == nil:
		s.setFence(&s.fences.removed, "")
	// A missing answer neither raises a fence nor lifts one.
	case len(taken) > 0 || s.Fenced() != nil:
		s.setFence(&s.fences.removed, fmt.Sprintf("replica set %s was removed from the store, and serves no buckets: %v", s.opts.ReplicaSet, err))
	}
	return err
}
