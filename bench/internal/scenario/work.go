package scenario

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// work runs f while workers work, and then checks that no task is missing.
func (r *run) work(ctx context.Context, handle func([]byte), f func(system.Workers) error) error {
	handlers := workers
	perClient := max(r.row.perClient, 1)
	if r.row.fleet {
		handlers = fleetWorkers * fleetHandlers
		perClient = fleetHandlers
	}
	w, err := r.q.Work(ctx, handlers, perClient, handle)
	if err != nil {
		return err
	}
	if err := errors.Join(f(w), w.Stop(ctx)); err != nil {
		return err
	}
	return r.check(ctx)
}

func (r *run) handle(p []byte) { r.l.Handle(p) }

// completed waits until all tasks are completed or the time is over, and returns how many are.
func (r *run) completed(ctx context.Context, w system.Workers, limit time.Duration) (int64, error) {
	for end := time.Now().Add(limit); ; time.Sleep(2 * time.Millisecond) {
		over := time.Now().After(end) || ctx.Err() != nil
		if !over && r.l.Handled() < r.l.Made() {
			continue // asking can cost the server a query
		}
		if n, err := w.Completed(ctx); err != nil || over || n >= r.l.Made() {
			return n, err
		}
	}
}

func drain(ctx context.Context, r *run) error {
	if _, err := r.fill(ctx, r.o.Drain, r.o.Duration); err != nil {
		return err
	}
	connected := make(chan struct{}) // the time to connect does not count
	handle := func(p []byte) {
		<-connected
		r.handle(p)
	}
	return r.work(ctx, handle, func(w system.Workers) error {
		record := r.meter()
		close(connected)
		// Some clients connect only now. The warm-up must leave most of the backlog.
		for end := time.Now().Add(r.o.WarmUp); time.Now().Before(end) && r.l.Handled() < r.l.Made()/8; {
			time.Sleep(2 * time.Millisecond)
		}
		before, err := w.Completed(ctx)
		if err != nil {
			return err
		}
		if before < r.l.Made()/2 {
			record = r.meter()
			if before, err = w.Completed(ctx); err != nil { // the workers went on while the meter started
				return err
			}
		} else {
			before = 0
		}
		n, err := r.completed(ctx, w, r.o.Duration)
		if err != nil {
			return err
		}
		return record(n - before)
	})
}

// together counts completions while producers add, and for up to half as long
// afterwards. So neither side makes a system look fast by starving the other.
func together(producers int) func(context.Context, *run) error {
	return func(ctx context.Context, r *run) error { return r.produceAndWork(ctx, producers) }
}

func (r *run) produceAndWork(ctx context.Context, producers int) error {
	return r.work(ctx, r.handle, func(w system.Workers) error {
		c, err := r.connect(ctx, producers)
		if err != nil {
			return err
		}
		defer c.close()
		if _, err := r.add(ctx, c, r.o.WarmUp); err != nil {
			return err
		}
		before, err := r.completed(ctx, w, r.o.Duration)
		if err != nil {
			return err
		}
		record := r.meter()
		if _, err := r.add(ctx, c, r.o.Duration); err != nil {
			return err
		}
		n, err := r.completed(ctx, w, r.o.Duration/2)
		if err != nil {
			return err
		}
		if n < r.l.Made() {
			r.Note = "the workers fell behind"
		}
		return record(n - before)
	})
}

// addToHandler stamps payloads on a schedule, so the wait for a free producer counts.
func addToHandler(ctx context.Context, r *run) error {
	var (
		mu   sync.Mutex
		ages []time.Duration
	)
	handle := func(p []byte) {
		mu.Lock() // whoever sees the task handled must find its age
		defer mu.Unlock()
		if age, ok := r.l.Handle(p); ok {
			ages = append(ages, age)
		}
	}
	return r.work(ctx, handle, func(w system.Workers) error {
		c, err := r.connect(ctx, producers)
		if err != nil {
			return err
		}
		defer c.close()
		for i, length := range []time.Duration{r.o.WarmUp, r.o.Duration} {
			if i > 0 {
				r.Begin(r.phase, length)
			}
			mu.Lock()
			ages = nil
			mu.Unlock()
			err := r.addOnSchedule(ctx, c, handlerRate, length)
			if err == nil {
				_, err = r.completed(ctx, w, 10*time.Second)
			}
			if err != nil {
				return err
			}
			if r.l.Handled() < r.l.Made() {
				return errors.New("some tasks did not reach a handler within 10 s")
			}
		}
		mu.Lock()
		defer mu.Unlock()
		r.Figures[Size] = float64(len(ages))
		r.recordLatencies(ages)
		return nil
	})
}
