package storage

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Limits for the speed of copying.
const (
	// defaultCopyRate leaves some bandwidth to others even when no measurement shows that
	// they need it.
	defaultCopyRate = 90 << 20
	// Copying slows down when a small write of this replica set takes longer than slowWrite, or a
	// message with rows longer than slowMessage. On slow hardware these limits would always be
	// exceeded, so slowFactor times the shortest time measured is allowed in any case.
	slowWrite   = 10 * time.Millisecond
	slowMessage = 30 * time.Millisecond
	slowFactor  = 3
	// probeEvery is how often a small write is timed, once probeAfter bytes have been copied: moves
	// of small buckets are over before it would matter.
	probeEvery = 10 * time.Millisecond
	probeAfter = 4 << 20
	// maxPause is the longest pause between two messages, and so sets the lowest rate: chunkBytes
	// in that time.
	firstPause = time.Millisecond
	maxPause   = 50 * time.Millisecond
)

// pacer decides how fast rows are copied to other replica sets, by all moves together. As long as
// the source's writes and the messages to the destinations are fast, it allows a fixed rate. When
// they slow down, it adds pauses. Its methods may be called from any goroutine.
type pacer struct {
	mu       sync.Mutex
	users    int
	copied   int                // bytes since the first user began; not counted any further than probeAfter
	enough   chan struct{}      // closed when copied reaches probeAfter
	next     time.Time          // the earliest time for the next message
	pause    time.Duration      // between two messages, at least
	leastMsg time.Duration      // the shortest time that a message took
	stop     context.CancelFunc // ends probe
	probing  sync.WaitGroup

	asked     atomic.Int64 // when the write being timed began, 0 for none; ns
	took      atomic.Int64 // how long the last one took, ns
	leastTook atomic.Int64 // the shortest of these times, ns
}

// begin adds a user, which calls wait before each message and arrived after it. write is a small
// write, which is timed once enough has been copied. The returned function removes the user, and
// may be called twice.
func (p *pacer) begin(write func(context.Context) error) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.users++; p.users == 1 {
		// What was measured during earlier moves may be wrong by now: the load or the destination
		// is another one.
		p.copied, p.pause, p.leastMsg = 0, 0, 0
		p.leastTook.Store(0)
		p.took.Store(0)
		enough := make(chan struct{})
		ctx, cancel := context.WithCancel(context.Background())
		p.stop = cancel
		p.enough = enough
		p.probing.Go(func() { p.probe(ctx, enough, write) })
	}
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.users--; p.users == 0 {
			p.stop()
			p.probing.Wait() // probe takes no lock, so waiting for it here cannot deadlock
		}
	})
}

// probe times small writes until ctx ends. It begins once enough has been copied.
func (p *pacer) probe(ctx context.Context, enough <-chan struct{}, write func(context.Context) error) {
	select {
	case <-enough:
	case <-ctx.Done():
		return
	}
	t := time.NewTicker(probeEvery)
	defer t.Stop()
	for {
		// writesAreSlow must notice a write that hangs, and not only one that has ended. So the start is
		// stored as well.
		began := time.Now()
		p.asked.Store(began.UnixNano())
		err := write(ctx)
		p.asked.Store(0)
		// A write that failed says nothing about the speed: it may have been refused at once.
		if err == nil {
			took := int64(time.Since(began))
			if least := p.leastTook.Load(); least == 0 || took < least {
				p.leastTook.Store(took)
			}
			p.took.Store(took)
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// writesAreSlow reports whether a small write takes too long at the moment.
func (p *pacer) writesAreSlow(now time.Time) bool {
	took := time.Duration(p.took.Load())
	// A write without an answer counts with its age. Otherwise a disk that stalls would be noticed
	// only after it has recovered.
	if asked := p.asked.Load(); asked != 0 {
		took = max(took, time.Duration(now.UnixNano()-asked))
	}
	return took > max(slowWrite, slowFactor*time.Duration(p.leastTook.Load()))
}

// wait waits until a message of size bytes may be sent, at a rate in bytes per second.
func (p *pacer) wait(ctx context.Context, size int, rate int64) {
	now := time.Now()
	p.mu.Lock()
	if p.copied < probeAfter {
		// From here on, small writes are timed.
		if p.copied += size; p.copied >= probeAfter {
			close(p.enough)
		}
	}
	// Each message reserves its time under the lock and waits without it. So the users share one
	// rate, however many there are.
	at := p.next
	if at.Before(now) {
		at = now
	}
	p.next = at.Add(max(p.pause, time.Duration(size)*time.Second/time.Duration(rate)))
	p.mu.Unlock()
	pace.Sleep(ctx, at.Sub(now))
}

// arrived records how long a message took, and adjusts the pause.
func (p *pacer) arrived(now time.Time, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leastMsg == 0 || took < p.leastMsg {
		p.leastMsg = took
	}
	// The pause doubles when something is slow and shrinks by a quarter when it is not: traffic of
	// callers gets its room back quickly, and the copying approaches the limit slowly.
	if p.writesAreSlow(now) || took > max(slowMessage, slowFactor*p.leastMsg) {
		p.pause = min(max(2*p.pause, firstPause), maxPause)
		return
	}
	if p.pause = p.pause * 3 / 4; p.pause < firstPause {
		p.pause = 0
	}
}
