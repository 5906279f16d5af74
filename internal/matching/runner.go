package matching

import (
	"context"
	"errors"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// runner is the event loop of one partition: a goroutine that runs the state machine, and the
// queue of calls to it.
type runner struct {
	engine *Engine
	id     routing.Partition
	key    string // its key in the store
	bucket shard.BucketID

	// loaded is closed when the partition is there or loading failed with loadErr.
	loaded  chan struct{}
	loadErr error
	uid     uint64
	rangeID uint64
	ahead   int64 // the partition's time less the monotonic clock
	limits  partition.Limits
	// settings are the queue's, for callers; the partition has its own copy. configured is when the
	// row was changed from which they are, in unix nanoseconds; under configuring.
	settings    atomic.Pointer[partition.Settings]
	configured  int64
	configuring sync.Mutex
	revision    atomic.Pointer[queues.Revision] // of that row; nil while loading
	// moveOrders has a *bulk.Order for the number of each move that is under way here.
	moveOrders sync.Map
	// laneErrors has the error of each rows.OutboxLane whose last round has failed.
	laneErrors sync.Map

	mu      sync.Mutex
	calls   []any // from outside
	results []any // from what the goroutine itself has started
	stopped bool  // no more calls
	signal  chan struct{}

	// strayed counts how often the partition was seen to belong to another node, and confirmed is for how many of these the
	// store has shown that no other node has taken it.
	strayed, confirmed atomic.Int64
	// written counts the batches that the store has acknowledged to this owner.
	written atomic.Uint64

	evicted  bool // It is leaving to make room; under the engine's lock.
	exited   chan struct{}
	lastUsed int64 // unix nanoseconds of the last call that counts as use; under mu

	// counts are the queue's, from its row or its root; scaler is a root's that
	// decides them.
	counts atomic.Pointer[v1.PartitionCounts]
	scaler atomic.Pointer[scaler]
	homes  atomic.Pointer[homes] // nil for a sticky queue
	rounds slotRounds            // of a root whose queue has a concurrency limit
	strays strays
	length length
	// countsAt is when the partition last looked for newer counts; monotonic clock.
	countsAt     atomic.Int64
	waiting      atomic.Int64 // polls that wait, here or elsewhere
	working      atomic.Bool  // there are tasks that are not dead
	leased       atomic.Bool  // there are leases
	dueAt        atomic.Int64 // see Partition.DueAt; 0 until the first turn
	inbox        inbox
	unreported   unreported
	dependencies dependencyState
	backlog      atomic.Int64 // tasks that are ready
	added        atomic.Int64 // tasks taken since the partition was loaded
	polledAt     atomic.Int64 // when a poll last came or went; monotonic clock
	maintainedAt int64        // of the janitor only
	refreshed    int64        // when the queue's row was last read; of the janitor only
	forwards     context.Context
	endForwards  context.CancelFunc
	offers       context.Context // over when the partition is to be unloaded
	endOffers    context.CancelFunc
	metrics      activity.Source
	fault        error // why the partition is being dropped; of the goroutine only
}

// errUnloaded says that the partition left memory before it took the call; the
// engine loads it again.
var errUnloaded = errors.New("matching: partition unloaded")

// countsChanged says that the queue has another number of partitions.
type countsChanged struct{}

// submit hands an event to the goroutine.
func (o *runner) submit(ev any, use bool) error {
	o.mu.Lock()
	if o.stopped {
		o.mu.Unlock()
		return errUnloaded
	}
	if len(o.calls) >= o.limits.PendingCalls {
		switch ev.(type) {
		case partition.CancelPoll, partition.WithdrawOffer: // they make room
		default:
			o.mu.Unlock()
			return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": o.id.Queue},
				"queue %q has %d calls waiting, which is its limit; retry later with fewer concurrent calls", o.id.Queue, o.limits.PendingCalls)
		}
	}
	if use {
		o.lastUsed = o.engine.monotonic()
	}
	o.calls = append(o.calls, ev)
	first := len(o.calls) == 1
	o.mu.Unlock()
	if first {
		o.ring()
	}
	return nil
}

