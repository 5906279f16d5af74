package queuecmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/taskcmd"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// A new queue setting needs a row in settings, a field in configView, and a key in package queuefile.

// setting is a queue setting as a flag of "queue create" and "queue update", and as a line of "queue describe".
// A row without a flag is only a line.
type setting struct {
	flag, path string // path names the field of QueueConfig, as in an update mask
	label      string // empty if the setting has no line of its own
	usage      string

	// The rest is optional. By default, the type of the field decides how it is parsed and shown.
	parser   parser
	feature  string // without it, a server ignores the setting
	keepZero bool   // send a duration of 0, instead of leaving the field unset
	show     func(*v1.QueueConfig) []string
}

// parser defines a flag, and returns a function that copies its value into a config.
type parser func(fs *pflag.FlagSet, s setting) func(*v1.QueueConfig) error

var settings = []setting{
	{flag: "max-attempts", path: "max_attempts", label: "Max attempts", parser: countOr(cli.UnlimitedAttempts), show: showAttempts,
		usage: `attempts before a task becomes dead, or "unlimited" (server default: 25)`},
	{flag: "partitions", path: "partitions", usage: "number of partitions, 1 to 4096 (server default: 1 on a single node, 4 in a cluster)"},
	{flag: "lease-time", path: "lease_time", label: "Lease time", keepZero: true, usage: "retry a task if its worker is silent for this long (server default: 30s)"},
	{flag: "ttl", path: "time_to_live", label: "Time to live", keepZero: true, show: showTTL,
		usage: "drop tasks that no worker starts within this time (server default: never)"},
	{flag: "task-timeout", path: "timeout", label: "Task timeout", feature: feature.Timeouts, usage: "stop and fail an attempt that takes longer (default: no limit)"},
	{flag: "keep-result", path: "keep_result", label: "Keep result", feature: feature.Results, keepZero: true, usage: "how long results are kept after the completion (default: as long as their tasks, and at least 1h)"},
	{flag: "keep-completed", path: "keep_completed", label: "Keep completed", feature: feature.KeepCompleted, keepZero: true,
		usage: "how long ended tasks are kept whole, or 0 for not at all (default: the server's matching.keep_completed)"},
	{flag: "keep-completed-bytes", path: "keep_completed_bytes", label: "Keep at most", feature: feature.KeepCompleted, show: showKeptBytes,
		usage: "remove kept tasks early above this `SIZE` (server default: 1GiB)"},

	{path: "retry", label: "Retries", show: showRetry},
	{flag: "backoff", path: "retry.initial_backoff", keepZero: true, usage: taskcmd.BackoffUsage},
	{flag: "max-backoff", path: "retry.max_backoff", keepZero: true, usage: taskcmd.MaxBackoffUsage},
	{flag: "backoff-multiplier", path: "retry.multiplier", usage: taskcmd.MultiplierUsage},
	{flag: "jitter", path: "retry.jitter", usage: taskcmd.JitterUsage},
	{flag: "no-backoff", path: "retry.no_backoff", usage: taskcmd.NoBackoffUsage},

	{flag: "scaling", path: "scaling.mode", parser: parseScalingMode, usage: "adapt the number of partitions to the load: `MODE` on, off or shadow (only report)"},
	{flag: "min-partitions", path: "scaling.min_partitions", label: "Min partitions", usage: "scaling: minimum number of partitions (default 1)"},
	{flag: "max-partitions", path: "scaling.max_partitions", label: "Max partitions", usage: "scaling: maximum number of partitions (default 64)"},
	{flag: "fixed-partitions", path: "scaling.fixed_partitions", label: "Fixed partitions", usage: "scaling: fixed number of partitions, regardless of the load"},
	{flag: "scale-up", path: "scaling.up", label: "Scale up above", parser: parseRules, show: showRules((*v1.QueueScaling).GetUp),
		usage: "scaling: add partitions above this rate per partition, `WINDOW=RATE` (default 10s=4000,1m=2000)"},
	{flag: "scale-down", path: "scaling.down", label: "Scale down below", parser: parseRules, show: showRules((*v1.QueueScaling).GetDown),
		usage: "scaling: remove partitions below this rate per partition, `WINDOW=RATE` (default 5m=1000)"},
	{flag: "backlog-base", path: "scaling.backlog_base", label: "Backlog base", usage: "scaling: add a partition for each one whose backlog exceeds this"},
	{flag: "backlog-reset", path: "scaling.backlog_reset", label: "Backlog reset",
		usage: "scaling: remove an added partition when the backlog falls below this (default half of --backlog-base)"},
	{flag: "backlog-cap", path: "scaling.backlog_cap", label: "Backlog cap", usage: "send new tasks to other partitions from this backlog on, and poll by backlog"},

	{flag: "rate-limit", path: "rate_limit", label: "Rate limit", parser: parseRateLimit,
		show:  func(c *v1.QueueConfig) []string { return lineIf(c.RateLimit != nil, text.PerSecond(c.GetRateLimit())) },
		usage: `maximum tasks delivered per second; 0 stops delivery, "none" removes the limit`},
	{flag: "rate-burst", path: "rate_burst", label: "Rate burst", feature: feature.RateBurst, usage: "tasks that --rate-limit lets through at once (default: those of one second)"},
	{flag: "fairness-rate-limit", path: "key_rate_limit", label: "Fairness rate", parser: parseRateLimit,
		show: func(c *v1.QueueConfig) []string {
			return lineIf(c.KeyRateLimit != nil, text.PerSecond(c.GetKeyRateLimit())+" times its weight")
		},
		usage: "maximum tasks delivered per second for each fairness key, multiplied by its weight"},
	{flag: "fairness-weight", path: "fairness_keys", label: "Fairness key", parser: each(setFairnessWeight), show: showFairnessKeys,
		usage: "`KEY=WEIGHT` overrides the weight of a fairness key; can be repeated, \"none\" clears the settings of all keys"},
	{flag: "fairness-limit", path: "fairness_keys", parser: each(setFairnessLimit), usage: "`KEY=RATE` overrides --fairness-rate-limit; can be repeated"},
	{flag: fairnessClear, path: "fairness_keys", parser: each(clearFairnessKey), usage: "remove the weight and the limit of `KEY`; can be repeated"},

	{flag: "limit", path: "limit", label: "Limit", feature: feature.Limits, usage: "share the limit with this `NAME` with other queues; see \"switchyard limit\"; \"\" for none"},
	{flag: "breaker", path: "breaker", label: "Breaker", feature: feature.Limits,
		show:  func(c *v1.QueueConfig) []string { return lineIf(c.GetBreaker(), "on") },
		usage: breakerUsage + "; with --limit, set it on the limit"},

	{flag: "concurrency", path: "concurrency", label: "Concurrency", parser: countOr(cli.None),
		usage: `maximum number of running tasks; 0 stops delivery, "none" removes the limit`},
	{flag: "key-concurrency", path: "key_concurrency", label: "Key concurrency", parser: countOr(cli.None), usage: "like --concurrency, but for each task key"},
	{path: "key_overrides", label: "Key concurrency", show: showKeyOverrides},
	{flag: "ordered", path: "ordered", label: "Ordered", show: showOrdered, usage: "deliver the tasks of each key one at a time and in order; only for a new queue"},
	{flag: "skip-dead", path: "skip_dead", usage: "in an ordered queue, let a key continue after a dead task"},
	{flag: "dead-max-age", path: "dead_max_age", label: "Dead max age", usage: "remove dead tasks after this time (default: never)"},
	{flag: "dead-max-count", path: "dead_max_count", label: "Dead max count", usage: "number of dead tasks to keep (default: all)"},
	{flag: "dead-letter-queue", path: "dead_letter_queue", label: "Dead-letter queue", usage: "move dead tasks to this `QUEUE`; \"\" keeps them"},
	{flag: "limit-dead-runs", path: "limit_dead_runs", label: "Limit dead runs", feature: feature.StepOperations,
		usage: "with a dead-letter queue, apply --dead-max-age and --dead-max-count to the tasks with steps and their children, which cannot move there"},
	{flag: "max-length", path: "max_length", label: "Max length", show: showMaxLength,
		usage: "maximum number of waiting tasks; with several partitions, a burst can reach twice that plus one per partition (default: no limit)"},
	{flag: "drop-oldest", path: "drop_oldest", usage: "at --max-length, drop the oldest tasks instead of rejecting new ones"},
	{flag: "max-dependents", path: "max_dependents", label: "Max dependents",
		usage: "maximum number of tasks that wait for parents or members; those that wait at a step count too (default: the same as --max-length)"},
	{flag: "key-override", path: "key_overrides", parser: each(setKeyOverride),
		usage: "`KEY=N` overrides --key-concurrency, KEY=none removes the override; can be repeated"},
}

