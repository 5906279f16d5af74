package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/load"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// The phases of the rows with a backlog. Each has a Rate and the costs of a task.
const (
	Empty   = "empty"   // batches into the empty queue
	Batches = "batches" // while the backlog waits
	Adds    = "adds"    // single ones, likewise
	Drain   = "drain"
)

// AtTenth names a phase of the row large-backlog while a tenth of the tasks wait.
func AtTenth(phase string) string { return phase + "-tenth" }

// The bounds of a backlog. Each phase needs some tasks, and the ledger must have room for all.
const (
	MinBacklog = 1000
	MaxBacklog = 50_000_000
)

// backlog measures batches before and after it has made a backlog, and then the drain.
func backlog(ctx context.Context, r *run) error {
	size := int64(r.o.Backlog)
	r.Figures[Size] = float64(size)
	if err := r.warmUpOnAnotherQueue(ctx, r.o.Backlog/20); err != nil {
		return err
	}
	c, err := r.connect(ctx, importers)
	if err != nil {
		return err
	}
	defer c.close()
	if err := r.measureBatches(ctx, Empty, c, size/5); err != nil {
		return err
	}
	if err := r.importTasks(ctx, c, size-r.waiting()); err != nil {
		return err
	}
	if err := r.measureBatches(ctx, Batches, c, size/5); err != nil {
		return err
	}
	return r.measureDrain(ctx, Drain, size)
}

// warmUpOnAnotherQueue keeps the slow start of a new server out of the rate for an empty queue.
func (r *run) warmUpOnAnotherQueue(ctx context.Context, tasks int) error {
	q, err := r.row.open(ctx, r.server, "warm-up")
	if err != nil {
		return err
	}
	other := &run{q: q, l: load.NewLedger(load.PayloadSize)}
	_, err = other.fill(ctx, tasks, r.o.Limit)
	return err
}

// largeBacklog measures rates at two sizes, and watches memory, elections and another queue all along.
func largeBacklog(ctx context.Context, r *run) error {
	s := r.server.(*system.SwitchyardServer)
	r.Figures[Size] = float64(r.o.LargeBacklog)
	budget, err := s.BudgetMB(ctx)
	if err != nil {
		return err
	}
	firstTerm, err := s.Term(ctx)
	if err != nil {
		return err
	}
	loadErr := r.besideAnotherQueue(ctx, func() error { return r.grow(ctx, s) })
	// These may explain why the load has failed.
	r.Figures[BudgetMB] = budget
	r.Figures[PeakMB] = s.PeakMB()
	lastTerm, err := s.Term(ctx)
	if err == nil {
		r.Figures[Elections] = lastTerm - firstTerm
	}
	return errors.Join(loadErr, err)
}

// grow makes the large backlog in tenths, and measures after the first and the last.
func (r *run) grow(ctx context.Context, s *system.SwitchyardServer) error {
	c, err := r.connect(ctx, adders)
	if err != nil {
		return err
	}
	defer c.close()
	size := int64(r.o.LargeBacklog)
	measure := func(batches, adds, drain string) error {
		if err := r.measureBatches(ctx, batches, c[:importers], size/50); err != nil {
			return err
		}
		if err := r.inPhase(adds, func(p *run) error { return p.capacity(ctx, c, r.o.Duration) }); err != nil {
			return err
		}
		return r.measureDrain(ctx, drain, size/50)
	}
	for tenths := int64(1); tenths <= 10; tenths++ {
		if err := r.importTasks(ctx, c[:importers], size*tenths/10-r.waiting()); err != nil {
			return err
		}
		logProgress("%d tasks wait, peak %.0f MB", r.waiting(), s.PeakMB())
		if tenths > 1 {
			continue
		}
		if err := measure(AtTenth(Batches), AtTenth(Adds), AtTenth(Drain)); err != nil {
			return err
		}
		r.Figures[PeakMB.In(AtTenth(Drain))] = s.PeakMB()
	}
	return measure(Batches, Adds, Drain)
}

func (r *run) waiting() int64 { return r.l.Made() - r.l.Handled() }

// importTasks lets the callers add so many tasks in all, in batches.
func (r *run) importTasks(ctx context.Context, c callers, tasks int64) error {
	var taken atomic.Int64
	_, err := c.each(func(a system.Adder, _ *[]time.Duration) error {
		for {
			first := taken.Add(batchSize) - batchSize
			if first >= tasks {
				return nil
			}
			if err := a.AddBatch(ctx, r.l.Batch(int(min(batchSize, tasks-first)))); err != nil {
				return err
			}
		}
	})
	return err
}

func (r *run) measureBatches(ctx context.Context, phase string, c callers, tasks int64) error {
	return r.inPhase(phase, func(p *run) error {
		record := p.meter()
		if err := p.importTasks(ctx, c, tasks); err != nil {
			return err
		}
		return record(tasks)
	})
}

// measureDrain starts workers, and stops them when they have completed so many tasks.
func (r *run) measureDrain(ctx context.Context, phase string, tasks int64) error {
	return r.inPhase(phase, func(p *run) error {
		record := p.meter()
		return p.work(ctx, p.handle, func(w system.Workers) error {
			for ctx.Err() == nil {
				n, err := w.Completed(ctx)
				if err != nil {
					return err
				}
				if n >= tasks {
					return record(n)
				}
				time.Sleep(10 * time.Millisecond)
			}
			return ctx.Err()
		})
	})
}

// inPhase gives f a run whose figures and profiles get the name of the phase.
func (r *run) inPhase(phase string, f func(*run) error) error {
	p := *r
	p.phase = phase
	p.Figures = map[Figure]float64{}
	if err := f(&p); err != nil {
		return fmt.Errorf("%s: %w", phase, err)
	}
	for figure, v := range p.Figures {
		r.Figures[figure.In(phase)] = v
	}
	logProgress("%s %.0f/s, server %.0f µs", phase, p.Figures[Rate], p.Figures[ServerCPU])
	return nil
}

// logProgress begins a line, which the next one or the row's result ends.
func logProgress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "\n    %s %s  ", time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}
