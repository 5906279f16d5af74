package matching

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/depth"
	"github.com/switchyard-dev/switchyard/internal/diagnose/trend"
	"github.com/switchyard-dev/switchyard/internal/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/alarm"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry"
)

// Options configure an Engine.
type Options struct {
	// Router leads to the store. Its storages must have been opened with a registry
	// that went through RegisterFunctions. Required.
	Router *router.Router
	// Logger; default slog.Default().
	Logger *slog.Logger
	// Registerer takes the engine's metrics; nil for none.
	Registerer prometheus.Registerer
	// MetricQueues is how many queues have metrics of their own; the others are
	// summed up. Default 1000, negative for none.
	MetricQueues int
	// MetricBacklogs is the same for the numbers of tasks and their age, which take far fewer series. Default 20,000.
	MetricBacklogs int
	// HistoryQueues is how many queues have a history of their last hour. Default 10,000, negative for none.
	HistoryQueues int
	// OnDispatch is called for each task that a partition of this node has leased, from the goroutine of the poll; nil
	// for nothing. It must be quick.
	OnDispatch func(Dispatch)
	// AutoCreateQueues makes adding to, and polling, a queue that does not exist
	// create it.
	AutoCreateQueues bool
	// Quota limits queues and their partitions; nil for no limit.
	Quota queues.Quota
	// AdmitTasks charges a namespace for the tasks of schedules, and returns how many of the first ones its quotas
	// allow; nil allows all.
	AdmitTasks func(ctx context.Context, namespace string, sizes []int64) int
	// Partitions is how many a new queue has that does not say. Default 4.
	Partitions int
	// Peers finds the owners of partitions; nil when all are in this process.
	Peers queues.Peers
	// Owns says whether a partition belongs to this node; nil when all do. It must
	// be quick. When its answers change, call OwnershipChanged.
	Owns func(routing.Partition) bool
	// OwnershipDelay is how long after a change partitions that are not owned any
	// more are unloaded, so that a ring that is still moving can settle. Default
	// 500 ms.
	OwnershipDelay time.Duration
	// NoForceLoad switches off that a root, when it is loaded, has its queue's other
	// partitions loaded. Their backlog then waits until somebody happens to poll
	// them; it is for tests and comparisons.
	NoForceLoad bool
	// Forwarding bounds what partitions send to each other.
	Forwarding partition.Forwarding
	// Scaling sets the pace of managed partition counts.
	Scaling Scaling
	// RefreshTime is how often partitions read their queue's row again: whoever changed
	// it may not have reached everybody.
	// Default 1 minute.
	RefreshTime time.Duration
	// IdleTime without use after which a partition leaves memory. Default 5 minutes.
	IdleTime time.Duration
	// MaxPartitions is the most partitions in memory. Default 100,000.
	MaxPartitions int
	// Level is the feature level whose rows the partitions may write; nil for the newest.
	Level *feature.Gate
	// Limits of each partition.
	Limits partition.Limits
}

// Engine is the matching engine. It owns partitions: it loads them when they are used and unloads them when
// they are not. It implements MatchingService, the calls aimed at one partition, and
// with its Queues also the calls of TaskService, CallService and QueueService, with
// requests that have been checked already. All methods may be called from any
// goroutine.
type Engine struct {
	*queues.Queues
	v1.UnimplementedMatchingServiceServer

	router *router.Router
	peers  queues.Peers
	log    *slog.Logger
	now    func() int64 // wall clock, unix nanoseconds

	options   Options
	metrics   *metrics
	monotonic func() int64 // the wall clock at the start, without jumps since
	// write gives a batch to the store; benchmarks put another store in its place.
	write       func(b shard.BucketID, args []byte, done func(result []byte, err error))
	readRows    func(ctx context.Context, o *runner, request any) (answer any, err error)
	panics      panicBook
	polls       pollTable
	calls       callTable
	forwards    context.Context // over when the engine stops
	endForwards context.CancelFunc
	workers     sync.WaitGroup // of loads and changes of ownership
	changed     chan struct{}  // ownership may have changed
	alarms      *alarm.Clock
	trends      *trend.Recorder
	pages       chan struct{} // has an element for each page of a background job; see withPage

	mu       sync.Mutex
	runners  map[routing.Partition]*runner
	deleting map[routing.Partition]struct{} // being deleted: not to be loaded
	fixing   map[routing.Partition]bool     // being repaired: not to be loaded either
	stopping bool
	seed     *rand.Rand // for uids; under mu

	janitorStop chan struct{}
	janitorDone chan struct{}

	masterRetrier *retry.Retrier // for requests that the loss of a master has cut short
}

