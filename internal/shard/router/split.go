package router

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// splitPoll is how often StartSplit checks whether moves have ended.
const splitPoll = 100 * time.Millisecond

// StartSplit begins to double bucket_count. First it prevents new moves in all replica sets. When
// those that had begun have ended, every replica set begins to split its buckets in the background,
// and serves routers with either count. StartSplit returns when all of them have begun. If one
// cannot, everything is undone, unless others have already begun, which cannot be undone: then
// StartSplit has to be called again. count is the bucket_count before the split. If all have
// begun before, it does nothing.
func (r *Router) StartSplit(ctx context.Context, count uint32) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.opts.CallTimeout)
		defer cancel()
	}
	// A replica set that is left out would keep the old count, and refuse every router with
	// the new one.
	if err := r.checkAllKnown(ctx); err != nil {
		return err
	}
	step := func(step v1.SplitStep) func(context.Context, v1.StorageServiceClient) error {
		return func(ctx context.Context, c v1.StorageServiceClient) error {
			_, err := c.StartSplit(ctx, &v1.StartSplitRequest{BucketCount: count, Step: step})
			return err
		}
	}
	hold := step(v1.SplitStep_SPLIT_STEP_HOLD)
	begin := step(v1.SplitStep_SPLIT_STEP_BEGIN)
	var begun sync.Map
	// No replica set may begin before all have stopped moving buckets. Otherwise a bucket could
	// travel between two replica sets that number their buckets differently.
	err := r.onAll(ctx, func(ctx context.Context, s *replicaSet) error { return r.onMaster(ctx, s, true, hold) })
	if err == nil {
		err = r.onAll(ctx, func(ctx context.Context, s *replicaSet) error {
			for {
				err := r.onMaster(ctx, s, true, begin)
				// If the outcome is unknown, the replica set may have begun, and releasing the
				// moves of the others would be wrong.
				if err == nil || errors.Is(err, shard.OutcomeUnknown) {
					begun.Store(s.name, true)
				}
				if !errors.Is(err, shard.TransferIsInProgress) {
					return err
				}
				// A move has not ended yet. It will, or it will be cancelled.
				t := time.NewTimer(splitPoll)
				select {
				case <-t.C:
				case <-ctx.Done():
					t.Stop()
					return err
				}
			}
		})
	}
	if err == nil {
		return nil
	}
	some := false
	begun.Range(func(any, any) bool { some = true; return false })
	if some {
		return fmt.Errorf("some replica sets have started to split their buckets, but others could not; fix the cause, then start again: %w", err)
	}
	// Nothing has begun, so moves are allowed again, even if the caller's context has ended.
	release, cancel := context.WithTimeout(context.WithoutCancel(ctx), splitRelease)
	defer cancel()
	undone := r.onAll(release, func(ctx context.Context, s *replicaSet) error {
		return r.onMaster(ctx, s, true, step(v1.SplitStep_SPLIT_STEP_RELEASE))
	})
	// A replica set that refuses count was never held back, and has nothing to undo.
	if undone != nil && !errors.Is(undone, shard.InvalidConfig) {
		return fmt.Errorf("%w; and moves are still held back in a replica set: %w", err, undone)
	}
	return err
}

// splitRelease limits how long undoing a failed start may take.
const splitRelease = 5 * time.Second

// checkAllKnown checks that this router knows every replica set that any of them has ever seen.
func (r *Router) checkAllKnown(ctx context.Context) error {
	sets := r.RouteAll()
	if len(sets) == 0 {
		return &shard.Error{Code: shard.NoRouteToBucket, Reason: "no replica set is known"}
	}
	return r.onAll(ctx, func(ctx context.Context, s *replicaSet) error {
		return r.onMaster(ctx, s, true, func(ctx context.Context, c v1.StorageServiceClient) error {
			info, err := c.StorageInfo(ctx, &v1.StorageInfoRequest{})
			if err != nil {
				return err
			}
			// A replica set that is down is missing from the topology. If the split went ahead without it, it would come back
			// with buckets of the old count.
			for _, name := range info.GetKnownReplicaSets() {
				if !slices.Contains(sets, name) {
					return &shard.Error{Code: shard.UnreachableReplicaSet, ReplicaSet: name, Reason: "replica set " + s.name + " knows it, but none of its nodes is running; start its nodes, or remove it with: switchyard cluster remove-set"}
				}
			}
			return nil
		})
	})
}