// fairnessClear is the one flag that "queue create" lacks.
const fairnessClear = "fairness-clear"

// configView is the JSON of a queue's settings.
type configView struct {
	LeaseTime       *float64           `json:"lease_time_seconds,omitempty"`
	MaxAttempts     int32              `json:"max_attempts,omitempty"`
	TimeToLive      *float64           `json:"time_to_live_seconds,omitempty"`
	Partitions      int32              `json:"partitions,omitempty"`
	Retry           *taskcmd.RetryView `json:"retry,omitempty"`
	Scaling         *scalingView       `json:"scaling,omitempty"`
	RateLimit       *float64           `json:"rate_limit,omitempty"`
	RateBurst       int32              `json:"rate_burst,omitempty"`
	KeyRateLimit    *float64           `json:"key_rate_limit,omitempty"`
	FairnessKeys    []fairnessKeyView  `json:"fairness_keys,omitempty"`
	Concurrency     *int32             `json:"concurrency,omitempty"`
	KeyConcurrency  *int32             `json:"key_concurrency,omitempty"`
	KeyOverrides    map[string]int32   `json:"key_overrides,omitempty"`
	Ordered         bool               `json:"ordered,omitempty"`
	SkipDead        bool               `json:"skip_dead,omitempty"`
	DeadMaxAge      *float64           `json:"dead_max_age_seconds,omitempty"`
	LimitDeadRuns   bool               `json:"limit_dead_runs,omitempty"`
	DeadMaxCount    int64              `json:"dead_max_count,omitempty"`
	DeadLetterQueue string             `json:"dead_letter_queue,omitempty"`
	MaxLength       int64              `json:"max_length,omitempty"`
	DropOldest      bool               `json:"drop_oldest,omitempty"`

	Timeout            *float64 `json:"timeout_seconds,omitempty"`
	KeepResult         *float64 `json:"keep_result_seconds,omitempty"`
	KeepCompleted      *float64 `json:"keep_completed_seconds,omitempty"`
	KeepCompletedBytes int64    `json:"keep_completed_bytes,omitempty"`

	Limit   string `json:"limit,omitempty"`
	Breaker bool   `json:"breaker,omitempty"`
}