// New makes an engine. Stop it before its store.
func New(o Options) (*Engine, error) {
	if o.Router == nil {
		return nil, errors.New("matching: Options.Router is missing")
	}
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	if o.IdleTime <= 0 {
		o.IdleTime = 5 * time.Minute
	}
	if o.RefreshTime <= 0 {
		o.RefreshTime = time.Minute
	}
	if o.MaxPartitions <= 0 {
		o.MaxPartitions = 100_000
	}
	if o.Partitions == 0 {
		o.Partitions = routing.DefaultPartitions
	}
	if o.MetricQueues == 0 {
		o.MetricQueues = 1000
	}
	o.MetricQueues, o.MetricBacklogs = max(o.MetricQueues, 0), max(cmp.Or(o.MetricBacklogs, 20_000), 0)
	if o.OwnershipDelay <= 0 {
		o.OwnershipDelay = 500 * time.Millisecond
	}
	o.Limits = o.Limits.WithDefaults()
	o.Forwarding = o.Forwarding.WithDefaults()
	e := &Engine{
		options: o, changed: make(chan struct{}, 1), pages: make(chan struct{}, pagesAtOnce),
		runners: map[routing.Partition]*runner{}, deleting: map[routing.Partition]struct{}{}, fixing: map[routing.Partition]bool{},
		seed:        rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
		janitorStop: make(chan struct{}), janitorDone: make(chan struct{}),
	}
	e.calls.pollBytes = o.Limits.PollBytes
	e.router, e.log = o.Router, o.Logger
	e.now = func() int64 { return time.Now().UnixNano() }
	// A clock that no change of the wall clock can move, but whose numbers look like times of day.
	began := time.Now()
	e.monotonic = func() int64 { return began.UnixNano() + int64(time.Since(began)) }
	e.write = func(b shard.BucketID, args []byte, done func([]byte, error)) {
		o.Router.CallRWAsync(b, fnWrite, args, done)
	}
	e.readRows = e.read
	var err error
	if e.metrics, err = newMetrics(o.Registerer, o.MetricQueues, e.monotonic); err != nil {
		return nil, fmt.Errorf("matching: metrics: %w", err)
	}
	if o.Peers == nil {
		o.Peers = localPeers{e}
	}
	e.peers = o.Peers
	e.masterRetrier = o.Router.Retries().Doubling("master_lost", firstRetry, lastRetry)
	e.Queues, err = queues.New(queues.Options{
		Router: o.Router, Peers: o.Peers, Logger: o.Logger, AutoCreateQueues: o.AutoCreateQueues, Partitions: o.Partitions,
		Now: func() int64 { return e.now() }, Quota: o.Quota,
	})
	if err != nil {
		return nil, err
	}
	e.polls.init(rand.Uint64())
	e.forwards, e.endForwards = context.WithCancel(context.Background())
	e.trends = e.newRecorder()
	m := depth.New(depth.Options{
		Router: e.router, Logger: e.log, Queues: o.MetricBacklogs, Chosen: func() bool { return e.owns(counted) },
		Load: e.LoadPartitions, Reclaim: e.ReclaimPartitions, Counted: e.tasksCounted,
	})
	if o.Registerer != nil {
		if err := errors.Join(o.Registerer.Register(m), o.Registerer.Register(e.trends)); err != nil {
			return nil, fmt.Errorf("matching: metrics: %w", err)
		}
	}
	e.alarms = alarm.New(alarm.Options{Router: e.router, Logger: e.log, Owns: e.owns, Load: e.wakeUp})
	e.background(e.alarms.Run)
	e.background(m.Run)
	e.background(e.trends.Run)
	go e.janitor()
	return e, nil
}

// counted is a partition that no queue has. Its owner counts the tasks of all queues for the metrics, so that exactly one
// node of a cluster does, and another one when that is gone.
var counted = trend.Home

// early is like that of a partition: what is judged by it is not forgotten because the wall
// clock is ahead for a while.
func (e *Engine) early() int64 { return min(e.now(), e.monotonic()) }

// Stop ends waiting polls, refuses new calls, writes what is under way and takes
// all partitions out of memory. Leases stay: they are in the store. It returns
// ctx's error if that takes too long; partitions then end on their own.
func (e *Engine) Stop(ctx context.Context) error {
	e.mu.Lock()
	first := !e.stopping
	e.stopping = true
	owners := make([]*runner, 0, len(e.runners))
	for _, o := range e.runners {
		owners = append(owners, o)
	}
	e.mu.Unlock()
	if first {
		close(e.janitorStop)
	}
	<-e.janitorDone
	e.calls.stop()
	for _, o := range owners {
		o.unload()
	}
	defer e.endForwards()
	for _, o := range owners {
		select {
		case <-o.exited:
		case <-ctx.Done():
			return fmt.Errorf("matching: partition %v still has writes in progress: %w", o.id, ctx.Err())
		}
	}
	e.endForwards()
	done := make(chan struct{})
	go func() {
		e.workers.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("matching: background work is still in progress: %w", ctx.Err())
	}
}

// partitionError is storeError for what went wrong with the work of a partition itself.
func (e *Engine) partitionError(id routing.Partition, err error) error {
	var p *queues.PanicError
	if errors.As(err, &p) {
		return e.panicked(id, p)
	}
	return e.StoreError(err)
}
