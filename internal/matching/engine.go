package matching

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/clustertime"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/testclock"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/autoscale"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/calls"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/erasure"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history/eviction"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/named"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/explain"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/trend"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/owner"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/homes"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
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
	Quota fanout.Quota
	// AdmitTasks charges a namespace for the tasks of schedules, and returns how many of the first ones its quotas
	// allow; nil allows all.
	AdmitTasks func(ctx context.Context, namespace string, sizes []int64) int
	// Partitions is the default partition count of a queue. Default 4.
	Partitions int
	// Peers finds the owners of partitions; nil when all are in this process.
	Peers fanout.Peers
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
	Scaling autoscale.Scaling
	// RefreshTime is how often partitions read their queue's row again: whoever changed
	// it may not have reached everybody.
	// Default 1 minute.
	RefreshTime time.Duration
	// IdleTime without use after which a partition leaves memory. Default 5 minutes.
	IdleTime time.Duration
	// MaxPartitions is the most partitions in memory. Default 100,000.
	MaxPartitions int
	// MemoryBytes is the memory of all partitions, beyond which those that are not in use are unloaded. Default 256 MiB.
	MemoryBytes int64
	// Level is the feature level whose rows the partitions may write; nil for the newest.
	Level *feature.Gate
	// Limits of each partition.
	Limits partition.Limits
	// ClusterTime is the wall clock; nil for the machine's.
	ClusterTime *clustertime.Clock
	// Clock is one that a test advances, who then calls CatchUp; nil for the machine's.
	Clock *testclock.Clock
	// SetClocks lets a test replace the clocks, which must not change once the engine runs.
	SetClocks func(*background.Node)
}

func (o Options) withDefaults() Options {
	positive := func(d, otherwise time.Duration) time.Duration { return cmp.Or(max(d, 0), otherwise) }
	o.Logger = cmp.Or(o.Logger, slog.Default())
	o.IdleTime, o.RefreshTime = positive(o.IdleTime, 5*time.Minute), positive(o.RefreshTime, time.Minute)
	o.OwnershipDelay = positive(o.OwnershipDelay, 500*time.Millisecond)
	o.MaxPartitions = cmp.Or(max(o.MaxPartitions, 0), 100_000)
	o.MemoryBytes = cmp.Or(max(o.MemoryBytes, 0), 256<<20)
	o.Partitions = cmp.Or(o.Partitions, routing.DefaultPartitions)
	o.MetricQueues, o.MetricBacklogs = max(cmp.Or(o.MetricQueues, 1000), 0), max(cmp.Or(o.MetricBacklogs, 20_000), 0)
	o.Limits, o.Forwarding = o.Limits.WithDefaults(), o.Forwarding.WithDefaults()
	return o
}

// These names let Engine embed the features, which serve their own calls of MatchingService.
type (
	callService      = calls.Service
	dependentService = dependencies.Service
	erasureService   = erasure.Service
	evictionService  = eviction.Service
	homeService      = homes.Service
	limitService     = limits.Service
	namedService     = named.Service
	operationService = bulk.Service
	outboxService    = messaging.Service
	runService       = steps.Service
	trimService      = queuelength.Service
	withdrawService  = failurehandlers.Service

	// The extra level keeps these methods from competing with the real ones.
	unimplemented struct {
		v1.UnimplementedMatchingServiceServer
	}
)

// Engine serves MatchingService, the calls aimed at one partition. Through its Queues it also serves TaskService,
// CallService and QueueService, for requests that have been checked. All methods may be called from any goroutine.
type Engine struct {
	*background.Node
	*owner.Table
	*explain.Explainer
	*callService
	*dependentService
	history *history.Service
	*erasureService
	*evictionService
	*homeService
	*limitService
	*namedService
	*operationService
	*outboxService
	*runService
	*trimService
	*withdrawService
	unimplemented

	options   Options
	polls     pollTable
	scaler    *autoscale.Service
	depths    *depth.Monitor
	trends    *trend.Recorder
	fireDelay prometheus.Histogram
	noRoom    prometheus.Counter
}

