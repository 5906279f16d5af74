package runner

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// JobPause is the longest pause after a round of a background job has failed.
	JobPause = 2 * time.Second
	// stuckAfter is how long a background job fails before operators are told. A change of owner takes less.
	stuckAfter = 30 * time.Second
)

func (r *Runner) startJob(j partition.Job) {
	r.env.jobsBegun.Add(1)
	next, ended := r.Host.Job(j)
	r.env.Background(func(context.Context) {
		if ended != nil {
			defer ended()
		}
		r.runJob(r.serving, j, next)
	})
}

// runJob runs rounds until there is nothing left to do, or the partition leaves memory.
func (r *Runner) runJob(ctx context.Context, j partition.Job, next background.Round) {
	env := r.env
	pause := pace.Jittered(background.FirstRetry, JobPause)
	from, idle := uint64(partition.NoNews), false
	succeeded, stuck := env.Monotonic(), false
	setStuck := func(now bool) {
		if now && !stuck {
			env.stuck.Inc()
		} else if stuck && !now {
			env.stuck.Dec()
		}
		stuck = now
	}
	defer setStuck(false)
	for {
		in := &partition.CheckIn{Job: j, Idle: idle}
		if r.Request(in) != nil || in.Ended {
			return
		}
		from = min(from, in.From)
		err := env.Guarded(func() (err error) {
			idle, err = next(ctx, &from)
			return err
		})
		if err == nil || err == background.ErrLater {
			succeeded = env.Monotonic()
			setStuck(false)
		} else if !stuck && ctx.Err() == nil && env.Monotonic()-succeeded > int64(stuckAfter) {
			setStuck(true)
			env.Log.Warn("a partition cannot pass on or remove tasks or messages, and keeps trying", "partition", r.id.String(), "err", err)
		}
		if err == nil {
			pause.Reset()
		} else if idle = false; !pause.Sleep(ctx) {
			return
		}
	}
}
