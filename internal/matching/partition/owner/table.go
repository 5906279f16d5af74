package owner

import (
	"container/list"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/wakeup"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Options configure a Table. matching.Options documents the fields of the same names.
type Options struct {
	Owns                                  func(routing.Partition) bool
	OwnershipDelay, IdleTime, RefreshTime time.Duration
	MaxPartitions                         int
	MemoryBytes                           int64
	NoForceLoad                           bool
	// Maintain does the upkeep of a queue whose root is in memory, twice per IdleTime. It must not block.
	Maintain func(root *runner.Runner)
	// Disowned is called when partitions may have gone to other nodes.
	Disowned func()
}

// Table is the partitions of a node. All methods may be called from any goroutine.
type Table struct {
	*runner.Env
	options   Options
	alarms    *wakeup.Clock
	forces    *prometheus.CounterVec
	evictions prometheus.Counter

	ctx     context.Context // ends when the table has stopped
	cancel  context.CancelFunc
	workers sync.WaitGroup

	mu       sync.Mutex
	entries  map[routing.Partition]*entry
	deleting map[routing.Partition]bool
	fixing   map[routing.Partition]bool
	stopping bool
	// trials has the entries that are on trial, the oldest first; see memory.go.
	trials    list.List
	dismissed dismissed

	loads chan loadRequest // to goroutines that wait for one

	// roundsLeft counts the rounds in which watchForTakeovers has yet to look.
	roundsLeft atomic.Int32

	changed                  chan struct{} // ownership may have changed
	janitorStop, janitorDone chan struct{}
}

type entry struct {
	*runner.Runner
	// loaded is closed when the partition runs, or loading has failed with err.
	loaded   chan struct{}
	err      error
	loadedAt int64 // on the monotonic clock
	// disown breaks the loading off.
	disown context.CancelFunc

	// These are guarded by the table's lock.
	evicted bool
	trial   *list.Element

	maintained, refreshed int64 // on the monotonic clock; only the janitor uses them
}

// New returns a table, which works after Start.
func New(env *runner.Env, o Options) *Table {
	t := &Table{
		Env: env, options: o, changed: make(chan struct{}, 1), janitorStop: make(chan struct{}), janitorDone: make(chan struct{}),
		entries: map[routing.Partition]*entry{}, deleting: map[routing.Partition]bool{}, fixing: map[routing.Partition]bool{},
		forces: background.Metric(env.Node, prometheus.NewCounterVec(prometheus.CounterOpts{Name: "switchyard_matching_force_loads_total",
			Help: "Partitions that a root asked to load, by result: loaded, unnecessary (already in memory), empty (not loaded), failed."}, []string{"result"})),
		evictions: background.Metric(env.Node, prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_partition_evictions_total",
			Help: "Partitions unloaded to make room for others."})),
		loads: make(chan loadRequest),
	}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	t.alarms = wakeup.New(wakeup.Options{
		Router: env.Router, Logger: env.Log, Owns: t.Owns, Load: t.wakeUp,
		Now: func() int64 { return env.Now() }, Monotonic: func() int64 { return env.Monotonic() },
	})
	return t
}

// Start begins the table's background work.
func (t *Table) Start() {
	t.Background(t.alarms.Run)
	go t.janitor()
}

// Stop refuses new calls, waits for the writes in progress and unloads all partitions. If ctx ends first, the partitions
// finish on their own.
func (t *Table) Stop(ctx context.Context) error {
	defer t.cancel()
	t.mu.Lock()
	if !t.stopping {
		t.stopping = true
		close(t.janitorStop)
	}
	t.mu.Unlock()
	all := t.snapshot()
	<-t.janitorDone
	for _, e := range all {
		e.unload()
	}
	for _, e := range all {
		if err := t.AwaitExit(ctx, e.Runner); err != nil {
			return fmt.Errorf("matching: partition %v still has writes in progress: %w", e.ID(), err)
		}
	}
	t.cancel()
	done := make(chan struct{})
	go func() {
		t.workers.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("matching: background work is still in progress: %w", ctx.Err())
	}
}

