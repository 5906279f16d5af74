package runner

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A panic in one partition must not crash the node. The partition is unloaded instead, since its memory cannot be trusted.
// Nothing partial reaches the store: writes are atomic, and the next owner fences this one. Callers get an error, and the
// next call reloads the partition. One that keeps panicking is suspended for a while.

const (
	// maxPanicText is where the text of a panic is cut.
	maxPanicText = 4096
	// maxPanics within panicWindow keep a partition away for panicRest, or until somebody
	// repairs, changes, pauses or resumes its queue, or the node is started again.
	maxPanics   = 3
	panicWindow = int64(10 * time.Minute)
	panicRest   = int64(time.Hour)
)

// Panics remembers which partitions panicked.
type Panics struct {
	mu sync.Mutex
	by map[routing.Partition]*panicRecord
}

type panicRecord struct {
	times []int64 // monotonic clock; the last maxPanics
	last  string
	until int64 // the partition stays away; 0: it does not
}

// add records a panic and reports whether the partition is now suspended.
func (b *Panics) add(id routing.Partition, now int64, value any) (away bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.by == nil {
		b.by = map[routing.Partition]*panicRecord{}
	}
	for old, r := range b.by {
		if r.over(now) {
			delete(b.by, old)
		}
	}
	r := b.by[id]
	if r == nil {
		r = &panicRecord{}
		b.by[id] = r
	}
	r.times = append(r.times, now)
	r.times = r.times[max(len(r.times)-maxPanics, 0):]
	if r.last = fmt.Sprint(value); len(r.last) > maxPanicText {
		r.last = r.last[:maxPanicText]
	}
	if len(r.times) == maxPanics && now-r.times[0] < panicWindow {
		r.until = now + panicRest
	}
	return r.until > now
}

func (r *panicRecord) over(now int64) bool {
	return r.until <= now && now-r.times[len(r.times)-1] >= panicWindow
}

// Forget ends a partition's suspension.
func (b *Panics) Forget(id routing.Partition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.by, id)
}

// Of describes the recent panics of a partition, or returns "". away is set if it must not be loaded.
func (b *Panics) Of(id routing.Partition, now int64) (what string, away bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.by[id]
	switch {
	case r == nil || r.over(now):
		return "", false
	case r.until > now:
		return fmt.Sprintf("it panicked %d times and stays unloaded for %v, or until its queue is repaired, resumed or updated; last panic: %s",
			len(r.times), time.Duration(r.until-now).Round(time.Second), r.last), true
	}
	return fmt.Sprintf("it panicked %v ago and was reloaded; last panic: %s", time.Duration(now-r.times[len(r.times)-1]).Round(time.Second), r.last), false
}

func errPartitionFailed(id routing.Partition, what string) error {
	return reason.New(codes.Unavailable, reason.PartitionFailed, map[string]string{"queue": id.Queue},
		"partition %v failed because of a bug in the server: %s; see the log of the server, and run `switchyard queue repair %s --namespace %s`",
		id, what, id.Queue, id.Namespace)
}

// PartitionError is StoreError for the partition's own work, which may also have panicked.
func (env *Env) PartitionError(id routing.Partition, err error) error {
	if p, ok := errors.AsType[*apierr.PanicError](err); ok {
		return env.panicked(id, p)
	}
	return env.StoreError(err)
}

// panicked records a panic, and returns the error for the partition's callers.
func (env *Env) panicked(id routing.Partition, p *apierr.PanicError) error {
	suspended := env.Panics.add(id, env.Monotonic(), p.Value)
	env.Activity.Panicked(background.QueueOf(id))
	env.Log.Error("a partition panicked and was unloaded; please report this", "partition", id.String(), "stays_away", suspended, "panic", p.Value, "stack", string(p.Stack))
	what, _ := env.Panics.Of(id, env.Monotonic())
	return errPartitionFailed(id, what)
}

// Suspended returns an error for a partition that must not be loaded.
func (env *Env) Suspended(id routing.Partition) error {
	if what, suspended := env.Panics.Of(id, env.Monotonic()); suspended {
		return errPartitionFailed(id, what)
	}
	return nil
}

// abandon gives up a partition that has panicked. It reports whether all its work has ended.
func (r *Runner) abandon(c *partition.Partition, t *turn, p *apierr.PanicError) (over bool) {
	r.loop.abandoned = true
	r.fail(r.env.panicked(r.id, p))
	c.Abandon(r.fault, &t.work, append(t.results, t.calls...))
	t.results, t.calls = nil, nil
	c.Ready(&t.work)
	r.start(&t.work)
	return t.work.Idle && r.exit()
}

// windDown is the turn of an abandoned partition, which only takes the ends of its work.
func (r *Runner) windDown(c *partition.Partition, t *turn) (over bool) {
	for _, ev := range append(t.results, t.calls...) {
		c.Step(ev)
	}
	c.Ready(&t.work)
	r.start(&t.work)
	return t.work.Idle && r.exit()
}

// Go runs work of the partition on another goroutine, and posts the event that ends it. If the work panics, failed
// makes that event, and the partition is unloaded.
func (r *Runner) Go(work func() partition.Event, failed func(error) partition.Event) {
	go func() {
		defer func() {
			if v := recover(); v != nil {
				err := r.env.panicked(r.id, apierr.Caught(v))
				r.Post(failed(err))
				r.Post(partition.Fail{Err: err})
			}
		}()
		r.Post(work())
	}()
}
