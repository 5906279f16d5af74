package matching

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/search"
)

// Between the protocol and what the partition and the rows have.

func settingsOf(q *v1.StoredQueue) partition.Settings {
	c := q.GetConfig()
	s := partition.DefaultSettings()
	s.Paused = q.GetPaused()
	s.DeadLetterQueue = c.GetDeadLetterQueue()
	s.Bounds = boundsOf(c)
	if d := c.GetLeaseTime().AsDuration(); d > 0 {
		s.LeaseTime = d
	}
	if n := c.GetMaxAttempts(); n != 0 {
		s.MaxAttempts = n
	}
	s.TimeToLive = c.GetTimeToLive().AsDuration()
	s.KeyLimits, s.Ordered, s.SkipDead = keyLimitsOf(c), c.GetOrdered(), c.GetSkipDead()
	s.Fairness = fairnessOf(c)
	if c != nil {
		s.Concurrency = c.Concurrency
	}
	if r := c.GetRetry(); r != nil {
		p := retryOf(r)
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

func bodySize(t *v1.TaskSpec) int {
	n := 52 + len(t.GetKind()) + len(t.GetPayload()) + len(t.GetFairnessKey())
	// Few tasks have options of their own, and the body stays in memory for as long as its task waits.
	if t.GetMaxAttempts() != 0 || t.GetLeaseTime() != nil || t.GetRetry() != nil {
		n += 56
	}
	if tied := len(t.GetKey()) + len(t.GetUnique().GetValue()); tied > 0 || waits(t) {
		n += 16 + tied
	}
	for k, v := range t.GetHeaders() {
		n += 10 + len(k) + len(v)
	}
	return n
}

// specBody makes the stored form of a task. ttl is what holds when the task has
// none of its own.
func specBody(t *rows.Body, id routing.TaskID, now int64, ttl time.Duration, s *v1.TaskSpec) {
	t.ID, t.AddedAt, t.Kind, t.Payload, t.Format = id, now, s.GetKind(), s.GetPayload(), uint8(s.GetPayloadFormat())
	t.RunAt = startOf(s.GetRunAt(), s.GetDelay(), now)
	if d := s.GetTimeToLive(); d != nil {
		ttl = d.AsDuration()
	}
	if ttl > 0 {
		t.ExpiresAt = now + int64(ttl)
	}
	if p := s.GetPriority(); p != 0 {
		t.Priority = uint8(min(max(p, 1), rows.MaxPriority))
	}
	t.FairKey = s.GetFairnessKey()
	if len(t.FairKey) > rows.MaxFairKey { // the frontend refuses it
		t.FairKey = t.FairKey[:rows.MaxFairKey]
	}
	if w := s.GetFairnessWeight(); w > 0 && w != 1 {
		t.Weight = max(w, rows.MinWeight)
	}
	t.Ties = tiesOf(s)
	t.MaxAttempts = s.GetMaxAttempts()
	if d := s.GetLeaseTime(); d != nil {
		t.LeaseTime = int64(d.AsDuration())
	}
	if r := s.GetRetry(); r != nil {
		p := retryOf(r)
		t.Retry = &p
	}
	for k, v := range s.GetHeaders() {
		t.Headers = append(t.Headers, rows.Header{Key: k, Value: v})
	}
}

// tiesOf returns what connects a task with others, or nil for a plain task.
func tiesOf(s *v1.TaskSpec) *rows.Ties {
	key, value := s.GetKey(), s.GetUnique().GetValue()
	if key == "" && s.GetUnique() == nil && !waits(s) {
		return nil
	}
	// The frontend refuses longer ones.
	t := &rows.Ties{Key: key[:min(len(key), rows.MaxKey)], Unique: value[:min(len(value), rows.MaxKey)]}
	if waits(s) {
		t.Flags = rows.TieWaits
	}
	return t
}

// retryOf converts a policy; what it leaves open stays zero, and jitter -1.
func retryOf(r *v1.RetryPolicy) rows.RetryPolicy {
	p := rows.RetryPolicy{Multiplier: r.GetMultiplier(), Jitter: -1}
	if d := r.GetInitialBackoff(); d != nil {
		p.Initial = d.AsDuration()
	}
	if r.GetNoBackoff() {
		p.Initial = rows.NoBackoff
	}
	if d := r.GetMaxBackoff(); d != nil {
		p.Max = d.AsDuration()
	}
	if r.Jitter != nil {
		p.Jitter = r.GetJitter()
	}
	return p
}

// describeOwnSettings adds the settings that a task has instead of its queue's. For the policy, it reverses retryOf.
func describeOwnSettings(b *rows.Body, t *v1.Task) {
	unlessZero := func(d time.Duration) *durationpb.Duration {
		if d <= 0 {
			return nil
		}
		return durationpb.New(d)
	}
	t.LeaseTime = unlessZero(time.Duration(b.LeaseTime))
	if p := b.Retry; p != nil {
		t.Retry = &v1.RetryPolicy{InitialBackoff: unlessZero(p.Initial), MaxBackoff: unlessZero(p.Max), Multiplier: p.Multiplier, NoBackoff: p.Initial == rows.NoBackoff}
		if p.Jitter >= 0 {
			t.Retry.Jitter = &p.Jitter
		}
	}
}

// taskProto is the task as users see it.
func taskProto(f *rows.Found, o *runner, now int64) *v1.Task {
	return queues.TaskProto(f, o.id, o.settings.Load().MaxAttempts, o.clockAt(now))
}

// clockAt returns what relates the partition's own times to a moment of the wall clock.
func (o *runner) clockAt(now int64) search.Clock {
	return search.Clock{Now: now, Drift: partition.Drift(now, o.engine.monotonic()+o.ahead)}
}

// describeProto is what a partition's description tells users.
func describeProto(d *partition.Describe, id routing.Partition) (*v1.PartitionDescription, *v1.QueueStats, []*v1.Poller) {
	p := &v1.PartitionDescription{
		Partition: id.Number, Counts: stateCountsProto(d.Counts), RangeId: int64(d.RangeID), LoadedTasks: int64(d.Loaded), WaitingPolls: int32(d.Waiting),
	}
	s := &v1.QueueStats{
		AddRate: d.Rates[partition.StatAdded], DispatchRate: d.Rates[partition.StatDispatched], CompleteRate: d.Rates[partition.StatCompleted],
		FailRate: d.Rates[partition.StatFailed], SyncMatchShare: d.SyncRate, RecentlyExpired: d.Expired,
	}
	if d.Oldest != 0 {
		s.BacklogAge = durationpb.New(max(0, timeSince(d.Now, d.Oldest)))
	}
	for priority := range d.Priorities {
		l := &d.Priorities[priority]
		if *l == (partition.PriorityInfo{}) {
			continue
		}
		ps := &v1.PriorityStats{Priority: int32(priority), Ready: l.Ready, AddRate: l.Rates[partition.StatAdded], DispatchRate: l.Rates[partition.StatDispatched]}
		if l.Oldest != 0 {
			ps.BacklogAge = durationpb.New(max(0, timeSince(d.Now, l.Oldest)))
		}
		if ps.DispatchRate > 0 {
			ps.SyncMatchShare = min(l.Rates[partition.StatSyncMatched]/ps.DispatchRate, 1)
		}
		p.Priorities = append(p.Priorities, ps)
	}
	s.RateLimited, s.ConcurrencyLimited = d.Limited, d.OutOfSlots
	slices.SortFunc(d.Pollers, func(a, b partition.PollerInfo) int { return strings.Compare(a.Identity, b.Identity) })
	pollers := make([]*v1.Poller, len(d.Pollers))
	for i, p := range d.Pollers {
		pollers[i] = &v1.Poller{Identity: p.Identity, LastPollAt: queues.Timestamp(p.Last), Waiting: int32(p.Waiting), Kinds: p.Kinds}
		if l := p.Load; l != nil {
			load := &v1.WorkerLoad{Held: int32(l.Held), Free: int32(l.Free), FinishRate: l.FinishRate, FailRate: l.FailRate, LostLeases: int32(l.Lost), PollsEnded: l.Ended, Silent: int32(l.Silent), HeldMillis: make([]int64, len(l.HeldFor))}
			for j, age := range l.HeldFor {
				load.HeldMillis[j] = age.Milliseconds()
			}
			pollers[i].Load = load
		}
	}
	p.Stats, p.Pollers, p.Loaded = s, pollers, true
	return p, s, pollers
}

func stateCountsProto(c partition.StateCounts) *v1.QueueCounts {
	return &v1.QueueCounts{Ready: c.Ready, Delayed: c.Delayed, Retrying: c.Retrying, Leased: c.Leased, Dead: c.Dead, Held: c.Held}
}
