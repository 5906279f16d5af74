package trend

import (
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

const (
	// Minutes is the length of a history.
	Minutes = 60
	// tick is the time between two reports.
	tick = 15 * time.Second
	// busyUnits is the number of units of slot.busy in a second.
	busyUnits = 100
)

// Name identifies a queue.
type Name struct{ Namespace, Queue string }

// minute counts the minutes since 1970.
type minute int32

func minuteOf(t time.Time) minute { return minute(t.Unix() / 60) }
func (m minute) start() time.Time { return time.Unix(int64(m)*60, 0) }
func (m minute) index() int       { return int(uint32(m) % Minutes) }

// number is a count in three bytes. It is exact below exactBelow. From there on it keeps every 4096th value, up to 34
// billion.
type number [3]byte

const (
	exactBelow = 1 << 23
	coarseBits = 12
)

func pack(n int64) number {
	if n = max(n, 0); n >= exactBelow {
		n = exactBelow | min(n>>coarseBits, exactBelow-1)
	}
	return number{byte(n), byte(n >> 8), byte(n >> 16)}
}

func (p number) value() int64 {
	n := int64(p[0]) | int64(p[1])<<8 | int64(p[2])<<16
	if n >= exactBelow {
		return (n - exactBelow) << coarseBits
	}
	return n
}

func (p *number) add(n int64)   { *p = pack(p.value() + n) }
func (p *number) raise(n int64) { *p = pack(max(p.value(), n)) }

// slot is one minute of one queue, in 20 bytes. See lag.Minute.
type slot struct {
	age, ready, added, completed, failed, busy number // age is in seconds
	workers                                    uint16
}

func (s *slot) count(c *Count) {
	s.ready = pack(c.Ready)
	s.age.raise(int64(c.Age / time.Second))
}

func (s *slot) raiseWorkers(n int64) {
	s.workers = uint16(min(max(int64(s.workers), n), math.MaxUint16))
}

// ring is the history of a queue. It must stay within 1280 bytes, or the allocator rounds it up by a tenth.
type ring struct {
	slots [Minutes]slot
	// newest is the last minute that has a slot, and active the last in which the queue had something to record. The
	// minutes before first are not known, because there was no room for the queue then.
	newest, active, first minute

	// The rest is only kept up to date on the history owner: the last count, the last verdict, and the last tick.
	inUse                              bool // it has tasks or workers
	harm                               number
	count                              Count
	cause                              lag.Cause
	quiet                              uint8 // counts ticks without news; see rests
	wanted                             number
	rate                               float32
	added, completed, failed, released number
}

// at returns the slot of a minute, or nil if that is too old.
func (r *ring) at(m minute) *slot {
	for r.newest = max(r.newest, m-Minutes); r.newest < m; {
		r.newest++
		r.slots[r.newest.index()] = slot{}
	}
	if m <= r.newest-Minutes {
		return nil
	}
	return &r.slots[m.index()]
}

// get returns the values of a minute. A queue without a ring has had nothing to record.
func (r *ring) get(m minute) slot {
	if r == nil || m > r.newest || m <= r.newest-Minutes {
		return slot{}
	}
	return r.slots[m.index()]
}

// Among manyRings or more, a queue that has had no news for quietTicks is judged only once in as many. Nothing but its age
// can change the verdict, and judging is most of the work of a tick.
const (
	manyRings  = 1000
	quietTicks = 8
)

// rests counts a tick without news, and reports whether the last verdict stands. nth spreads the queues over the ticks.
func (r *ring) rests(nth uint8) bool {
	switch r.quiet++; r.quiet {
	case quietTicks:
		r.quiet += nth % quietTicks
	case 2 * quietTicks:
		r.quiet = quietTicks
	default:
		return r.quiet > quietTicks
	}
	return false
}

// Count is what the store says about a queue.
type Count struct {
	Ready int64
	// Age is how long the oldest ready task has waited.
	Age time.Duration
	// RateLimit and Concurrency are as in lag.State.
	RateLimit   float64
	Concurrency int32
	Leased      int32
	Paused      bool
	// These are true if there are such tasks. A ring has no room for their counts.
	Held, Delayed, Dead bool
	// DeadLetters is as in lag.State.
	DeadLetters bool
	// Retrying is the number of tasks that wait for a retry, as far as it fits.
	Retrying uint16
}

// uncounted stands in for the count of a queue that is newer than the last one.
var uncounted = Count{RateLimit: lag.NoLimit, Concurrency: lag.NoLimit}

func (c *Count) hasWork() bool { return c.Ready > 0 || c.Leased > 0 || c.Held }

func one(some bool) int64 {
	if some {
		return 1
	}
	return 0
}

// book has the histories of all queues that have had tasks or workers in the last hour. It reads no clock and is not
// safe for concurrent use.
type book struct {
	limit int // of the rings
	rings map[Name]*ring
	// recorded says how many ticks of each minute were entered. Without any, the minute is not known.
	recorded [Minutes]struct {
		minute minute
		ticks  int
	}
	// refused is the last minute in which a queue found no room, or lost its ring to another one.
	refused minute
	// entered is the end of the last tick that was entered on this node.
	entered time.Time
	// swept is the last minute in which quiet queues had to make room.
	swept minute
	// orders has the latest ranking of each namespace. Ranks change only a few times a minute, and whatever changes
	// them or the set of rings must clear it.
	orders map[string]order
	// silent has the tasks of silent workers at the last tick. Few queues have any, so it is not part of each ring.
	silent map[Name]int32
	// unhandled likewise has the ready tasks of kinds that no worker takes.
	unhandled map[Name]int32
	// symptoms has those of the last verdict on each queue that has any.
	symptoms map[Name][]lag.Symptom
}

// ticks returns how many ticks of a minute were entered.
func (b *book) ticks(m minute) int {
	if r := b.recorded[m.index()]; r.minute == m {
		return r.ticks
	}
	return 0
}

func (b *book) setTicks(m minute, n int) {
	r := &b.recorded[m.index()]
	r.minute, r.ticks = m, min(n, int(time.Minute/tick))
}

// open returns the ring of a queue that has something to record in minute now, or nil if there is no room for it.
func (b *book) open(name Name, now minute) *ring {
	r := b.rings[name]
	if r == nil {
		if len(b.rings) >= b.limit && !b.makeRoom(now) {
			return nil
		}
		r = &ring{newest: now, count: uncounted}
		if b.incomplete(now) {
			r.first = now
		}
		b.rings[name] = r
	}
	r.active = max(r.active, now)
	return r
}

// makeRoom drops the queues that are idle, and reports whether there is room now.
func (b *book) makeRoom(now minute) bool {
	b.refused = now
	// A search for each of many queues that do not fit would take quadratic time.
	if b.swept != now {
		b.swept = now
		b.forget(now - 1)
	}
	return len(b.rings) < b.limit
}

// forget drops the queues that have had nothing to record since before a minute.
func (b *book) forget(before minute) {
	clear(b.orders)
	for name, r := range b.rings {
		if r.active < before {
			delete(b.rings, name)
		}
	}
}

// incomplete reports whether a queue without a ring may have had something to record.
func (b *book) incomplete(now minute) bool { return b.refused > now-Minutes }

// setCounts takes over a count of all queues that began at some time.
func (b *book) setCounts(began time.Time, all func(yield func(Name, Count) bool)) {
	clear(b.orders)
	now := minuteOf(began)
	// With many queues, a count that begins as a tick ends arrives after that has been entered, and is added to it. Any
	// other waits for its tick: package lag can tell a growing backlog only by a count that is some seconds old.
	before := began.Add(-time.Second)
	late := b.entered.After(before)
	found := make(map[*ring]bool, len(b.rings))
	for name, c := range all {
		r := b.rings[name]
		if c.hasWork() {
			r = b.open(name, now)
		}
		if r == nil {
			continue
		}
		if r.count.Age = c.Age; r.count != c {
			r.quiet = 0
		}
		r.count, found[r] = c, true
		if !late {
			continue
		}
		if s := r.at(minuteOf(before)); s != nil {
			s.count(&c)
		}
	}
	for name, r := range b.rings {
		// The queue has been deleted, or else it was created while the count was under way.
		if !found[r] {
			if r.count, r.quiet = uncounted, 0; r.active < now {
				delete(b.rings, name)
			}
		}
	}
}

// enter writes the tick that ended at a time, and judges each queue.
func (b *book) enter(end time.Time, reports activities) {
	clear(b.orders)
	now := minuteOf(end.Add(-tick))
	b.entered = end
	b.setTicks(now, b.ticks(now)+1)
	for name := range reports {
		b.open(name, now)
	}
	var minutes []lag.Minute
	var nth uint8
	before := b.symptoms
	b.symptoms = map[Name][]lag.Symptom{}
	b.silent, b.unhandled = map[Name]int32{}, map[Name]int32{}
	for name, r := range b.rings {
		s := r.at(now)
		if s == nil { // The clock was set back by an hour.
			delete(b.rings, name)
			continue
		}
		c := &r.count
		if c.hasWork() {
			r.active = max(r.active, now)
		}
		s.count(c)
		if nth++; reports[name] != nil || len(b.rings) < manyRings {
			r.quiet = 0
		} else if r.rests(nth) {
			b.noteSymptoms(name, before[name])
			continue
		}
		state := lag.State{Now: end, Paused: c.Paused, RateLimit: c.RateLimit, Concurrency: int64(c.Concurrency), Ready: c.Ready, Leased: int64(c.Leased), Age: c.Age}
		state.Held, state.Delayed, state.Dead = one(c.Held), one(c.Delayed), one(c.Dead)
		state.Retrying = max(state.Delayed, int64(c.Retrying))
		state.Delayed = state.Retrying
		state.DeadLetters = c.DeadLetters
		// Two ticks are the 30 s over which partitions measure the rates for a call.
		a := reports[name]
		state.Recent = lag.Work{
			Seconds: 2 * tick.Seconds(), Added: float64(r.added.value() + a.GetAdded()),
			Completed: float64(r.completed.value() + a.GetCompleted()), Failed: float64(r.failed.value() + a.GetFailed()),
		}
		state.Released = float64(r.released.value() + a.GetReleased())
		state.Burst = math.Abs(float64(r.added.value() - a.GetAdded()))
		r.added, r.completed, r.failed, r.released = pack(a.GetAdded()), pack(a.GetCompleted()), pack(a.GetFailed()), pack(a.GetReleased())
		if a != nil {
			SetWorkers(&state, a)
			state.Hold = holdOf(a)
			// A report is newer than the count, but lacks the partitions that have no owner at the moment.
			state.Leased = max(a.GetLeased(), int64(min(c.Leased, 1))-state.Silent.Tasks)
			// A backlog is oldest just before workers get to it, which is rarely the moment of a count.
			s.age.raise(int64(a.GetLongestWaitSeconds()))
			s.added.add(a.GetAdded())
			s.completed.add(a.GetCompleted())
			s.failed.add(a.GetFailed())
			s.busy.add(int64(math.Ceil(busyUnits * busyIn(a, &state))))
			s.raiseWorkers(int64(state.Workers))
		}
		minutes = b.appendMinutes(minutes[:0], r, now)
		// The number of dead tasks is unknown. An upper bound gets the queue onto a list, which is then sorted by exact counts.
		state.Dead *= max(lag.NotableFailures(minutes), 1)
		e := lag.Explain(state, minutes, lag.Options{})
		r.cause, r.wanted, r.rate = e.Cause, pack(int64(e.Wanted)), float32(e.AddRate+e.CompleteRate)
		r.harm = pack(lag.Harm(&state, &e))
		state.Unhandled = Unhandled(a) // Only now, because the verdict would need counts that a report lacks.
		b.noteSymptoms(name, lag.Symptoms(&state, &e))
		if n := state.Silent.Tasks; n > 0 {
			b.silent[name] = int32(min(n, math.MaxInt32))
		}
		for _, k := range state.Unhandled {
			b.unhandled[name] = int32(min(int64(b.unhandled[name])+k.Tasks, math.MaxInt32))
		}
		r.inUse = e.Wanted > 0 || state.Workers > 0 || c.hasWork() || c.Delayed || c.Dead
	}
	b.forget(now - Minutes + 1)
}

// appendMinutes appends the known minutes of a ring, up to now.
func (b *book) appendMinutes(out []lag.Minute, r *ring, now minute) []lag.Minute {
	for m := max(now-Minutes+1, r.first); m <= now; m++ {
		if ticks := b.ticks(m); ticks > 0 {
			s := r.get(m)
			out = append(out, s.unpack(m, ticks))
		}
	}
	return out
}

func (s *slot) unpack(m minute, ticks int) lag.Minute {
	return lag.Minute{
		Start: m.start(), Ready: s.ready.value(), Age: time.Duration(min(s.age.value(), math.MaxInt32)) * time.Second, Workers: int(s.workers),
		Work: lag.Work{
			Seconds: float64(ticks) * tick.Seconds(), Added: float64(s.added.value()), Completed: float64(s.completed.value()),
			Failed: float64(s.failed.value()), Busy: float64(s.busy.value()) / busyUnits,
		},
	}
}

// order has all queues of a namespace, those that need attention first.
type order struct {
	lateAfter time.Duration
	queues    []string
}

// ranking returns the queues of a namespace, those that need attention first. The caller must not change the slice.
func (b *book) ranking(namespace string, lateAfter time.Duration) []string {
	if o, ok := b.orders[namespace]; ok && o.lateAfter == lateAfter {
		return o.queues
	}
	var all []lag.Rank
	for name, r := range b.rings {
		if name.Namespace == namespace {
			c := &r.count
			all = append(all, lag.Rank{Name: name.Queue, Behind: c.Age > lateAfter && !c.Paused && r.cause != lag.DeadLetters, Cause: r.cause,
				Harm: r.harm.value(), Dead: one(c.Dead), Age: c.Age, Rate: float64(r.rate)})
		}
	}
	// Callers can name any namespace, so only those with queues may take room.
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, lag.Compare)
	queues := make([]string, len(all))
	for i, q := range all {
		queues[i] = q.Name
	}
	if b.orders == nil {
		b.orders = map[string]order{}
	}
	b.orders[namespace] = order{lateAfter, queues}
	return queues
}