func (t *Table) Background(fn func(context.Context)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.stopping {
		t.workers.Go(func() { _ = t.Guarded(func() error { fn(t.ctx); return nil }) })
	}
}

func (t *Table) Owns(id routing.Partition) bool { return t.options.Owns == nil || t.options.Owns(id) }

func (t *Table) InMemory(id routing.Partition) bool { return t.Present(id) != nil }

// Present returns a partition that is in memory, or nil. It waits for one that is being loaded, but loads none.
func (t *Table) Present(id routing.Partition) *runner.Runner {
	t.mu.Lock()
	e := t.entries[id]
	t.mu.Unlock()
	if e == nil {
		return nil
	}
	if <-e.loaded; e.err != nil { // bounded by the timeout of the load
		return nil
	}
	return e.Runner
}

// Loaded is Present for callers that must not block. It returns nil while the partition is being loaded.
func (t *Table) Loaded(id routing.Partition) *runner.Runner {
	t.mu.Lock()
	e := t.entries[id]
	t.mu.Unlock()
	if e == nil {
		return nil
	}
	select {
	case <-e.loaded:
		if e.err == nil {
			return e.Runner
		}
	default:
	}
	return nil
}

// All returns the partitions in memory, including those that are being loaded.
func (t *Table) All() (all []*runner.Runner) {
	for _, e := range t.snapshot() {
		all = append(all, e.Runner)
	}
	return all
}

func (t *Table) snapshot() []*entry {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.entries))
}

// running reports whether the partition has been loaded, without waiting for it.
func (e *entry) running() bool {
	select {
	case <-e.loaded:
		return e.err == nil
	default:
		return false
	}
}

// unload stops a partition, whether it has been loaded yet or not.
func (e *entry) unload() {
	if e.running() {
		e.Stop()
		return
	}
	go func() {
		if <-e.loaded; e.err == nil {
			e.Stop()
		}
	}()
}

// AwaitExit waits until a partition that is stopping has left the table.
func (t *Table) AwaitExit(ctx context.Context, r *runner.Runner) error {
	select {
	case <-r.Exited():
		t.forget(r)
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *Table) forget(r *runner.Runner) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[r.ID()]; e != nil && e.Runner == r {
		delete(t.entries, r.ID())
		t.endTrial(e)
	}
}

// WhileDeleting unloads a partition, and keeps it out of memory while fn runs.
func (t *Table) WhileDeleting(ctx context.Context, r *runner.Runner, fn func() error) error {
	t.mark(t.deleting, r.ID())
	defer t.unmark(t.deleting, r.ID())
	r.Stop()
	if err := t.AwaitExit(ctx, r); err != nil {
		return err
	}
	return fn()
}

var errFixing = reason.New(codes.Unavailable, reason.PartitionMoved, nil, "this partition of the queue is being repaired; retry")

// WhileUnloaded is like WhileDeleting for a repair, of which only one can run at a time.
func (t *Table) WhileUnloaded(ctx context.Context, id routing.Partition, fn func() error) error {
	if t.mark(t.fixing, id) {
		return errFixing
	}
	defer t.unmark(t.fixing, id)
	if _, err := t.unload(ctx, id); err != nil {
		return err
	}
	return fn()
}

func (t *Table) unload(ctx context.Context, id routing.Partition) (wasLoaded bool, err error) {
	r := t.Present(id)
	if r == nil {
		return false, nil
	}
	r.Stop()
	return true, t.AwaitExit(ctx, r)
}

func (t *Table) mark(set map[routing.Partition]bool, id routing.Partition) (already bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	already, set[id] = set[id], true
	return already
}

func (t *Table) unmark(set map[routing.Partition]bool, id routing.Partition) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(set, id)
}
