package named

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/arbiter"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/limitrow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	upkeepEvery = time.Second
	// idleTime is how long a limit stays in memory without a call, and missingTime the same for one that does not exist.
	idleTime, missingTime = 5 * time.Minute, 5 * time.Second
)

// keepUp runs until no limit is in memory, or ctx ends.
func (svc *Service) keepUp(ctx context.Context) {
	for pace.Sleep(ctx, upkeepEvery) {
		svc.DropLimitsNotOwned()
		for _, l := range svc.inMemory() {
			svc.tend(ctx, l)
		}
		svc.mu.Lock()
		svc.upkeep = len(svc.limits) > 0
		more := svc.upkeep
		svc.mu.Unlock()
		if !more {
			return
		}
	}
}

// DropLimitsNotOwned takes those out of memory that belong to another node now.
func (svc *Service) DropLimitsNotOwned() {
	for _, l := range svc.inMemory() {
		if !svc.Owns(limitrow.Home(l.namespace)) {
			svc.leave(l, background.ErrNotOwned)
		}
	}
}

// tend unloads a limit that is idle, and counts the leases of the partitions that have stopped reporting theirs.
func (svc *Service) tend(ctx context.Context, l *limit) {
	now := svc.Monotonic()
	var silent []arbiter.Asker
	l.mu.Lock()
	over := now-l.usedAt > int64(idleTime)
	if l.arbiter != nil {
		silent = l.arbiter.Silent(now)
	} else {
		over = now-l.usedAt > int64(missingTime)
	}
	missing := l.loaded && l.public == nil && l.changes == l.stored
	over = over && l.changes == l.stored
	l.mu.Unlock()
	if over {
		svc.leave(l, background.ErrNotOwned)
		return
	}
	if missing {
		svc.lookAgain(ctx, l)
	}
	for _, asker := range silent {
		if leases, err := svc.countLeases(ctx, l, asker); err == nil {
			_, _ = l.apply(true, func() bool { // If the limit has gone, so has its account.
				l.arbiter.Counted(now, asker, leases)
				return false
			})
		}
	}
}

// lookAgain has a limit loaded anew that did not exist, if a restore has brought it.
func (svc *Service) lookAgain(ctx context.Context, l *limit) {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	_ = l.writing.Do(ctx, func() error { // The next upkeep tries again.
		row, err := svc.table(l).Get(ctx, l.limit)
		if row.GetLimit() != nil && l.row.GetLimit() == nil {
			svc.leave(l, background.ErrNotOwned)
		}
		return err
	})
}

// countLeases returns how many leases of a partition count towards a limit.
func (svc *Service) countLeases(ctx context.Context, l *limit, asker arbiter.Asker) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, writeTime)
	defer cancel()
	row, err := svc.GetRow(ctx, l.namespace, asker.Queue)
	if reason.Of(err) == reason.QueueNotFound {
		return 0, nil
	}
	if err != nil || row.GetConfig().GetLimit() != l.limit {
		return 0, err
	}
	m, ok, err := svc.StoredMeta(ctx, routing.Partition{Namespace: l.namespace, Queue: asker.Queue, Number: asker.Partition, Sticky: asker.Sticky})
	if !ok {
		return 0, err
	}
	return int(m.Counts.Leased), err
}