// onAll calls fn for all replica sets in parallel, and returns the first error.
func (r *Router) onAll(ctx context.Context, fn func(context.Context, *replicaSet) error) error {
	sets := r.all()
	errs := make([]error, len(sets))
	var wg sync.WaitGroup
	for i, s := range sets {
		wg.Go(func() { errs[i] = fn(ctx, s) })
	}
	// One failure does not cancel the others: that would leave their outcomes unknown too.
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// SplitStatus is the progress of the split on one member of a replica set.
type SplitStatus struct {
	ReplicaSet, Member string
	// Master is set for the master, which does the splitting.
	Master bool
	// Status is its report, or nil if it does not answer; Err is the reason.
	Status *v1.SplitStatusResponse
	Err    error
}

// SplitStatus asks every member for the progress of the split: the members that this router
// knows, and those that the replica sets themselves report. A member that was down when this node
// started is known only to its replica set.
func (r *Router) SplitStatus(ctx context.Context) []SplitStatus {
	// A member that hangs must not hold up the report on the others.
	ctx, cancel := context.WithTimeout(ctx, discoveryTime)
	defer cancel()
	sets := r.all()
	found := make([][]SplitStatus, len(sets))
	var wg sync.WaitGroup
	for i, s := range sets {
		wg.Go(func() { found[i] = s.splitStatus(ctx) })
	}
	wg.Wait()
	return slices.Concat(found...)
}

func (s *replicaSet) splitStatus(ctx context.Context) []SplitStatus {
	members := *s.members.Load()
	all := make([]SplitStatus, len(members))
	infos := make([]*v1.StorageInfoResponse, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		all[i] = SplitStatus{ReplicaSet: s.name, Member: m.ID}
		wg.Go(func() {
			err := m.conn.admin(ctx, func(ctx context.Context, c v1.StorageServiceClient) (err error) {
				if all[i].Status, err = c.SplitStatus(ctx, &v1.SplitStatusRequest{}); err != nil {
					return err
				}
				// This is refused if the member does not serve the router's bucket_count. The
				// member then does not count as the master.
				infos[i], _ = c.StorageInfo(ctx, &v1.StorageInfoRequest{})
				return nil
			})
			if gone, _ := unreachable(err); gone {
				err = &shard.Error{Code: shard.UnreachableReplica, ReplicaSet: s.name, Reason: "member " + m.ID, Err: err}
			}
			all[i].Err = err
		})
	}
	wg.Wait()
	// Only the master knows all members for certain. If two members claim to be the master, the one
	// with the higher term is right.
	master := -1
	for i, info := range infos {
		if all[i].Err == nil && engine.State(info.GetEngineState()) == engine.Master && (master < 0 || info.GetTerm() > infos[master].GetTerm()) {
			master = i
		}
	}
	if master < 0 {
		return all
	}
	all[master].Master = true
	for _, m := range infos[master].GetMembers() {
		// A node that was never part of a larger group has another name in its own group of one.
		if s.member(m.GetId()) == nil && len(infos[master].GetMembers()) > 1 {
			what := "its node is not running; start it with the new bucket_count, or remove it from the replica set with: switchyard shard remove-member"
			if slices.Contains(forgotten(infos[master].GetMembers(), infos), m.GetId()) {
				what = "it has stopped and holds committed log entries that the others lack; " + WhatForgotten(m.GetId())
			}
			all = append(all, SplitStatus{ReplicaSet: s.name, Member: m.GetId(), Err: &shard.Error{Code: shard.UnreachableReplica, ReplicaSet: s.name, Reason: what}})
		}
	}
	return all
}

// oldCallersTime is how long FinishSplit waits for connections with the old bucket_count to end.
const oldCallersTime = 10 * time.Second

// FinishSplit ends the split: bucket_count is the double, and buckets can move again. First it
// checks that every bucket is split and that everyone knows the new bucket_count: every member
// answers and is configured with it, and no router with the old one is connected. despite skips the
// second check, and the one for misplaced rows; members and routers with the old count are then
// refused. count is the bucket_count before the split. It may be repeated.
func (r *Router) FinishSplit(ctx context.Context, count uint32, despite bool) error {
	if err := r.checkAllKnown(ctx); err != nil {
		return err
	}
	statuses := r.SplitStatus(ctx)
	// Nodes that were restarted with the new bucket_count may have left connections behind, which take a moment to be
	// found dead. The operator has nothing to do about them.
	for end := time.Now().Add(oldCallersTime); slices.ContainsFunc(statuses, func(st SplitStatus) bool { return st.Status.GetOldCallers() > 0 }) && time.Now().Before(end); {
		if !pace.Sleep(ctx, lostPause) {
			return ctx.Err()
		}
		statuses = r.SplitStatus(ctx)
	}
	masters := map[string]bool{}
	for _, st := range statuses {
		if err := st.Ready(count, despite); err != nil {
			return err
		}
		masters[st.ReplicaSet] = masters[st.ReplicaSet] || st.Master
	}
	for name, has := range masters {
		if !has {
			// Only a master knows who the members are, and how far the buckets are split.
			return &shard.Error{Code: shard.MissingMaster, ReplicaSet: name}
		}
	}
	return r.onAll(ctx, func(ctx context.Context, s *replicaSet) error {
		return r.onMaster(ctx, s, true, func(ctx context.Context, c v1.StorageServiceClient) error {
			_, err := c.FinishSplit(ctx, &v1.FinishSplitRequest{BucketCount: count, DespiteMisplaced: despite})
			return err
		})
	})
}

// Ready returns why a member prevents the end of the split, or nil.
func (st SplitStatus) Ready(count uint32, despite bool) error {
	bad := func(format string, args ...any) error {
		return &shard.Error{Code: shard.SplitIsInProgress, ReplicaSet: st.ReplicaSet, Reason: fmt.Sprintf("member "+st.Member+" "+format, args...)}
	}
	p := st.Status
	switch {
	case st.Err != nil && despite:
		return nil
	case st.Err != nil:
		return fmt.Errorf("member %s of %s must answer: %w", st.Member, st.ReplicaSet, st.Err)
	// An earlier attempt got this far before it failed elsewhere.
	case p.GetPhase() == "steady" && p.GetBucketCount() == 2*count:
		return nil
	case st.Master && (p.GetPhase() != "splitting" || p.GetBucketCount() != count):
		return bad("is %s with bucket_count %d", p.GetPhase(), p.GetBucketCount())
	case st.Master && p.GetDone() < p.GetBuckets():
		return bad("has split %d of %d buckets", p.GetDone(), p.GetBuckets())
	// What follows concerns members and routers that would be refused after the end. despite
	// accepts that.
	case despite:
		return nil
	case p.GetConfigured() != 2*count:
		return bad("is configured with bucket_count %d; set it to %d and restart the node", p.GetConfigured(), 2*count)
	case p.GetOldCallers() > 0:
		return bad("has %d connections of nodes with bucket_count %d; set %d there and restart them", p.GetOldCallers(), count, 2*count)
	}
	return nil
}
