package depth

import (
	"encoding/binary"
	"iter"
	"math"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Count is what a measurement has found of one queue.
type Count struct {
	Namespace, Queue string
	// Delayed includes the tasks that wait for a retry.
	Ready, Leased, Held, Delayed, Retrying, Dead int64
	// Age is how long the oldest ready task had waited when the measurement began.
	Age    time.Duration
	Paused bool
	// DeadLetters is rows.Use.OnlyLetters.
	DeadLetters bool
	Limits
}

// Limits are the rate limit of a queue, in tasks per second, and its concurrency limit. Each is -1 if it is not set.
type Limits struct {
	RateLimit   float64
	Concurrency int32
}

func appendLimits(b []byte, c *v1.QueueConfig) []byte {
	l := Limits{-1, -1}
	if c != nil && c.RateLimit != nil {
		l.RateLimit = c.GetRateLimit()
	}
	if c != nil && c.Concurrency != nil {
		l.Concurrency = c.GetConcurrency()
	}
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(b, math.Float64bits(l.RateLimit)), uint32(l.Concurrency))
}

func readLimits(r *rows.Reader) Limits { return Limits{math.Float64frombits(r.U64()), int32(r.U32())} }

// Counts are the queues that a measurement has found. They are valid only during the call that gets them.
type Counts struct {
	// Began is when the measurement began.
	Began  time.Time
	census *census
}

// All returns all queues that exist, in no order.
func (c Counts) All() iter.Seq[Count] {
	return func(yield func(Count) bool) {
		for q := range c.census.all() {
			if q.exists && !yield(c.count(q)) {
				return
			}
		}
	}
}

// Of returns one queue, if it exists.
func (c Counts) Of(namespace, name string) (Count, bool) {
	q := c.census.get(keyOf(routing.Root(namespace, name)))
	return c.count(&q), q.exists
}

func (c Counts) count(q *queue) Count {
	n := Count{Namespace: q.namespace, Queue: q.name, Ready: q.ready, Leased: q.leased, Held: q.held, Delayed: q.delayed + q.retrying, Dead: q.dead, Paused: q.paused, Limits: q.limits}
	n.Retrying = q.retrying
	n.DeadLetters = q.use.OnlyLetters()
	if q.oldest != 0 {
		n.Age = time.Duration(max(c.Began.UnixNano()-q.oldest, 0))
	}
	return n
}
