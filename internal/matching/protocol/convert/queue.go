package convert

import (
	"cmp"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Settings returns the settings that a queue's row gives its partitions.
func Settings(q *v1.StoredQueue) partition.Settings {
	c := q.GetConfig()
	s := partition.DefaultSettings()
	s.Paused = q.GetPaused()
	s.FrozenAt = q.GetFrozenAt()
	s.SequenceBase = q.GetSequenceBase()
	s.DeadLetterQueue = c.GetDeadLetterQueue()
	s.Bounds = boundsOf(c)
	if d := c.GetLeaseTime().AsDuration(); d > 0 {
		s.LeaseTime = d
	}
	if n := c.GetMaxAttempts(); n != 0 {
		s.MaxAttempts = n
	}
	s.TimeToLive = c.GetTimeToLive().AsDuration()
	s.Timeout, s.KeepCompleted = c.GetTimeout().AsDuration(), c.GetKeepCompleted().AsDuration()
	s.KeepResult = cmp.Or(c.GetKeepResult().AsDuration(), s.KeepResult)
	s.KeepResultSet = c.GetKeepResult().AsDuration() > 0
	s.KeepCompletedSet = c.GetKeepCompleted() != nil
	s.KeepBytes = KeepBytes(q)
	s.KeyLimits, s.Ordered, s.SkipDead = keyLimitsOf(c), c.GetOrdered(), c.GetSkipDead()
	s.Fairness = fairnessOf(c)
	s.Burst = c.GetRateBurst()
	s.NamedLimit = c.GetLimit()
	s.Breaker = c.GetBreaker()
	for _, h := range q.GetHolds() {
		s.Holds = append(s.Holds, partition.Hold{FairKey: h.FairnessKey, Until: h.GetUntil().AsTime().UnixNano()})
	}
	if c != nil {
		s.Concurrency = c.Concurrency
	}
	if r := c.GetRetry(); r != nil {
		p := Retry(r)
		s.Retry = p.Over(s.Retry)
	}
	return s
}

func fairnessOf(c *v1.QueueConfig) partition.Fairness {
	f := partition.Fairness{}
	if c == nil {
		return f
	}
	f.Limit, f.KeyLimit = c.RateLimit, c.KeyRateLimit
	if len(c.GetFairnessKeys()) > 0 {
		f.Keys = make(map[string]partition.KeySetting, len(c.GetFairnessKeys()))
		for _, k := range c.GetFairnessKeys() {
			set := partition.KeySetting{Limit: k.RateLimit}
			if w := k.GetWeight(); w > 0 {
				set.Weight = max(w, rows.MinWeight)
			}
			f.Keys[k.GetKey()] = set
		}
	}
	return f
}

func boundsOf(c *v1.QueueConfig) (b partition.Bounds) {
	if c.GetDropOldest() {
		b.DropAbove = c.GetMaxLength()
	} else {
		b.RefuseAt = c.GetMaxLength()
	}
	b.Dependents = cmp.Or(c.GetMaxDependents(), c.GetMaxLength())
	// Tasks that wait for their dead-letter queue must not be lost.
	b.OnlyRuns = c.GetDeadLetterQueue() != "" && c.GetLimitDeadRuns()
	if c.GetDeadLetterQueue() == "" || b.OnlyRuns {
		b.DeadCount, b.DeadAge = c.GetDeadMaxCount(), c.GetDeadMaxAge().AsDuration()
	}
	return b
}

func keyLimitsOf(c *v1.QueueConfig) keygate.Limits {
	if c == nil {
		return keygate.Limits{}
	}
	l := keygate.Limits{Default: c.KeyConcurrency, Overrides: map[string]int32{}}
	for _, o := range c.GetKeyOverrides() {
		if o.Concurrency != nil {
			l.Overrides[o.GetKey()] = o.GetConcurrency()
		}
	}
	return l
}

// KeepBytes returns each partition's share of a queue's keep_completed_bytes.
func KeepBytes(q *v1.StoredQueue) int64 {
	return cmp.Or(q.GetConfig().GetKeepCompletedBytes(), partition.DefaultSettings().KeepBytes) / int64(max(q.GetWritePartitions(), 1))
}