// New returns a running engine. Stop it before its store.
func New(o Options) (*Engine, error) {
	if o.Router == nil {
		return nil, errors.New("matching: Options.Router is missing")
	}
	o = o.withDefaults()
	e := &Engine{Node: background.NewNode(o.Router, o.ClusterTime, o.Logger), options: o}
	e.Level = o.Level
	e.Now, e.Monotonic = o.Clock.Shift(e.Now), o.Clock.Shift(e.Monotonic)
	if o.SetClocks != nil {
		o.SetClocks(e.Node)
	}
	if e.Peers = o.Peers; e.Peers == nil {
		e.Peers = localPeers{e}
	}
	var err error
	e.Queues, err = fanout.New(fanout.Options{
		Router: o.Router, Peers: e.Peers, Logger: o.Logger, AutoCreateQueues: o.AutoCreateQueues, Partitions: o.Partitions,
		Now: func() int64 { return e.Now() }, Quota: o.Quota, Restored: func() { e.DoubtAll() },
		KeepCompleted: o.Limits.KeepCompleted, ScheduleBytes: o.Limits.ScheduleBytes,
		Level:    o.Level,
		OnlyHome: func(id routing.Partition, key string) bool { return e.OnlyHome(id, key) },
	})
	if err != nil {
		return nil, err
	}
	e.Explainer = explain.New(e.Inspector())
	e.wire()
	e.depths = e.observe()
	for _, c := range e.Collectors {
		if o.Registerer == nil {
			break
		}
		if err := o.Registerer.Register(c); err != nil {
			return nil, fmt.Errorf("matching: metrics: %w", err)
		}
	}
	e.Start()
	e.Background(e.depths.Run)
	e.Background(e.trends.Run)
	e.Background(e.WatchErasures)
	e.Background(func(ctx context.Context) { e.WatchShortages(ctx, func() bool { return e.Owns(counted) }) })
	return e, nil
}

// wire creates the table of partitions and the features. Where one feature needs another that it cannot import, it
// gets a function.
func (e *Engine) wire() {
	n, o := e.Node, e.options
	e.polls.init(rand.Uint64())
	e.callService = calls.New(n, o.Limits, e.polls.Refused)

	env := runner.NewEnv(n)
	env.Limits, env.Forwarding, env.Level = o.Limits, o.Forwarding, o.Level
	env.NewHost = func(r *runner.Runner) runner.Host {
		return &host{Runner: r, e: e, sample: loadSample{at: e.Monotonic()}}
	}
	e.Table = owner.New(env, owner.Options{
		Owns: o.Owns, OwnershipDelay: o.OwnershipDelay, IdleTime: o.IdleTime, RefreshTime: o.RefreshTime,
		MaxPartitions: o.MaxPartitions, MemoryBytes: o.MemoryBytes, NoForceLoad: o.NoForceLoad, Maintain: e.maintain, Disowned: e.DropNotOwned,
	})
	n.Owner = e.Table

	e.runService = steps.New(n, steps.Engine{CheckChildren: e.checkChildren, WhyLost: e.whyLost})
	e.outboxService = messaging.New(n, messaging.Receivers{
		Reports: e.ReceiveReports,
		Tasks:   e.receiveTasks,
		Notes: func(ctx context.Context, p background.Partition, all []messaging.Incoming) error {
			return e.ReceiveNotes(ctx, p, all)
		},
	})
	e.dependentService = dependencies.New(n, e.outboxService)
	e.withdrawService = failurehandlers.New(n)
	e.operationService = bulk.New(n, e.dependentService, e.withdrawService, func(ctx context.Context, root routing.Partition) error {
		_, err := e.QueueToLoad(ctx, root, owner.ToCreate)
		return err
	})
	e.erasureService = erasure.New(n, e.dependentService, e.runService)
	e.trimService = queuelength.New(n)
	e.evictionService = eviction.New(n)
	e.history = history.New(n, e.dependentService)
	e.homeService = homes.New(e.Table, e.addTo)
	e.limitService = limits.New(e.Table)
	e.namedService = named.New(n)
	e.scaler = autoscale.New(n, autoscale.Options{Scaling: o.Scaling, Partitions: o.Partitions, DropStored: e.DropStored})
}

// OwnershipChanged reports that Options.Owns may answer differently now, or that the store has been restored.
func (e *Engine) OwnershipChanged() {
	e.RowChanged()
	e.depths.Recount()
	e.DropLimitsNotOwned()
	e.Table.OwnershipChanged()
}

// Stop ends waiting polls, refuses new calls, finishes the writes in progress and unloads all partitions. Leases stay in
// the store. If ctx ends first, Stop returns its error, and the partitions finish on their own.
func (e *Engine) Stop(ctx context.Context) error {
	e.callService.Stop()
	return e.Table.Stop(ctx)
}

// localPeers is for a single node, which owns every partition.
type localPeers struct{ engine *Engine }

func (p localPeers) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return p.engine, true, nil
}
