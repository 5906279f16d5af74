package router

import (
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// notifier wakes goroutines that wait for news. Its zero value is ready to use.
type notifier struct {
	mu sync.Mutex
	ch chan struct{} // nil while nothing waits
}

// wait returns a channel that is closed at the next ring.
func (b *notifier) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	// The channel is created on demand, so that a change without waiters allocates nothing.
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

func (b *notifier) ring() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// queue is the calls that wait for one bucket.
type queue struct {
	notifier notifier
	waiting  int  // guarded by queues.mu, like led
	led      bool // one of the calls is the leader, and tries again on behalf of all
}

// queues is the calls that wait, by bucket.
type queues struct {
	mu sync.Mutex
	m  map[shard.BucketID]*queue
}

// waiter is the place of a call in a queue. Its zero value is in none.
type waiter struct {
	q     *queue
	leads bool
}

// enter adds a call to a bucket's queue, unless it is in it already, and returns a channel that is
// closed at the next news. If the queue has no leader, the call becomes it.
func (q *queues) enter(p *waiter, b shard.BucketID) (news <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.q == nil {
		if p.q = q.m[b]; p.q == nil {
			if q.m == nil {
				q.m = map[shard.BucketID]*queue{}
			}
			p.q = new(queue)
			q.m[b] = p.q
		}
		p.q.waiting++
	}
	// Without a leader, all calls would use the long pause, and the end of a move might go
	// unnoticed for seconds.
	if !p.q.led {
		p.q.led, p.leads = true, true
	}
	return p.q.notifier.wait()
}

// leave removes a call from a bucket's queue. If it was the leader, all others are woken and try
// again, and one of them becomes the new leader.
func (q *queues) leave(p *waiter, b shard.BucketID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if p.q == nil {
		return
	}
	// Otherwise the map would keep an entry for every bucket that a call has ever waited for.
	if p.q.waiting--; p.q.waiting == 0 {
		delete(q.m, b)
	}
	if p.leads {
		p.q.led = false
		p.q.notifier.ring()
	}
	*p = waiter{}
}

// ring wakes the calls that wait for a bucket.
func (q *queues) ring(b shard.BucketID) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if e := q.m[b]; e != nil {
		e.notifier.ring()
	}
}
