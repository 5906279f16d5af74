package trend

import (
	"cmp"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// WorkerID returns the hash that represents a worker's identity in a report.
func WorkerID(identity string) uint32 { return uint32(xxhash.Sum64String(identity)) }

// Merge adds the activity of some partitions to that of others of the same queue.
func Merge(sum, a *v1.QueueActivity) {
	sum.Added += a.GetAdded()
	sum.Completed += a.GetCompleted()
	sum.Failed += a.GetFailed()
	sum.Released += a.GetReleased()
	sum.LeaseSeconds += a.GetLeaseSeconds()
	sum.Leased += a.GetLeased()
	sum.Free += a.GetFree()
	sum.LongestRunSeconds = max(sum.LongestRunSeconds, a.GetLongestRunSeconds())
	sum.LongestWaitSeconds = max(sum.LongestWaitSeconds, a.GetLongestWaitSeconds())
	if a != nil && a.QuietSeconds != nil && (sum.QuietSeconds == nil || a.GetQuietSeconds() < sum.GetQuietSeconds()) {
		sum.QuietSeconds = new(a.GetQuietSeconds())
	}
	sum.RateLimited = sum.RateLimited || a.GetRateLimited()
	sum.ConcurrencyLimited = sum.ConcurrencyLimited || a.GetConcurrencyLimited()
	sum.Throttled += a.GetThrottled()
	sum.Unthrottled += a.GetUnthrottled()
	sum.ThrottledRate += a.GetThrottledRate()
	sum.ThrottledForGood = sum.ThrottledForGood || a.GetThrottledForGood()
	sum.HeldUntil = max(sum.HeldUntil, a.GetHeldUntil())
	sum.HeldKeys = max(sum.HeldKeys, a.GetHeldKeys()) // Every partition has all holds.
	sum.KeysHeldUntil = max(sum.KeysHeldUntil, a.GetKeysHeldUntil())
	sum.Kinds = mergeKinds(sum, a) // This needs the workers of both as they were.
	if len(a.GetWorkers()) > 0 {
		// Most workers are known to several partitions.
		sum.Workers = union(sum.Workers, a.GetWorkers())
	}
	if s := a.GetSilent(); s != nil {
		if sum.Silent == nil {
			sum.Silent = &v1.SilentActivity{SilentSeconds: s.GetSilentSeconds()}
		}
		all := sum.Silent
		all.Tasks += s.GetTasks()
		all.SilentSeconds, all.LeftSeconds = min(all.SilentSeconds, s.GetSilentSeconds()), max(all.LeftSeconds, s.GetLeftSeconds())
		all.Workers, all.Names = union(all.Workers, s.GetWorkers()), union(all.Names, s.GetNames())
		all.Names = all.Names[:min(len(all.Names), SilentNames)]
	}
}

// SilentNames is how many silent workers are named.
const SilentNames = 5

// union returns the elements of both lists in order, each once. It may reuse the first.
func union[T cmp.Ordered](a, b []T) []T {
	a = append(a, b...)
	slices.Sort(a)
	return slices.Compact(a)
}

// SetWorkers copies into a state what the merged activity of a queue says about its workers and limits.
func SetWorkers(s *lag.State, a *v1.QueueActivity) {
	s.Workers, s.Free = len(a.GetWorkers()), a.GetFree()
	s.LongestRun = time.Duration(a.GetLongestRunSeconds() * float64(time.Second))
	s.Quiet = time.Duration(a.GetQuietSeconds() * float64(time.Second))
	s.RateLimited, s.OutOfSlots = a.GetRateLimited(), a.GetConcurrencyLimited()
	s.Throttle = lag.Throttle{Tasks: a.GetThrottled(), Others: a.GetUnthrottled(), Rate: a.GetThrottledRate(), ForGood: a.GetThrottledForGood()}
	silent := a.GetSilent()
	s.Silent = lag.Silence{
		Tasks: silent.GetTasks(), Workers: len(silent.GetWorkers()), Names: silent.GetNames(),
		For: time.Duration(silent.GetSilentSeconds() * float64(time.Second)), Left: time.Duration(silent.GetLeftSeconds() * float64(time.Second)),
	}
}

// holdOf returns the holds in a report. They count even if they have ended since, because the other numbers are from their time.
func holdOf(a *v1.QueueActivity) (h lag.Hold) {
	if until := a.GetHeldUntil(); until != 0 {
		h.Until = time.Unix(0, until)
	}
	if h.Keys = int64(a.GetHeldKeys()); h.Keys > 0 {
		h.KeysUntil = time.Unix(0, a.GetKeysHeldUntil())
	}
	return h
}

// busyIn returns the lag.Work.Busy of a tick.
func busyIn(a *v1.QueueActivity, s *lag.State) float64 {
	// A worker that neither holds nor asks for a task is between two of them only if tasks have been waiting for it.
	// Otherwise it has just left, and taking it for fully occupied would make the queue's throughput its pace.
	free := a.GetFree()
	if a.GetLongestWaitSeconds() < 1 || s.RateLimit != lag.NoLimit || s.Throttle.Tasks > 0 || s.RateLimited {
		free = max(free, int64(s.Workers)-a.GetLeased())
	}
	return lag.Busy(tick.Seconds(), a.GetLeaseSeconds(), s.Workers, a.GetLeased(), free)
}

// activities has the merged activity of each queue.
type activities map[Name]*v1.QueueActivity

// maxActivities bounds the queues of one tick, however quickly partitions come and go.
const maxActivities = 200_000

func (all activities) add(a *v1.QueueActivity) {
	name := Name{a.GetNamespace(), a.GetQueue()}
	sum := all[name]
	if sum == nil {
		if len(all) >= maxActivities {
			return
		}
		sum = &v1.QueueActivity{Namespace: name.Namespace, Queue: name.Queue}
		all[name] = sum
	}
	Merge(sum, a)
}

// valuesPerMinute is the number of values that a slot has in a v1.QueueTrend.
const valuesPerMinute = 7

// header returns a response without queues, for the last minutes up to now.
func (b *book) header(now minute, minutes int) *v1.ReadTrendsResponse {
	resp := &v1.ReadTrendsResponse{FirstMinute: int32(now) - int32(minutes) + 1, Refused: int32(b.refused)}
	for m := minute(resp.FirstMinute); m <= now; m++ {
		resp.Ticks = append(resp.Ticks, int32(b.ticks(m)))
	}
	return resp
}

// encode appends a queue to a response that header has made. r may be nil.
func (b *book) encode(resp *v1.ReadTrendsResponse, name Name, r *ring) {
	t := &v1.QueueTrend{Namespace: name.Namespace, Queue: name.Queue}
	resp.Queues = append(resp.Queues, t)
	first, n := minute(resp.GetFirstMinute()), len(resp.GetTicks())
	if r == nil {
		if end := first + minute(n); b.incomplete(end - 1) {
			t.First = int32(end)
		}
		return
	}
	t.First, t.Active, t.Values = int32(r.first), int32(r.active), make([]int64, 0, n*valuesPerMinute)
	for i := range minute(n) {
		s := r.get(first + i)
		t.Values = append(t.Values, s.age.value(), s.ready.value(), s.added.value(), s.completed.value(), s.failed.value(), s.busy.value(), int64(s.workers))
	}
}

// take enters the values that a queue has for minute i of a response. Counts only grow within a minute, so the larger
// one is the newer, and taking the same values twice changes nothing.
func (s *slot) take(t *v1.QueueTrend, i int) {
	if len(t.GetValues()) < (i+1)*valuesPerMinute {
		return
	}
	v := t.GetValues()[i*valuesPerMinute:]
	s.age.raise(v[0])
	s.ready = pack(v[1])
	s.added.raise(v[2])
	s.completed.raise(v[3])
	s.failed.raise(v[4])
	s.busy.raise(v[5])
	s.raiseWorkers(v[6])
}

// merge enters what another node knows of the hour up to now.
func (b *book) merge(resp *v1.ReadTrendsResponse, now minute) {
	clear(b.orders)
	b.refused = max(b.refused, minute(resp.GetRefused()))
	first := minute(resp.GetFirstMinute())
	var known []int
	for i, ticks := range resp.GetTicks() {
		if m := first + minute(i); ticks > 0 && m > now-Minutes && m <= now {
			b.setTicks(m, max(b.ticks(m), int(ticks)))
			known = append(known, i)
		}
	}
	for _, t := range resp.GetQueues() {
		name := Name{t.GetNamespace(), t.GetQueue()}
		r := b.rings[name]
		if r == nil {
			if len(b.rings) >= b.limit && !b.makeRoom(now) {
				continue
			}
			r = &ring{newest: now, first: minute(t.GetFirst()), count: uncounted}
			b.rings[name] = r
		}
		r.active = max(r.active, minute(t.GetActive()))
		for _, i := range known {
			if s := r.at(first + minute(i)); s != nil {
				s.take(t, i)
			}
		}
	}
}

// Decode returns the known minutes of queue i of a response, oldest first.
func Decode(resp *v1.ReadTrendsResponse, i int) []lag.Minute {
	if i >= len(resp.GetQueues()) {
		return nil
	}
	t := resp.GetQueues()[i]
	var out []lag.Minute
	for n, ticks := range resp.GetTicks() {
		if m := minute(resp.GetFirstMinute()) + minute(n); ticks > 0 && m >= minute(t.GetFirst()) {
			var s slot
			s.take(t, n)
			out = append(out, s.unpack(m, int(ticks)))
		}
	}
	return out
}
