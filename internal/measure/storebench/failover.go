package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	writers      = 8
	callDeadline = 5 * time.Second
	// late is how much later than its deadline a call may end before it counts as lost.
	late = 500 * time.Millisecond
)

// failover kills the master of a replica set of three again and again.
type failover struct{ times int }

func (f *failover) flags(flags *flag.FlagSet) {
	flags.IntVar(&f.times, "failovers", 10, "how many masters are killed")
}

func (f *failover) run(ctx context.Context, in setup) error {
	if f.times < 1 {
		return errors.New("there must be a failover")
	}
	s, err := startSet(ctx, in.dir, 3, "")
	if err != nil {
		return err
	}
	defer s.close()
	value := make([]byte, valueSize)
	l := callers(writers, func() error {
		ctx, cancel := context.WithTimeout(context.Background(), callDeadline)
		defer cancel()
		b, row := randomRow()
		return put(ctx, s.router, b, row, value)
	})
	defer l.end()
	fmt.Printf("kill -9 of the master of three while %d callers put, each call with %v: from the killing to the first success of a write that began after it\n", writers, callDeadline)
	took := make([]time.Duration, f.times)
	for i := range took {
		// At any moment of the load.
		if err := sleep(ctx, time.Second+rand.N(500*time.Millisecond)); err != nil {
			return err
		}
		m, err := s.master(ctx)
		if err != nil {
			return err
		}
		at := time.Now()
		m.kill()
		if took[i], err = l.recovered(ctx, at, time.Now()); err != nil {
			return err
		}
		fmt.Printf("  %s: %v\n", m.id, took[i].Round(time.Millisecond))
		if err := m.start(); err != nil {
			return err
		}
		if err := s.wait(ctx); err != nil {
			return err
		}
	}
	l.end()
	slices.Sort(took)
	fmt.Printf("median of %d: %v, slowest %v\n", f.times, took[(f.times-1)/2].Round(time.Millisecond), took[f.times-1].Round(time.Millisecond))
	lost, slowest := 0, time.Duration(0)
	for _, c := range l.calls {
		slowest = max(slowest, c.ended-c.began)
		if c.ended-c.began > callDeadline+late {
			lost++
		}
	}
	fmt.Printf("%d calls, %d failed, %d lost beyond their deadline, the slowest took %v\n", len(l.calls), len(l.errs), lost, slowest.Round(time.Millisecond))
	if len(l.errs) > 0 {
		return fmt.Errorf("calls failed, the last with: %w", l.errs[len(l.errs)-1])
	}
	return nil
}

// recovered waits for the first write that began after the master was dead, and returns how long after
// the killing it succeeded.
func (l *load) recovered(ctx context.Context, killed, dead time.Time) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		if first, ok := l.firstAfter(dead); ok {
			return first.Sub(killed), nil
		}
		if err := sleep(ctx, 5*time.Millisecond); err != nil {
			return 0, cmp.Or(l.between(killed, time.Now()).err, fmt.Errorf("nothing could be written any more: %w", err))
		}
	}
}
