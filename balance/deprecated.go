package balance

import (
	"sync"
	"time"
)

// Sentence is the former name of EjectionTime.
//
// Deprecated: Use [EjectionTime].
type Sentence = EjectionTime

// ConstantSentence is the former name of ConstantEjectionTime.
//
// Deprecated: Use [ConstantEjectionTime].
func ConstantSentence(d time.Duration) Sentence { return ConstantEjectionTime(d) }

// JitteredSentence is the former name of JitteredEjectionTime.
//
// Deprecated: Use [JitteredEjectionTime].
func JitteredSentence(start, limit time.Duration) Sentence { return JitteredEjectionTime(start, limit) }

// ScheduledSentence is the former name of ScheduledEjectionTime.
//
// Deprecated: Use [ScheduledEjectionTime].
func ScheduledSentence(sentences ...time.Duration) Sentence {
	return ScheduledEjectionTime(sentences...)
}

// DefaultSentence is the former name of DefaultEjectionTime.
//
// Deprecated: Use [DefaultEjectionTime].
func DefaultSentence() Sentence { return DefaultEjectionTime() }

// Queue limits how many things are under way at once. It is safe for concurrent
// use.
//
// Deprecated: Use [ConnectLimit], whose waits can be cancelled and appear in Stats.
type Queue struct {
	// A ConnectLimit cannot do the work: it blocks its callers, and Do must not.
	mu      sync.Mutex
	limit   int
	running int
	waiting []func(done func())
}

// NewQueue creates a queue. If limit is less than 1, it counts as 2.
//
// Deprecated: Use [NewConnectLimit].
func NewQueue(limit int) *Queue {
	if limit < 1 {
		limit = 2
	}
	return &Queue{limit: limit}
}

// Do calls start when there is room: at once, or within the done of another.
// start must return soon, and done must be called when what it started has ended.
func (q *Queue) Do(start func(done func())) {
	q.mu.Lock()
	if q.running >= q.limit {
		q.waiting = append(q.waiting, start)
		q.mu.Unlock()
		return
	}
	q.running++
	q.mu.Unlock()
	start(sync.OnceFunc(q.finished))
}

// finished hands the place on to the first that waits.
func (q *Queue) finished() {
	q.mu.Lock()
	if len(q.waiting) == 0 {
		q.running--
		q.mu.Unlock()
		return
	}
	start := q.waiting[0]
	q.waiting[0] = nil
	q.waiting = q.waiting[1:]
	q.mu.Unlock()
	start(sync.OnceFunc(q.finished))
}

// Waiting returns how many have not been started.
func (q *Queue) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting)
}
