package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Settings are the configuration of a queue with all defaults filled in. A task's own settings take precedence.
type Settings struct {
	LeaseTime   time.Duration
	MaxAttempts int32 // negative: unlimited
	Retry       rows.RetryPolicy
	// TimeToLive is how long a task may wait for its first lease; 0 means indefinitely. The runner applies it when it
	// encodes a task.
	TimeToLive time.Duration
	// Timeout limits each attempt; 0 means no limit.
	Timeout time.Duration
	// KeepResult and KeepCompleted are how long results and whole tasks stay after their completion. KeepBytes is this
	// partition's limit on the latter.
	KeepResult, KeepCompleted time.Duration
	KeepBytes                 int64
	// KeepResultSet and KeepCompletedSet say that the queue has these settings, the latter perhaps as 0.
	KeepResultSet, KeepCompletedSet bool
	// Concurrency limits the leases of all partitions together; nil means no limit.
	Concurrency *int32
	// Paused stops handing out tasks. Everything else continues.
	Paused bool
	// FrozenAt is the time at which a paused queue stands, in unix nanoseconds, or 0; see frozen.go.
	FrozenAt int64
	// SequenceBase is added to the sequence numbers of new tasks.
	SequenceBase uint64
	KeyLimits    keygate.Limits
	// Ordered makes each key a group, and never changes. With SkipDead, a dead task does not block its group.
	Ordered, SkipDead bool
	// DeadLetterQueue is where dead tasks are moved, or empty.
	DeadLetterQueue string
	Bounds          Bounds
	Fairness
	// Burst is how many tasks Limit lets through at once; 0 means those of a second.
	Burst int32
	Holds []Hold
	// NamedLimit is a limit that the queue shares with others, or empty. Without one, Breaker gives the queue a breaker of its own.
	NamedLimit string
	Breaker    bool
}

// The settings of a queue whose configuration does not set them.
const (
	defaultLeaseTime      = 30 * time.Second
	defaultMaxAttempts    = 25
	defaultInitialBackoff = time.Second
	defaultMaxBackoff     = time.Hour
	defaultMultiplier     = 2.0
	defaultJitter         = 0.25
	defaultKeepResult     = time.Hour
	defaultKeepBytes      = 1 << 30
)

// DefaultSettings returns the settings of a queue whose configuration is empty.
func DefaultSettings() Settings {
	return Settings{
		LeaseTime: defaultLeaseTime, MaxAttempts: defaultMaxAttempts, KeepResult: defaultKeepResult, KeepBytes: defaultKeepBytes,
		Retry: rows.RetryPolicy{Initial: defaultInitialBackoff, Max: defaultMaxBackoff, Multiplier: defaultMultiplier, Jitter: defaultJitter},
	}
}
