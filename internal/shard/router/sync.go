package router

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Sync waits until every member of every replica set with buckets has applied the writes that were completed before the
// call. OUT_OF_SYNC names a member that had not when ctx ended.
func (r *Router) Sync(ctx context.Context) error {
	ctx, cancel := r.within(ctx)
	defer cancel()
	// A read of every bucket finds the replica sets that have data. Others may not even have a master yet.
	parts, err := r.Map(ctx, Map{Mode: CallMR, Function: storage.KVGet, Args: storage.KVGetArgs([]byte{0})})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range r.all() {
		if slices.ContainsFunc(parts, func(p Part) bool { return p.ReplicaSet == s.name }) {
			g.Go(func() error { return r.syncSet(ctx, s) })
		}
	}
	return g.Wait()
}

func (r *Router) syncSet(ctx context.Context, s *replicaSet) error {
	var master *v1.StorageInfoResponse
	_, err := r.do(ctx, &request{set: s, mode: CallMR, send: func(ctx context.Context, _ *replicaSet, m *member, _ bool) (err error) {
		// A read of no buckets proves that the member has everything that any master has acknowledged.
		if err = m.conn.mapCall(ctx, &v1.MapCallRequest{Function: storage.KVGet, Kind: v1.StorageCallKind_STORAGE_CALL_KIND_READ}, nil); err == nil {
			master, err = m.info(ctx)
		}
		return err
	}})
	if err != nil || len(master.GetMembers()) == 1 {
		return err
	}
	// The master's list counts, because the router may not have found every member yet. The target stays fixed, so
	// further writes cannot prolong the wait, and waiting for the members in turn costs little.
	for _, g := range master.GetMembers() {
		for pause := pace.Doubling(r.opts.RetryPause, maxPauses*r.opts.RetryPause); !s.hasApplied(ctx, g.GetId(), master.GetApplied()); {
			if !pause.Sleep(ctx) {
				return &shard.Error{Code: shard.OutOfSync, ReplicaSet: s.name, Reason: "member " + g.GetId() + " is behind or does not answer", Err: ctx.Err()}
			}
		}
	}
	return nil
}

func (s *replicaSet) hasApplied(ctx context.Context, id string, command uint64) bool {
	m := s.member(id)
	if m == nil {
		return false
	}
	info, err := m.info(ctx)
	return err == nil && info.GetApplied() >= command
}

// behind returns for how long a master with this history has had a command that follows applied.
func behind(history []*v1.AppliedMark, applied uint64) time.Duration {
	for _, m := range history {
		// The oldest such mark was made after the command was applied, so the lag is never overstated.
		if m.GetApplied() > applied {
			return m.GetAge().AsDuration()
		}
	}
	return 0
}
