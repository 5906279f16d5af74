package switchyard

import (
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// QueueConfig has the settings of a queue, and defaults for its tasks. Zero
// values select the defaults of the server.
type QueueConfig struct {
	// LeaseTime is the default lease time of tasks: 30 s unless set.
	LeaseTime time.Duration
	// MaxAttempts is the default number of attempts: 25 unless set. It can be
	// UnlimitedAttempts.
	MaxAttempts int
	// Retry is the default retry policy. Unless set, the backoff starts at 1 s
	// and doubles up to 1 h, and a quarter of it is random.
	Retry *RetryPolicy
	// TTL drops tasks that no worker has started within this time after they
	// were added. By default, tasks do not expire.
	TTL time.Duration
	// Partitions is the number of partitions that accept new tasks, 1 to 4096.
	// The default is 4 in a cluster and 1 on a single node, and is fixed when
	// the queue is created.
	Partitions int
	// RateLimit is the maximum number of tasks that are delivered per second,
	// with bursts of RateBurst. 0 stops delivery, and nil means no limit.
	// KeyRateLimit is the limit of each fairness key, multiplied by its weight.
	RateLimit, KeyRateLimit *float64
	// FairnessKeys overrides the settings of individual fairness keys, at most
	// 1000.
	FairnessKeys []FairnessKey
	// Scaling adapts the number of partitions to the load. nil turns this off.
	Scaling *Scaling

	// Concurrency is the maximum number of tasks that all workers together hold
	// at a time, such as Limit(10). KeyConcurrency is the same for each Task.Key.
	// 0 stops delivery, and nil means no limit.
	Concurrency, KeyConcurrency *int
	// KeyOverrides replaces KeyConcurrency for at most 1000 keys.
	KeyOverrides map[string]int
	// Ordered delivers the tasks of each key one at a time, in the order in which
	// they were added. It cannot be changed later.
	Ordered bool
	// SkipDead lets a key of an ordered queue continue after a dead task.
	// Otherwise the key waits until that task is redriven or removed.
	SkipDead bool

	// DeadMaxAge and DeadMaxCount limit for how long and how many dead tasks are
	// kept. By default, all are kept.
	DeadMaxAge   time.Duration
	DeadMaxCount int64
	// DeadLetterQueue is the queue to which tasks move when they become dead.
	DeadLetterQueue string
	// MaxLength is the maximum number of waiting tasks. Further adds fail or, with
	// DropOldest, displace the oldest tasks. By default, there is no limit. It is
	// exact with one partition. With several, a burst can reach twice the limit
	// plus one task per partition.
	MaxLength  int64
	DropOldest bool
	// MaxDependents is the maximum number of tasks that wait for parents or
	// members. They do not count towards MaxLength, and are never dropped. By
	// default, it is the same as MaxLength.
	MaxDependents int64

	// Timeout, KeepResult and KeepCompleted are the defaults of the fields of Task.
	// Unless set, attempts have no limit, the server's setting says how long ended
	// tasks are kept, and results last as long as those, but at least 1 h.
	Timeout, KeepResult, KeepCompleted time.Duration
	// KeepCompletedBytes is the size above which kept tasks are removed early: 1 GiB
	// unless set. Their results stay.
	KeepCompletedBytes int64
	// RateBurst is how many tasks RateLimit lets through at once: those of one
	// second unless set.
	RateBurst int
	// LimitDeadRuns applies DeadMaxAge and DeadMaxCount to the tasks that cannot move to
	// DeadLetterQueue because they have steps or were gathered.
	LimitDeadRuns bool

	// Limit names a limit that the queue shares with others. It must exist; see
	// Client.Limits.
	Limit string
	// Breaker stops the queue when task after task fails, and delivers only single
	// probes until one succeeds. With a Limit, turn on that of the limit instead.
	Breaker bool
}

// Limit returns a pointer to n, for the limits of QueueConfig where 0 differs
// from none.
func Limit[N int | float64](n N) *N { return &n }

// FairnessKey has the settings of a fairness key in a queue.
type FairnessKey struct {
	// Key is the fairness key. The empty key stands for tasks without one.
	Key string
	// Weight overrides the weight that is set on tasks, unless it is 0.
	Weight float64
	// RateLimit overrides KeyRateLimit of the queue. It is not multiplied by
	// the weight.
	RateLimit *float64
}

func (c QueueConfig) proto() *v1.QueueConfig {
	var burst *int32
	if c.RateBurst != 0 {
		burst = limitProto(&c.RateBurst)
	}
	return &v1.QueueConfig{
		LeaseTime:   wire.Duration(c.LeaseTime),
		MaxAttempts: int32(min(max(c.MaxAttempts, -1<<30), 1<<30)),
		Retry:       c.Retry.proto(),
		TimeToLive:  wire.Duration(c.TTL),
		Partitions:  int32(min(max(c.Partitions, -1), 1<<30)),

		RateLimit:    c.RateLimit,
		RateBurst:    burst,
		KeyRateLimit: c.KeyRateLimit,
		FairnessKeys: fairnessKeysProto(c.FairnessKeys),
		Scaling:      c.Scaling.proto(),

		Concurrency:    limitProto(c.Concurrency),
		KeyConcurrency: limitProto(c.KeyConcurrency),
		KeyOverrides:   overridesProto(c.KeyOverrides),
		Ordered:        c.Ordered,
		SkipDead:       c.SkipDead,

		DeadMaxAge:      wire.Duration(c.DeadMaxAge),
		DeadMaxCount:    c.DeadMaxCount,
		LimitDeadRuns:   unlessZero(c.LimitDeadRuns),
		DeadLetterQueue: c.DeadLetterQueue,
		MaxLength:       c.MaxLength,
		DropOldest:      c.DropOldest,
		MaxDependents:   c.MaxDependents,

		Timeout:            wire.Duration(c.Timeout),
		KeepResult:         wire.Duration(c.KeepResult),
		KeepCompleted:      keepProto(c.KeepCompleted),
		KeepCompletedBytes: c.KeepCompletedBytes,

		Limit:   unlessZero(c.Limit),
		Breaker: unlessZero(c.Breaker),
	}
}

func limitProto(n *int) *int32 {
	if n == nil {
		return nil
	}
	limit := int32(min(max(*n, -1), 1<<30))
	return &limit
}

func limitOf(n *int32) *int {
	if n == nil {
		return nil
	}
	return Limit(int(*n))
}

func overridesProto(limits map[string]int) []*v1.KeyOverride {
	var out []*v1.KeyOverride
	for _, key := range slices.Sorted(maps.Keys(limits)) {
		out = append(out, &v1.KeyOverride{Key: key, Concurrency: limitProto(Limit(limits[key]))})
	}
	return out
}

func overridesOf(overrides []*v1.KeyOverride) map[string]int {
	if len(overrides) == 0 {
		return nil
	}
	out := make(map[string]int, len(overrides))
	for _, o := range overrides {
		out[o.GetKey()] = int(o.GetConcurrency())
	}
	return out
}

func fairnessKeysProto(keys []FairnessKey) []*v1.FairnessKey {
	var out []*v1.FairnessKey
	for _, k := range keys {
		out = append(out, &v1.FairnessKey{Key: k.Key, Weight: k.Weight, RateLimit: k.RateLimit})
	}
	return out
}

func fairnessKeysOf(keys []*v1.FairnessKey) []FairnessKey {
	var out []FairnessKey
	for _, k := range keys {
		out = append(out, FairnessKey{Key: k.GetKey(), Weight: k.GetWeight(), RateLimit: k.RateLimit})
	}
	return out
}

// Queue describes a queue.
type Queue struct {
	Namespace, Name      string
	Config               QueueConfig
	Paused               bool
	CreatedAt, UpdatedAt time.Time
	// WritePartitions is the number of partitions that accept new tasks.
	// ReadPartitions is the number that are polled. It is higher while
	// partitions that will be removed still have tasks.
	WritePartitions, ReadPartitions int
	// Holds are those that have not ended; see HoldQueue.
	Holds []Hold
	// Warnings say which settings have no effect, or none on earlier tasks. Create and Update also log them. Their wording can change.
	Warnings []string
}

func queueOf(q *v1.Queue) Queue {
	config := q.GetConfig()
	if config == nil {
		config = &v1.QueueConfig{}
	}
	return Queue{
		Namespace: q.GetNamespace(),
		Name:      q.GetName(),
		Warnings:  q.GetWarnings(),
		Config: QueueConfig{
			LeaseTime:   config.GetLeaseTime().AsDuration(),
			MaxAttempts: int(config.GetMaxAttempts()),
			Retry:       retryPolicyOf(config.GetRetry()),
			TTL:         config.GetTimeToLive().AsDuration(),
			Partitions:  int(config.GetPartitions()),

			RateLimit:    config.RateLimit,
			RateBurst:    int(config.GetRateBurst()),
			KeyRateLimit: config.KeyRateLimit,
			FairnessKeys: fairnessKeysOf(config.GetFairnessKeys()),
			Scaling:      scalingOf(config.GetScaling()),

			Concurrency:    limitOf(config.Concurrency),
			KeyConcurrency: limitOf(config.KeyConcurrency),
			KeyOverrides:   overridesOf(config.GetKeyOverrides()),
			Ordered:        config.GetOrdered(),
			SkipDead:       config.GetSkipDead(),

			DeadMaxAge:      config.GetDeadMaxAge().AsDuration(),
			DeadMaxCount:    config.GetDeadMaxCount(),
			LimitDeadRuns:   config.GetLimitDeadRuns(),
			DeadLetterQueue: config.GetDeadLetterQueue(),
			MaxLength:       config.GetMaxLength(),
			DropOldest:      config.GetDropOldest(),
			MaxDependents:   config.GetMaxDependents(),

			Timeout:            config.GetTimeout().AsDuration(),
			KeepResult:         config.GetKeepResult().AsDuration(),
			KeepCompleted:      config.GetKeepCompleted().AsDuration(),
			KeepCompletedBytes: config.GetKeepCompletedBytes(),

			Limit:   config.GetLimit(),
			Breaker: config.GetBreaker(),
		},
		Paused:    q.GetPaused(),
		Holds:     holdsOf(q.GetHolds()),
		CreatedAt: timeOf(q.GetCreatedAt()),
		UpdatedAt: timeOf(q.GetUpdatedAt()),

		WritePartitions: int(q.GetWritePartitions()),
		ReadPartitions:  int(q.GetReadPartitions()),
	}
}

// ScalingMode determines whether the number of partitions of a queue follows
// its load.
type ScalingMode int

// The modes of scaling.
const (
	// ScalingOff keeps the number set by QueueConfig.Partitions. This is the
	// default.
	ScalingOff ScalingMode = iota
	// ScalingOn adapts the number to the load.
	ScalingOn
	// ScalingShadow keeps the configured number, but reports what ScalingOn
	// would do.
	ScalingShadow
)

// Scaling controls how the number of partitions of a queue follows its load.
// Zero values select the defaults of the server.
type Scaling struct {
	Mode ScalingMode
	// MinPartitions and MaxPartitions limit the number of partitions. The
	// defaults are 1 and 64.
	MinPartitions, MaxPartitions int
	// FixedPartitions sets the number of partitions regardless of the load. 0
	// means that it is not fixed.
	FixedPartitions int
	// Up rules add partitions until none receives more than their rate. Down
	// rules remove partitions while they receive less than their rate. The
	// defaults are 4000/s over 10 s and 2000/s over 1 min for up, and 1000/s
	// over 5 min for down.
	Up, Down []ScalingRule
	// BacklogBase adds one partition for each partition whose backlog has
	// exceeded it, until that backlog falls below BacklogReset. By default
	// there is no BacklogBase, and BacklogReset is half of it.
	BacklogBase, BacklogReset int64
	// BacklogCap is the backlog at which a partition counts as full, so that
	// new tasks are added to others. If it is set, polls prefer partitions with
	// a larger backlog. By default there is no cap.
	BacklogCap int64
}

// ScalingRule is a rate of added tasks per second for one partition, averaged
// over a window of 1 s to 1 h.
type ScalingRule struct {
	Window time.Duration
	Rate   float64
}

// ScalingStatus describes the state of managed scaling.
type ScalingStatus struct {
	// Target is the number of partitions that the queue should have, and
	// Largest is the highest target so far. Both are 0 if scaling is not
	// enabled.
	Target, Largest int
	// ShadowTarget is what Target would be with ScalingOn.
	ShadowTarget int
	// AddRate is the number of tasks added per second, averaged over the
	// shortest window.
	AddRate float64
}

var scalingModes = map[ScalingMode]v1.QueueScaling_Mode{
	ScalingOff: v1.QueueScaling_MODE_OFF, ScalingOn: v1.QueueScaling_MODE_ON, ScalingShadow: v1.QueueScaling_MODE_SHADOW,
}

func (s *Scaling) proto() *v1.QueueScaling {
	if s == nil {
		return nil
	}
	mode, ok := scalingModes[s.Mode]
	if !ok {
		mode = -1 // the server refuses it
	}
	rules := func(from []ScalingRule) (out []*v1.QueueScaling_Rule) {
		for _, r := range from {
			out = append(out, &v1.QueueScaling_Rule{Window: durationpb.New(r.Window), Rate: r.Rate})
		}
		return out
	}
	number := func(n int) int32 { return int32(min(max(n, -1), 1<<30)) }
	return &v1.QueueScaling{
		Mode: mode, MinPartitions: number(s.MinPartitions), MaxPartitions: number(s.MaxPartitions), FixedPartitions: number(s.FixedPartitions),
		Up: rules(s.Up), Down: rules(s.Down), BacklogBase: s.BacklogBase, BacklogReset: s.BacklogReset, BacklogCap: s.BacklogCap,
	}
}

func scalingOf(s *v1.QueueScaling) *Scaling {
	if s == nil {
		return nil
	}
	rules := func(from []*v1.QueueScaling_Rule) (out []ScalingRule) {
		for _, r := range from {
			out = append(out, ScalingRule{r.GetWindow().AsDuration(), r.GetRate()})
		}
		return out
	}
	out := &Scaling{
		MinPartitions: int(s.GetMinPartitions()), MaxPartitions: int(s.GetMaxPartitions()), FixedPartitions: int(s.GetFixedPartitions()),
		Up: rules(s.GetUp()), Down: rules(s.GetDown()), BacklogBase: s.GetBacklogBase(), BacklogReset: s.GetBacklogReset(), BacklogCap: s.GetBacklogCap(),
	}
	for mode, wire := range scalingModes {
		if wire == s.GetMode() {
			out.Mode = mode
		}
	}
	return out
}
