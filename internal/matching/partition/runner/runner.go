package runner

import (
	"context"
	crand "crypto/rand"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/semaphore"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/activity"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/fence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Env is what the runners of a node share.
type Env struct {
	*background.Node
	Limits     partition.Limits
	Forwarding partition.Forwarding
	Level      *feature.Gate
	// NewHost connects a new runner with the features.
	NewHost func(*Runner) Host
	// Write and Read reach the store. Tests and benchmarks replace them.
	Write  func(b shard.BucketID, args []byte, done func(result []byte, err error))
	Read   func(ctx context.Context, r *Runner, read partition.Read) (partition.Event, error)
	Panics Panics

	batchOps, batchBytes prometheus.Histogram
	partitions, stuck    prometheus.Gauge
	loads                prometheus.Counter
	jobsBegun            atomic.Uint64
	cork                 cork
	// lineReads bounds the reads of keys' lines in the local store. Go shares the processors evenly among goroutines, so dozens of
	// them would starve the flush of the memtables, and with it the writes of all queues.
	lineReads *semaphore.Weighted
}

// NewEnv returns an Env that reads and writes the node's store. The caller sets the other exported fields.
func NewEnv(n *background.Node) *Env {
	return &Env{
		Node:      n,
		lineReads: semaphore.NewWeighted(int64(2 * runtime.GOMAXPROCS(0))),
		Write: func(b shard.BucketID, args []byte, done func([]byte, error)) {
			n.Router.CallRWAsync(b, fence.Write, args, done)
		},
		Read: func(ctx context.Context, r *Runner, read partition.Read) (partition.Event, error) {
			return r.read(ctx, read)
		},
		batchOps: background.Metric(n, prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_rows",
			Help: "Rows written or deleted per write.", Buckets: prometheus.ExponentialBuckets(1, 4, 9)})),
		batchBytes: background.Metric(n, prometheus.NewHistogram(prometheus.HistogramOpts{Name: "switchyard_matching_write_bytes",
			Help: "Bytes per write.", Buckets: prometheus.ExponentialBuckets(256, 4, 9)})),
		partitions: background.Metric(n, prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_loaded_partitions",
			Help: "Partitions in memory."})),
		loads: background.Metric(n, prometheus.NewCounter(prometheus.CounterOpts{Name: "switchyard_matching_partition_loads_total",
			Help: "Partitions loaded into memory."})),
		stuck: background.Metric(n, prometheus.NewGauge(prometheus.GaugeOpts{Name: "switchyard_matching_outbox_stuck",
			Help: "Destinations to which a partition has been unable to pass tasks or messages for 30 seconds. The log names them."})),
	}
}

// Host is a partition's link to the features. Except for Place and Scale, its methods run in the partition's turn and
// must not block.
type Host interface {
	partition.Forwarder
	// Job returns the round of a background job, and optionally what to run at its end.
	Job(partition.Job) (next background.Round, ended func())
	// Place is called with each new row of the queue, in order. Scale is called after it, in any order.
	Place(*v1.StoredQueue)
	Scale(*v1.StoredQueue)
	// BeginTurn is called before each turn, and Leave after the last one unless the partition has panicked.
	BeginTurn(now, leases int64)
	Leave(*partition.Partition)
}

// Runner is the event loop of one partition.
type Runner struct {
	Host   Host
	Status Status
	// Metrics counts events of the partition's queue. It is set by Load.
	Metrics activity.Source

	env    *Env
	id     routing.Partition
	key    string // of its meta row
	bucket shard.BucketID

	claim
	config
	mailbox
	loop   loop
	states sync.Map

	alive, serving       context.Context
	endAlive, endServing context.CancelFunc
	exited               chan struct{}
	fault                error // why the partition ends early; only turns use it
}

// Status is the partition's condition after its last turn, for other goroutines.
type Status struct {
	Waiting atomic.Int64 // polls that wait, here or at another partition
	Backlog atomic.Int64 // tasks that are ready
	Added   atomic.Int64 // tasks accepted since the partition was loaded
	Traffic atomic.Int64 // adds and deliveries since then
	Working atomic.Bool  // some tasks are not dead
	Leased  atomic.Bool
	DueAt   atomic.Int64 // see Partition.DueAt; 0 until the first turn
	// PolledAt is when a poll last came or went, on the monotonic clock. Polls set it.
	PolledAt atomic.Int64
}

// New returns a runner that accepts events, and takes them after Load and Start. Its calls to other partitions end with ctx.
func New(ctx context.Context, env *Env, id routing.Partition) *Runner {
	r := &Runner{env: env, id: id, key: id.Key(), bucket: env.BucketOf(id), exited: make(chan struct{})}
	r.lastUsed = env.Monotonic()
	r.alive, r.endAlive = context.WithCancel(ctx)
	r.serving, r.endServing = context.WithCancel(r.alive)
	r.Host = env.NewHost(r)
	return r
}

// Load reads the state of a partition that has just been taken. m is its meta row, and q its queue's row.
func (r *Runner) Load(ctx context.Context, m rows.Meta, q *v1.StoredQueue) (*partition.Partition, error) {
	env := r.env
	r.uid, r.rangeID = m.UID, m.RangeID
	from := rows.Empty(m)
	// The first owner has made the partition by taking it, under a new uid.
	if m.RangeID > 1 || m.NextSeq > 1 {
		var err error
		if from, err = background.View(ctx, r, func(v *storage.View) (rows.Loaded, error) { return rows.Load(v, m) }); err != nil {
			return nil, err
		}
	}
	if env.Log.Enabled(ctx, slog.LevelDebug) {
		env.Log.Debug("partition loaded", "partition", r.id.String(), "range_id", r.rangeID)
	}
	settings := r.takeRow(q)
	c := partition.New(env.Monotonic(), env.Now(), r.id, settings, env.Limits, env.Forwarding, unpredictable(), from)
	r.ahead = c.TimeAhead()
	env.partitions.Inc()
	env.loads.Inc()
	r.Metrics = env.Activity.Enter(background.QueueOf(r.id))
	return c, nil
}

// unpredictable returns a generator whose next numbers cannot be derived from earlier ones, which workers see in their lease tokens.
func unpredictable() *rand.Rand {
	var seed [32]byte
	crand.Read(seed[:])
	return rand.New(rand.NewChaCha8(seed))
}

// Discard ends a runner that could not be loaded.
func (r *Runner) Discard() {
	r.endAlive()
	close(r.exited)
}

func (r *Runner) ID() routing.Partition    { return r.id }
func (r *Runner) UID() uint64              { return r.uid }
func (r *Runner) RangeID() uint64          { return r.rangeID }
func (r *Runner) Serving() context.Context { return r.serving }
func (r *Runner) Alive() context.Context   { return r.alive }
func (r *Runner) States() *sync.Map        { return &r.states }

// Exited is closed after the last turn.
func (r *Runner) Exited() <-chan struct{} { return r.exited }

func (r *Runner) Clock(now int64) search.Clock {
	return search.Clock{Now: r.Settings().At(now), Drift: partition.Drift(now, r.env.Monotonic()+r.ahead)}
}

// Needed reports whether the partition must stay in memory: polls wait there, it has leases, which expire only in memory, or
// its alarm is about to ring.
func (r *Runner) Needed() bool {
	due := r.Status.DueAt.Load()
	return r.Status.Waiting.Load() > 0 || r.Status.Leased.Load() || due != 0 && due < r.env.Now()+int64(time.Second)
}
