package owner

import (
	"context"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// catchUpTime bounds the wait for partitions that never settle, because they are busy or cannot pass a task on.
const catchUpTime = 10 * time.Second

// CatchUp returns when all partitions have done what is due by a clock that has been advanced, and what follows from it.
// It loads those that are due.
func (t *Table) CatchUp(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	for pause := pace.Doubling(50*time.Microsecond, 10*time.Millisecond); ; {
		settled, err := t.settled(bounded)
		if settled {
			return nil
		}
		if !pause.Sleep(bounded) {
			if ctx.Err() == nil {
				t.Log.Warn("the clock was advanced, but some partitions are still busy", "err", errors.Join(err, bounded.Err()))
			}
			return ctx.Err()
		}
	}
}

func (t *Table) settled(ctx context.Context) (bool, error) {
	// A partition that was settled can get work from one that is asked later. Then it is not settled in the second pass, or
	// it has passed the work on with a new job.
	jobs := t.JobsBegun()
	if err := t.alarms.RingNow(ctx); err != nil {
		return false, err
	}
	for range 2 {
		all := true
		for _, e := range t.snapshot() {
			all = e.running() && e.Settled(ctx) && all
		}
		if !all {
			return false, nil
		}
	}
	return jobs == t.JobsBegun(), nil
}
