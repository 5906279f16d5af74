package scenario

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// steady measures the cores that the nodes use while tasks are added and completed at a fixed rate.
func steady(perSecond float64) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		return r.work(ctx, r.handle, func(w system.Workers) error {
			c, err := r.connect(ctx, adders)
			if err != nil {
				return err
			}
			defer c.close()
			offer := func(length time.Duration) (completed int64, err error) {
				if err := r.addOnSchedule(ctx, c, perSecond, length); err != nil {
					return 0, err
				}
				return r.completed(ctx, w, r.o.Limit)
			}
			before, err := offer(r.o.WarmUp)
			if err != nil {
				return err
			}
			record := r.meter()
			after, err := offer(r.o.Duration)
			if err != nil {
				return err
			}
			if err := record(after - before); err != nil {
				return err
			}
			r.Figures[Offered] = perSecond
			r.Figures[Cores] = r.Figures[ServerCPU] * r.Figures[Rate] / 1e6
			r.Figures[BusiestCores] = r.Figures[BusiestCPU] * r.Figures[Rate] / 1e6
			if r.Figures[Rate] < 0.95*perSecond {
				r.Note = "the rate was not reached"
			}
			return nil
		})
	}
}
