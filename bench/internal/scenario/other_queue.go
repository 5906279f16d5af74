package scenario

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/bench/internal/load"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// OtherQueue is the phase of the figures of besideAnotherQueue: Size, Unserved, P50, P99 and Longest.
const OtherQueue = "other-queue"

const (
	otherInterval = 50 * time.Millisecond // between its tasks
	otherTimeout  = 10 * time.Second      // after which a task counts as not served
)

// besideAnotherQueue runs f while a second queue gets a few tasks, and records how long they take to reach a handler.
func (r *run) besideAnotherQueue(ctx context.Context, f func() error) error {
	q, err := r.row.open(ctx, r.server, "other")
	if err != nil {
		return err
	}
	var (
		other = &run{q: q, l: load.NewLedger(load.PayloadSize)}
		mu    sync.Mutex
		ages  []time.Duration
	)
	w, err := q.Work(ctx, fleetHandlers, fleetHandlers, func(p []byte) {
		mu.Lock()
		defer mu.Unlock()
		before := other.l.Handled()
		age, _ := other.l.Handle(p)
		if other.l.Handled() > before { // its first delivery
			ages = append(ages, age)
		}
	})
	if err != nil {
		return err
	}
	a, err := q.Adder(ctx)
	if err != nil {
		return errors.Join(err, w.Stop(ctx))
	}
	defer a.Close()
	stop := other.addRegularly(ctx, a)
	err = f()
	addErr := stop()
	_, _ = other.completed(ctx, w, otherTimeout) // Stop returns the same error.
	if failure := errors.Join(addErr, w.Stop(ctx)); failure != nil {
		r.Note = fmt.Sprintf("the other queue: %.300s", failure)
	}
	for figure, v := range serviceFigures(other.l.Made(), ages) {
		r.Figures[figure.In(OtherQueue)] = v
	}
	return err
}

// addRegularly adds tasks until stop is called, which returns the first error. No add waits for the one before, so the
// adder must allow concurrent calls, as that of Switchyard's SDK does.
func (r *run) addRegularly(ctx context.Context, a system.Adder) (stop func() error) {
	var g errgroup.Group
	stopped := make(chan struct{})
	add := func() error {
		ctx, cancel := context.WithTimeout(ctx, otherTimeout)
		defer cancel()
		return a.Add(ctx, r.l.Payload())
	}
	g.Go(func() error {
		ticks := time.Tick(otherInterval)
		for {
			g.Go(add)
			select {
			case <-ticks:
			case <-stopped:
				return nil
			}
		}
	})
	return func() error {
		close(stopped)
		return g.Wait()
	}
}

// serviceFigures sums up so many tasks, of which some reached a handler at these ages.
func serviceFigures(tasks int64, ages []time.Duration) map[Figure]float64 {
	slices.Sort(ages)
	served, _ := slices.BinarySearch(ages, otherTimeout)
	figures := map[Figure]float64{Size: float64(tasks), Unserved: float64(tasks - int64(served))}
	if n := len(ages); n > 0 {
		figures[P50] = micros(ages[n/2])
		figures[P99] = micros(ages[n*99/100])
		figures[Longest] = micros(ages[n-1])
	}
	return figures
}
