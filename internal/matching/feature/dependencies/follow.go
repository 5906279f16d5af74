package dependencies

import (
	"context"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// postponedPause is the longest time between two looks at the operations for which outcomes are postponed. Other
// outcomes can be late by that much.
const postponedPause = 100 * time.Millisecond

// follower is the job that acts on outcomes.
//
// Those of tasks that an operation has removed are postponed until it has ended. Otherwise a dependent that it has yet
// to reach would die, start or go to a dead-letter queue first, and the result would depend on who is faster. The
// outcomes are rows, so the next owner postpones them too.
type follower struct {
	background.Partition
	svc *Service
	// awaited has the operations for which outcomes have been postponed, each with the lowest number of these. ended has
	// some that are known to be over.
	awaited map[uint64]uint64
	ended   map[uint64]bool
	checks  int // since the last release
}

// Follow returns the job that acts on the outcomes of tasks.
func (svc *Service) Follow(p background.Partition) background.Round {
	return (&follower{Partition: p, svc: svc}).round
}

func (f *follower) round(ctx context.Context, from *uint64) (idle bool, err error) {
	var next uint64
	err = f.svc.Plan(ctx, f.Partition, func(s dependrules.Site) (plan dependrules.Plan, err error) {
		passed := false
		s.Postpone = func(o *rows.OutcomeRow) bool {
			if f.ended[o.Operation] {
				return false
			}
			if f.awaited == nil {
				f.awaited, f.ended = map[uint64]uint64{}, map[uint64]bool{}
			}
			if first, ok := f.awaited[o.Operation]; !ok || o.Number < first {
				f.awaited[o.Operation] = o.Number
			}
			// A page that has only such outcomes has an empty plan, but others may follow it.
			passed = true
			return true
		}
		plan, next, err = dependrules.FollowUp(s, min(*from, rows.SeqEnd-1), background.PageRows)
		idle = len(plan) == 0 && !passed
		return plan, err
	})
	if err != nil {
		return false, err
	}
	if *from = next; len(f.awaited) == 0 {
		return idle, nil
	}
	return false, f.release(ctx, from, idle)
}

// release moves from back to the postponed outcomes whose operations have ended. If there are none, an idle job rests.
func (f *follower) release(ctx context.Context, from *uint64, idle bool) error {
	// An operation is stored before it removes a task, so one that is missing now has ended.
	running, err := f.removals(ctx)
	if err != nil {
		return err
	}
	// An idle job has dealt with all outcomes of those that had ended before.
	if idle {
		clear(f.ended)
	}
	for operation, first := range f.awaited {
		if !slices.Contains(running, operation) {
			delete(f.awaited, operation)
			*from, f.ended[operation], f.checks, idle = min(*from, first), true, 0, false
		}
	}
	if idle {
		// Most operations are over at once, and their callers may be about to look at the dependents.
		f.checks++
		pace.Sleep(ctx, min(time.Duration(f.checks)*time.Millisecond, postponedPause))
	}
	return nil
}

// removals returns the numbers of the queue's running operations that remove tasks.
func (f *follower) removals(ctx context.Context) ([]uint64, error) {
	return views.Stored(ctx, f.svc.Queues, f.ID().Sibling(0), func(v *storage.View, uid uint64) (numbers []uint64, err error) {
		running, err := rows.RunningOperations(v, uid)
		for _, row := range running {
			// An operation that cannot be read takes no further step.
			if s, _ := convert.DecodeOperation(row); convert.RemovesTasks(s.GetOperation()) {
				numbers = append(numbers, row.Number)
			}
		}
		return numbers, err
	})
}