// internal hands over what the goroutine itself has started; never refused.
func (o *runner) internal(ev any) {
	o.mu.Lock()
	o.results = append(o.results, ev)
	first := len(o.results) == 1
	o.mu.Unlock()
	if first {
		o.ring()
	}
}

func (o *runner) ring() {
	select {
	case o.signal <- struct{}{}:
	default:
	}
}

// turn is what the goroutine is at.
type turn struct {
	results, calls []any          // events; those that were taken are nil
	work           partition.Work // of the last turn; what was begun is out of its lists
}

// run is the goroutine.
func (o *runner) run(c *partition.Partition) {
	defer close(o.exited)
	t := &turn{}
	if p := o.turns(c, t); p != nil {
		o.abandon(c, t, p)
	}
}

// turns runs the partition until the partition is unloaded, or until it panics.
func (o *runner) turns(c *partition.Partition, t *turn) (panicked *queues.PanicError) {
	defer func() {
		if v := recover(); v != nil {
			panicked = queues.Caught(v)
		}
	}()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	wake := int64(math.MaxInt64) // when the timer fires
	for {
		// When several came at once more are about to, and a turn for all of them costs
		// little more than one for each.
		if len(t.results)+len(t.calls) > 1 {
			runtime.Gosched()
		}
		o.mu.Lock()
		t.results, o.results = o.results, t.results[:0]
		// With too much waiting to be written, calls are left waiting too.
		if t.calls = t.calls[:0]; !t.work.Full {
			t.calls, o.calls = o.calls, t.calls
		}
		stopped := o.stopped
		o.mu.Unlock()

		now := o.engine.monotonic()
		o.unreported.beginTurn(now, c.Leases())
		c.UseLevel(o.engine.options.Level.Level())
		c.Advance(now, o.engine.now())
		for i, ev := range t.results {
			o.handle(c, ev)
			t.results[i] = nil
		}
		for i, ev := range t.calls {
			o.handle(c, ev)
			t.calls[i] = nil
		}
		c.Ready(&t.work)
		if t.work.Failure != nil {
			o.failed(t.work.Failure)
		}
		o.dueAt.Store(c.DueAt())
		o.start(&t.work)
		o.engine.metrics.update(o, c.Observe())

		if (stopped || t.work.Failure != nil) && t.work.Idle && o.exit() {
			o.report(c, true)
			o.engine.metrics.unloaded(o)
			return nil
		}
		// The timer is set anew only when it would come too late.
		if t.work.Wake < wake {
			wake = t.work.Wake
			timer.Reset(time.Duration(max(wake-o.engine.monotonic(), 0)))
		}
		o.mu.Lock()
		idle := len(o.results) == 0 && (len(o.calls) == 0 || t.work.Full)
		o.mu.Unlock()
		if !idle {
			continue
		}
		select {
		case <-o.signal: // what it was for has often been done
			continue
		default:
		}
		select {
		case <-o.signal:
		case <-timer.C:
			wake = math.MaxInt64
		}
	}
}

// start begins the work that the partition wants, and hands out its answers.
func (o *runner) start(w *partition.Work) {
	for _, b := range w.Batches {
		o.write(b)
	}
	for _, r := range w.Reads {
		o.startRead(r)
	}
	for _, r := range w.Forwards {
		o.startForward(r)
	}
	for _, job := range w.Jobs {
		o.startJob(job)
	}
	for _, r := range w.Answers {
		o.answer(r)
	}
	w.Reset()
}

func (o *runner) startRead(request any) {
	go o.helped(func() { o.read(request) }, func(err error) any { return partition.ReadFailed{Err: err} })
}

// exit ends the goroutine unless something came in meanwhile.
func (o *runner) exit() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.calls)+len(o.results) > 0 {
		return false
	}
	o.stopped = true
	return true
}

