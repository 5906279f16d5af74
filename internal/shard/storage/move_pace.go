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
	defaultCopyRate = 320 << 20
	// A probe is an empty command: it costs what the log's syncs cost on a majority. Copying slows down
	// when one takes more than twice as long as the slowest of usualProbes without copying, and more
	// than slowWrite.
	usualProbes = 16
	slowWrite   = 4 * time.Millisecond
	// calibrateTime limits how long copying waits for those probes.
	calibrateTime = 200 * time.Millisecond
	// A message shows what the destination's syncs cost. It is slow if it takes longer than slowMessage
	// and than slowFactor times the shortest one, which allows for those ahead of it in the window.
	slowMessage = 30 * time.Millisecond
	slowFactor  = 2 * window
	// probeEvery is how often a small write is timed, once probeAfter bytes have been copied: moves
	// of small buckets are over before it would matter.
	probeEvery = 5 * time.Millisecond
	probeAfter = 4 << 20
	// maxPause is the longest pause after tableBytes, and so sets the lowest rate.
	firstPause = 4 * time.Millisecond
	maxPause   = 50 * time.Millisecond
)

// pacer decides how fast rows are copied to other replica sets, by all moves together. As long as
// the source's writes and the messages to the destinations are fast, it allows a fixed rate. When
// they slow down, it adds pauses. Its methods may be called from any goroutine.
type pacer struct {
	mu         sync.Mutex
	users      int
	copied     int                // bytes since the first user began; not counted any further than probeAfter
	enough     chan struct{}      // closed when copied reaches probeAfter
	calibrated chan struct{}      // closed when usual is known
	next       time.Time          // the earliest time for the next message
	pause      time.Duration      // after tableBytes, at least
	slowMsg    bool               // a message was slow since the pause was last adjusted
	leastMsg   time.Duration      // the shortest time that a message took
	stop       context.CancelFunc // ends probe
	probing    sync.WaitGroup

	asked atomic.Int64 // when the write being timed began, 0 for none; ns
	took  atomic.Int64 // the longest time since writesAreSlow was last called, ns
	usual atomic.Int64 // the longest time without copying, ns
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
		p.copied, p.pause, p.leastMsg, p.slowMsg = 0, 0, 0, false
		p.usual.Store(0)
		p.took.Store(0)
		enough, calibrated := make(chan struct{}), make(chan struct{})
		ctx, cancel := context.WithCancel(context.Background())
		p.stop = cancel
		p.enough, p.calibrated = enough, calibrated
		p.probing.Go(func() { p.probe(ctx, enough, calibrated, write) })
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
func (p *pacer) probe(ctx context.Context, enough <-chan struct{}, calibrated chan<- struct{}, write func(context.Context) error) {
	select {
	case <-enough:
	case <-ctx.Done():
		return
	}
	// Copying waits meanwhile. The first half only gives the messages in flight time to arrive.
	quiet, cancel := context.WithTimeout(ctx, calibrateTime)
	for i := 0; i < 2*usualProbes && quiet.Err() == nil; i++ {
		if took := p.measure(quiet, write); i == usualProbes || took > p.usual.Load() {
			p.usual.Store(took)
		}
	}
	cancel()
	close(calibrated)
	for ctx.Err() == nil {
		if took := p.measure(ctx, write); took > p.took.Load() {
			p.took.Store(took)
		}
		pace.Sleep(ctx, probeEvery)
	}
}

// measure returns how long a write takes, in nanoseconds, or 0 if it fails, which says nothing about the speed.
func (p *pacer) measure(ctx context.Context, write func(context.Context) error) int64 {
	// writesAreSlow must notice a write that hangs, and not only one that has ended.
	began := time.Now()
	p.asked.Store(began.UnixNano())
	defer p.asked.Store(0)
	if write(ctx) != nil {
		return 0
	}
	return int64(time.Since(began))
}

// writesAreSlow reports whether a small write has taken too long since it was last called.
func (p *pacer) writesAreSlow(now time.Time) bool {
	took := p.took.Swap(0)
	// A write without an answer counts with its age. Otherwise a disk that stalls would be noticed
	// only after it has recovered.
	if asked := p.asked.Load(); asked != 0 {
		took = max(took, now.UnixNano()-asked)
	}
	return took > max(int64(slowWrite), 2*p.usual.Load())
}

// wait waits until a message of size bytes may be sent, at a rate in bytes per second.
func (p *pacer) wait(ctx context.Context, size int, rate int64) {
	if calibrated := p.count(size); calibrated != nil {
		select {
		case <-calibrated:
		case <-ctx.Done():
		}
	}
	now := time.Now()
	p.mu.Lock()
	p.pause, p.slowMsg = nextPause(p.pause, p.writesAreSlow(now) || p.slowMsg), false
	// Each message reserves its time under the lock and waits without it. So the users share one
	// rate, however many there are. The pause goes by size, or small rounds would never catch up.
	at := p.next
	if at.Before(now) {
		at = now
	}
	n := time.Duration(size)
	p.next = at.Add(max(n*p.pause/tableBytes, n*time.Second/time.Duration(rate)))
	p.mu.Unlock()
	pace.Sleep(ctx, at.Sub(now))
}

// count adds copied bytes. Once there are enough for probes, it returns p.calibrated.
func (p *pacer) count(size int) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Counting stops at the threshold, so that the channel is closed only once.
	if p.copied < probeAfter {
		if p.copied += size; p.copied < probeAfter {
			return nil
		}
		close(p.enough)
	}
	return p.calibrated
}

// arrived records how long a message took.
func (p *pacer) arrived(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.leastMsg == 0 || took < p.leastMsg {
		p.leastMsg = took
	}
	p.slowMsg = p.slowMsg || took > max(slowMessage, slowFactor*p.leastMsg)
}

// nextPause doubles a pause when something is slow and shrinks it by a quarter when it is not: traffic
// of callers gets its room back quickly, and the copying approaches the limit slowly.
func nextPause(pause time.Duration, slow bool) time.Duration {
	if slow {
		return min(max(2*pause, firstPause), maxPause)
	}
	return pause * 3 / 4
}
