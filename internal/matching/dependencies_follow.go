package matching

import (
	"context"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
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
	*runner
	// released is the number below which no outcome has to wait any more, and seen the one after the last that was postponed.
	released, seen uint64
	// awaited are operations that were running after the outcomes below covered had been seen. Later ones cannot have
	// caused these, so a stream of operations does not postpone them for ever.
	awaited []uint64
	covered uint64
	// first is the lowest number of an outcome that is postponed, if seen is above released.
	first  uint64
	checks int // since the last release
}

func (f *follower) round(ctx context.Context, from *uint64) (idle bool, err error) {
	var next uint64
	err = f.plan(ctx, func(s depend.Site) (plan depend.Plan, err error) {
		passed := false
		s.Postpone = func(number uint64) bool {
			if number < f.released {
				return false
			}
			if f.seen <= f.released || number < f.first {
				f.first = number
			}
			// A page that has only such outcomes has an empty plan, but others may follow it.
			passed, f.seen = true, max(f.seen, number+1)
			return true
		}
		plan, next, err = depend.FollowUp(s, min(*from, rows.SeqEnd-1), pageRows)
		idle = len(plan) == 0 && !passed
		return plan, err
	})
	if err != nil {
		return false, err
	}
	if *from = next; f.seen <= f.released {
		return idle, nil
	}
	return false, f.release(ctx, from, idle)
}

// release moves from back to the postponed outcomes whose operations have ended. If there are none, an idle job rests.
func (f *follower) release(ctx context.Context, from *uint64, idle bool) error {
	running, err := f.removals(ctx)
	if err != nil {
		return err
	}
	if f.covered <= f.released {
		f.awaited, f.covered = running, f.seen
	}
	if !slices.ContainsFunc(f.awaited, func(number uint64) bool { return slices.Contains(running, number) }) {
		*from, f.first, f.released, f.checks = min(*from, f.first), f.covered, f.covered, 0
	} else if idle {
		// Most operations are over at once, and their callers may be about to look at the dependents.
		f.checks++
		pace.Sleep(ctx, min(time.Duration(f.checks)*time.Millisecond, postponedPause))
	}
	return nil
}

// removals returns the numbers of the queue's running operations that remove tasks.
func (f *follower) removals(ctx context.Context) ([]uint64, error) {
	return viewStored(ctx, f.engine, f.id.Sibling(0), func(v *storage.View, uid uint64) (numbers []uint64, err error) {
		running, err := rows.RunningOperations(v, uid)
		for _, row := range running {
			// An operation that cannot be read takes no further step.
			s, _ := queues.DecodeOperation(row)
			req := s.GetOperation().GetRequest()
			if a := req.GetAction(); !req.GetDryRun() && (a == v1.TaskAction_TASK_ACTION_CANCEL || a == v1.TaskAction_TASK_ACTION_DROP) {
				numbers = append(numbers, row.Number)
			}
		}
		return numbers, err
	})
}