// handle gives one event to the partition.
func (o *runner) handle(c *partition.Partition, ev any) {
	switch ev.(type) {
	case reportActivity:
		o.report(c, false)
		return
	case countsChanged:
		ev = partition.SetShare{Share: o.share()}
	case partition.Close:
		o.endOffers()
	}
	c.Step(ev)
}

// failed lets no more calls in: they get the fault until the goroutine exits and the engine loads the
// partition anew. Calls to other partitions are broken off, so that it does soon.
func (o *runner) failed(err error) {
	if o.fault != nil {
		return
	}
	o.fault = err
	o.mu.Lock()
	o.stopped = true
	o.mu.Unlock()
	o.endForwards()
}

// stop asks the goroutine to finish what it has and to exit. It returns at once.
func (o *runner) stop() {
	o.mu.Lock()
	first := !o.stopped
	o.stopped = true
	if first {
		o.results = append(o.results, partition.Close{})
	}
	o.mu.Unlock()
	if first {
		o.ring()
	}
}

// write submits a batch.
func (o *runner) write(b *partition.Batch) {
	defer func() {
		if v := recover(); v != nil { // on the way to the store
			o.wrote(b, o.engine.panicked(o.id, queues.Caught(v)))
		}
	}()
	o.engine.metrics.wrote(&b.Batch)
	o.engine.write(o.bucket, b.Args, func(_ []byte, err error) { o.wrote(b, err) })
}

// wrote takes the outcome of a write; it counts once. Its callers are answered from the
// engine's goroutine, before the partition hears of the write, which spares them a turn. A request that follows
// may so reach a partition that does not know yet that the batch is durable. That is safe: it only keeps in
// memory for longer what a read might miss.
func (o *runner) wrote(b *partition.Batch, err error) {
	if b.Told.Swap(true) {
		return
	}
	if err != nil {
		o.internal(partition.WriteFailed{Batch: b, Err: o.engine.StoreError(err)})
		return
	}
	o.written.Add(1)
	for _, r := range b.Requests {
		answer(r, nil)
	}
	o.internal(partition.Written{Batch: b})
}

// read runs one read that the partition asked for.
func (o *runner) read(request any) {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	answer, err := o.engine.readRows(ctx, o, request)
	if err != nil {
		o.internal(partition.ReadFailed{Err: o.engine.partitionError(o.id, err)})
		return
	}
	o.internal(answer)
}

const readTimeout = 30 * time.Second

// do hands a call over and waits for its answer. A caller that leaves early leaves
// the call to itself: it is carried out all the same.
func (o *runner) do(ctx context.Context, r partition.AnyRequest) error {
	return o.await(ctx, r, true)
}

// doUnnoticed is like do for a new request that does not keep the partition from becoming idle.
func (o *runner) doUnnoticed(ctx context.Context, r partition.AnyRequest) error {
	expect(r)
	return o.await(ctx, r, false)
}

func (o *runner) await(ctx context.Context, r partition.AnyRequest, use bool) error {
	if err := o.submit(r, use); err != nil {
		return err
	}
	select {
	case <-answerOf(r):
		return r.Base().Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// answer hands out an answer of the partition.
func (o *runner) answer(r *partition.Request) {
	switch r.Err {
	case partition.ErrDropped:
		r.Err = errUnloaded
	case partition.ErrTooManyPolls:
		r.Err = pollLimitError(o.id, o.limits.WaitingPolls)
	case partition.ErrTooManyKeys:
		r.Err = keyLimitError(o.id, o.limits.Keys)
	}
	answer(r, r.Err)
}

func pollLimitError(id routing.Partition, limit int) error {
	return reason.New(codes.ResourceExhausted, reason.Overloaded, map[string]string{"queue": id.Queue},
		"queue %q has %d polls waiting, which is its limit; use fewer workers, or request more tasks per poll", id.Queue, limit)
}
