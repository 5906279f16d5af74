package matching

import (
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A panic in the work of one partition is a fault of this program, and would be one of the
// whole node if nobody caught it. The partition is dropped instead: what it had in memory
// cannot be trusted any more. Nothing half-done gets into the store by that, since a write is
// handed over whole or not at all, and the next owner fences the last one's. Its callers are
// told, and the next call loads it anew. One that panics again and again stays away for a
// while, so that it does not keep the node busy and its callers waiting.

const (
	// maxPanicText is where the text of a panic is cut.
	maxPanicText = 4096
	// maxPanics within panicWindow keep a partition away for panicRest, or until somebody
	// repairs, changes, pauses or resumes its queue, or the node is started again.
	maxPanics   = 3
	panicWindow = int64(10 * time.Minute)
	panicRest   = int64(time.Hour)
)

// panicBook remembers which partitions panicked.
type panicBook struct {
	mu sync.Mutex
	by map[routing.Partition]*panicRecord
}

type panicRecord struct {
	times []int64 // monotonic clock; the last maxPanics
	last  string
	until int64 // the partition stays away; 0: it does not
}

// add notes a panic and says whether the partition is to stay away.
func (b *panicBook) add(id routing.Partition, now int64, value any) (away bool) {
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

// forget lets a partition in again.
func (b *panicBook) forget(id routing.Partition) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.by, id)
}

// of tells what is wrong with a partition, for people: empty when nothing is. away says
// that it is not to be loaded.
func (b *panicBook) of(id routing.Partition, now int64) (what string, away bool) {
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

// panicked notes that a partition's work panicked, and returns the error for its callers.
func (e *Engine) panicked(id routing.Partition, p *queues.PanicError) error {
	away := e.panics.add(id, e.monotonic(), p.Value)
	e.metrics.queues.Panicked(queueOf(id))
	e.log.Error("a partition panicked and was unloaded; please report this", "partition", id.String(), "stays_away", away, "panic", p.Value, "stack", string(p.Stack))
	what, _ := e.panics.of(id, e.monotonic())
	return errPartitionFailed(id, what)
}

// away refuses a partition that is not to be loaded.
func (e *Engine) away(id routing.Partition) error {
	if what, away := e.panics.of(id, e.monotonic()); away {
		return errPartitionFailed(id, what)
	}
	return nil
}

// abandon ends a partition that has panicked, and takes the ends of its work until all is over.
func (o *runner) abandon(c *partition.Partition, t *turn, p *queues.PanicError) {
	o.fault = o.engine.panicked(o.id, p)
	o.mu.Lock()
	o.stopped = true
	o.mu.Unlock()
	o.endForwards()
	c.Abandon(o.fault, &t.work, append(t.results, t.calls...))
	for {
		c.Ready(&t.work)
		o.start(&t.work)
		o.mu.Lock()
		events := append(o.results, o.calls...)
		o.results, o.calls = nil, nil
		o.mu.Unlock()
		for _, ev := range events {
			c.Step(ev)
		}
		if len(events) > 0 {
			continue
		}
		if t.work.Idle && o.exit() {
			o.engine.metrics.unloaded(o)
			return
		}
		<-o.signal
	}
}

// helped runs work of a partition on another goroutine. instead is the event that tells the
// partition that the work is over when it panics.
func (o *runner) helped(fn func(), instead func(err error) any) {
	defer func() {
		if v := recover(); v != nil {
			err := o.engine.panicked(o.id, queues.Caught(v))
			o.internal(instead(err))
			o.internal(partition.Fail{Err: err})
		}
	}()
	fn()
}