func viewConfig(c *v1.QueueConfig) configView {
	if c == nil {
		return configView{}
	}
	v := configView{
		LeaseTime: cli.ViewSeconds(c.LeaseTime), MaxAttempts: c.MaxAttempts, TimeToLive: cli.ViewSeconds(c.TimeToLive), Partitions: c.Partitions,
		Retry: taskcmd.ViewRetry(c.Retry), Scaling: viewScaling(c.Scaling), RateLimit: c.RateLimit, RateBurst: c.GetRateBurst(), KeyRateLimit: c.KeyRateLimit,
		Concurrency: c.Concurrency, KeyConcurrency: c.KeyConcurrency, KeyOverrides: map[string]int32{}, Ordered: c.Ordered, SkipDead: c.SkipDead,
		DeadMaxAge: cli.ViewSeconds(c.DeadMaxAge), DeadMaxCount: c.DeadMaxCount, DeadLetterQueue: c.DeadLetterQueue, LimitDeadRuns: c.GetLimitDeadRuns(),
		MaxLength: c.MaxLength, DropOldest: c.DropOldest, Timeout: cli.ViewSeconds(c.Timeout), KeepResult: cli.ViewSeconds(c.KeepResult),
		KeepCompleted: cli.ViewSeconds(c.KeepCompleted), KeepCompletedBytes: c.KeepCompletedBytes, Limit: c.GetLimit(), Breaker: c.GetBreaker(),
	}
	for _, k := range c.FairnessKeys {
		v.FairnessKeys = append(v.FairnessKeys, fairnessKeyView{k.GetKey(), k.GetWeight(), k.RateLimit})
	}
	for _, o := range c.KeyOverrides {
		v.KeyOverrides[o.GetKey()] = o.GetConcurrency()
	}
	return v
}

func lineIf(set bool, line string) []string {
	if !set {
		return nil
	}
	return []string{line}
}

func showAttempts(c *v1.QueueConfig) []string {
	return lineIf(c.MaxAttempts != 0, cli.AttemptsText(c.MaxAttempts))
}

