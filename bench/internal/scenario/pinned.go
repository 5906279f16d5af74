package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// pinned runs the work of together before, while and after a transaction pins PostgreSQL's horizon.
func pinned(ctx context.Context, r *run) error {
	return r.work(ctx, r.handle, func(w system.Workers) error {
		c, err := r.connect(ctx, producers)
		if err != nil {
			return err
		}
		defer c.close()
		l := &steadyLoad{run: r, callers: c, workers: w, db: r.server.(*system.SwitchyardServer).Database()}
		tenth := r.o.Pin / 10
		r.Figures[Size] = r.o.Pin.Seconds()
		fmt.Fprintln(os.Stderr)

		l.keep(ctx, "warm-up", r.o.WarmUp)
		r.Figures[Rate.In(Usual)], _ = l.keep(ctx, Usual, tenth)
		l.recordSizes(ctx, Usual)

		release, err := l.db.Pin(ctx)
		if err != nil {
			return err
		}
		var rates, peaks [10]float64
		for i := range rates {
			rates[i], peaks[i] = l.keep(ctx, Pinned, tenth)
			r.Figures[Rate.In(Pinned)] += rates[i] / 10
		}
		l.recordSizes(ctx, Pinned)
		l.err = errors.Join(l.err, release())

		_, peak := l.keep(ctx, "recovery", tenth)
		l.recordSizes(ctx, After)
		r.Figures[Rate.In(After)], _ = l.keep(ctx, After, tenth/2)
		r.Figures[Rate.In(Slowest)] = slices.Min(rates[:])
		r.Figures[TablesMB.In(Pinned)] = max(slices.Max(peaks[:]), peak)
		return l.err
	})
}

// steadyLoad is producers and workers that go on from phase to phase. After an error, its methods do nothing.
type steadyLoad struct {
	*run
	callers callers
	workers system.Workers
	db      *system.Database
	err     error
}

// keep keeps the load up for a time. It returns the completions per second, and the largest size of the tables.
func (l *steadyLoad) keep(ctx context.Context, phase string, length time.Duration) (rate, peakMB float64) {
	if l.err != nil {
		return 0, 0
	}
	var before, done int64
	var mb float64
	before, l.err = l.workers.Completed(ctx)
	start := time.Now()
	for l.err == nil && time.Since(start) < length {
		_, addErr := l.add(ctx, l.callers, min(time.Second, length-time.Since(start)))
		done, l.err = l.workers.Completed(ctx)
		var sizeErr error
		mb, sizeErr = l.db.TablesMB(ctx)
		peakMB, l.err = max(peakMB, mb), errors.Join(addErr, l.err, sizeErr)
	}
	rate = float64(done-before) / time.Since(start).Seconds()
	fmt.Fprintf(os.Stderr, "    %-8s %7.0f/s, tables %6.0f MB, %d tasks wait\n", phase, rate, mb, l.l.Made()-l.l.Handled())
	return rate, peakMB
}

// recordSizes is called between phases, since reading bloated tables would slow the load.
func (l *steadyLoad) recordSizes(ctx context.Context, phase string) {
	if l.err == nil {
		l.Figures[TablesMB.In(phase)], l.err = l.db.TablesMB(ctx)
	}
	if l.err == nil {
		l.Figures[LiveMB.In(phase)], l.err = l.db.LiveMB(ctx)
	}
}
