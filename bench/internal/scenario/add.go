package scenario

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// callers are adders that are connected.
type callers []system.Adder

// connect makes n adders. Each adds a task, since some clients connect only then.
func (r *run) connect(ctx context.Context, n int) (callers, error) {
	all := make(callers, n)
	var g errgroup.Group
	g.SetLimit(32) // within every server's listen backlog
	for i := range all {
		g.Go(func() error {
			a, err := r.q.Adder(ctx)
			if err != nil {
				return err
			}
			all[i] = a
			return a.Add(ctx, r.l.Payload())
		})
	}
	if err := g.Wait(); err != nil {
		all.close()
		return nil, err
	}
	return all, nil
}

func (c callers) close() {
	var g errgroup.Group
	for _, a := range c {
		if a != nil {
			g.Go(a.Close)
		}
	}
	_ = g.Wait() // every add has been answered
}

// each runs f for all callers at once, and returns all times that they noted.
func (c callers) each(f func(a system.Adder, took *[]time.Duration) error) ([]time.Duration, error) {
	all := make([][]time.Duration, len(c))
	var g errgroup.Group
	for i, a := range c {
		g.Go(func() error { return f(a, &all[i]) })
	}
	err := g.Wait()
	return slices.Concat(all...), err
}

// add lets each caller add one task after the other, and returns how long each add took.
func (r *run) add(ctx context.Context, c callers, length time.Duration) ([]time.Duration, error) {
	end := time.Now().Add(length)
	return c.each(func(a system.Adder, took *[]time.Duration) error {
		for now := time.Now(); now.Before(end); {
			if err := a.Add(ctx, r.l.Payload()); err != nil {
				return err
			}
			began := now
			now = time.Now()
			*took = append(*took, now.Sub(began))
		}
		return nil
	})
}

// addOnSchedule makes payloads at an even rate, and lets the next free caller add each.
func (r *run) addOnSchedule(ctx context.Context, c callers, perSecond float64, length time.Duration) error {
	due, err := schedule(perSecond, length, func(time.Time) []byte { return r.l.Payload() })
	if err != nil {
		return err
	}
	_, err = c.each(func(a system.Adder, _ *[]time.Duration) error {
		for p := range due {
			if err := a.Add(ctx, p); err != nil {
				return err
			}
		}
		return nil
	})
	return err
}

// capacity warms up, and then measures callers that add as fast as they can.
func (r *run) capacity(ctx context.Context, c callers, length time.Duration) error {
	if _, err := r.add(ctx, c, r.o.WarmUp); err != nil {
		return err
	}
	record := r.meter()
	took, err := r.add(ctx, c, length)
	if err == nil {
		err = record(int64(len(took)))
	}
	r.recordLatencies(took)
	return err
}

func closedLoop(n int) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error {
		c, err := r.connect(ctx, n)
		if err != nil {
			return err
		}
		defer c.close()
		if err := r.capacity(ctx, c, r.o.Duration); err != nil {
			return err
		}
		return r.check(ctx)
	}
}

// openLoop adds on a schedule that does not wait for the system. An add is timed
// from when it was due, so a stall counts for all the adds that it holds up.
func openLoop(ctx context.Context, r *run) error {
	c, err := r.connect(ctx, adders)
	if err != nil {
		return err
	}
	defer c.close()
	if err := r.capacity(ctx, c, r.o.Duration/2); err != nil {
		return err
	}
	rate := openLoad * r.Figures[Rate]
	r.Figures[Offered] = rate
	record := r.meter()
	due, err := schedule(rate, r.o.Duration, func(at time.Time) time.Time { return at })
	if err != nil {
		return err
	}
	took, err := c.each(func(a system.Adder, took *[]time.Duration) error {
		for at := range due {
			if err := a.Add(ctx, r.l.Payload()); err != nil {
				return err
			}
			*took = append(*took, time.Since(at))
		}
		return nil
	})
	if err == nil {
		err = record(int64(len(took)))
	}
	if err != nil {
		return err
	}
	r.recordLatencies(took)
	return r.check(ctx)
}

// fill adds batches until it has added so many tasks or the time is over, but at least one batch.
func (r *run) fill(ctx context.Context, tasks int, limit time.Duration) (added int64, err error) {
	a, err := r.q.Adder(ctx)
	if err != nil {
		return 0, err
	}
	defer a.Close()
	return r.addBatches(ctx, a, tasks, limit)
}

func (r *run) addBatches(ctx context.Context, a system.Adder, tasks int, limit time.Duration) (int64, error) {
	for added, start := 0, time.Now(); ; {
		n := min(batchSize, tasks-added)
		if err := a.AddBatch(ctx, r.l.Batch(n)); err != nil {
			return 0, err
		}
		if added += n; added == tasks || time.Since(start) >= limit {
			return int64(added), nil
		}
	}
}

func batchAdd(ctx context.Context, r *run) error {
	const unlimited = 20_000_000
	c, err := r.connect(ctx, 1)
	if err != nil {
		return err
	}
	defer c.close()
	if _, err := r.addBatches(ctx, c[0], unlimited, r.o.WarmUp); err != nil {
		return err
	}
	record := r.meter()
	added, err := r.addBatches(ctx, c[0], unlimited, r.o.Duration)
	if err == nil {
		err = record(added)
	}
	if err != nil {
		return err
	}
	return r.check(ctx)
}

func memory(ctx context.Context, r *run) error {
	added, err := r.fill(ctx, r.o.Waiting, r.o.Limit)
	if err != nil {
		return err
	}
	time.Sleep(r.o.Duration / 2)
	r.Figures[Size], r.Figures[ResidentMB] = float64(added), r.server.Usage().ResidentMB()
	return r.check(ctx)
}

func idle(_ context.Context, r *run) error {
	time.Sleep(r.o.Duration)
	r.watchIdle(3 * r.o.Duration)
	return nil
}