func showTTL(c *v1.QueueConfig) []string {
	if c.TimeToLive == nil {
		return []string{"unlimited"}
	}
	return []string{c.TimeToLive.AsDuration().String()}
}

func showKeptBytes(c *v1.QueueConfig) []string {
	return lineIf(c.KeepCompletedBytes > 0, cli.BytesText(uint64(c.KeepCompletedBytes))+" of ended tasks")
}

func showRetry(c *v1.QueueConfig) []string {
	r := c.GetRetry()
	return lineIf(r != nil, strings.Join(slices.Concat(
		lineIf(r.GetNoBackoff(), "immediately"),
		lineIf(r.GetInitialBackoff() != nil, "after "+r.GetInitialBackoff().AsDuration().String()),
		lineIf(r.GetMultiplier() > 0, fmt.Sprintf("multiplier %g", r.GetMultiplier())),
		lineIf(r.GetMaxBackoff() != nil, "at most "+r.GetMaxBackoff().AsDuration().String()),
		lineIf(r != nil && r.Jitter != nil, fmt.Sprintf("jitter %g", r.GetJitter())),
	), ", "))
}

func showRules(of func(*v1.QueueScaling) []*v1.QueueScaling_Rule) func(*v1.QueueConfig) []string {
	return func(c *v1.QueueConfig) []string {
		var rules []string
		for _, r := range of(c.Scaling) {
			rules = append(rules, fmt.Sprintf("%g/s over %v", r.GetRate(), r.GetWindow().AsDuration()))
		}
		return lineIf(rules != nil, strings.Join(rules, ", "))
	}
}

func showFairnessKeys(c *v1.QueueConfig) (lines []string) {
	for _, k := range c.FairnessKeys {
		parts := slices.Concat(lineIf(k.Weight > 0, fmt.Sprintf("weight %g", k.Weight)), lineIf(k.RateLimit != nil, "at most "+text.PerSecond(k.GetRateLimit())))
		lines = append(lines, fmt.Sprintf("%s for %q", strings.Join(parts, ", "), k.Key))
	}
	return lines
}

func showKeyOverrides(c *v1.QueueConfig) (lines []string) {
	for _, o := range c.KeyOverrides {
		lines = append(lines, fmt.Sprintf("%s for %q", text.Count(o.GetConcurrency()), o.Key))
	}
	return lines
}

func showOrdered(c *v1.QueueConfig) []string {
	if c.SkipDead {
		return []string{"by key; dead tasks are skipped"}
	}
	return lineIf(c.Ordered, "by key; a dead task blocks its key")
}

func showMaxLength(c *v1.QueueConfig) []string {
	then := ", then new tasks are rejected"
	if c.DropOldest {
		then = ", then the oldest tasks are dropped"
	}
	return lineIf(c.MaxLength > 0, text.Count(c.MaxLength)+then)
}

type fairnessKeyView struct {
	Key       string   `json:"key"`
	Weight    float64  `json:"weight,omitempty"`
	RateLimit *float64 `json:"rate_limit,omitempty"`
}

type ruleView struct {
	Window float64 `json:"window_seconds"`
	Rate   float64 `json:"rate"`
}

type scalingView struct {
	Mode   string     `json:"mode"`
	Min    int32      `json:"min_partitions,omitempty"`
	Max    int32      `json:"max_partitions,omitempty"`
	Fixed  int32      `json:"fixed_partitions,omitempty"`
	Up     []ruleView `json:"up,omitempty"`
	Down   []ruleView `json:"down,omitempty"`
	Base   int64      `json:"backlog_base,omitempty"`
	Reset  int64      `json:"backlog_reset,omitempty"`
	Capped int64      `json:"backlog_cap,omitempty"`
}

func viewScaling(s *v1.QueueScaling) *scalingView {
	if s == nil {
		return nil
	}
	rules := func(from []*v1.QueueScaling_Rule) (out []ruleView) {
		for _, r := range from {
			out = append(out, ruleView{r.GetWindow().AsDuration().Seconds(), r.GetRate()})
		}
		return out
	}
	return &scalingView{scalingMode(s.GetMode()), s.GetMinPartitions(), s.GetMaxPartitions(), s.GetFixedPartitions(), rules(s.GetUp()), rules(s.GetDown()),
		s.GetBacklogBase(), s.GetBacklogReset(), s.GetBacklogCap()}
}
