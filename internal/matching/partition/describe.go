package partition

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Describe returns the condition of the partition as its owner sees it. All fields but MaxPollers, Loads and ListSilent are results.
type Describe struct {
	Request
	// MaxPollers limits Pollers, unless it is 0.
	MaxPollers int
	// Loads asks for the load of each poller, and adds those that hold a task or have polled within the last hour.
	Loads bool
	// Workers is filled in unless it is nil.
	Workers *Workers
	// ListSilent asks for SilentLeases, the sequence numbers of the tasks of silent workers in ascending order.
	ListSilent   bool
	SilentLeases []uint64

	Counts  StateCounts
	Kept    rows.KeptCounts
	Trimmed *rows.Trimmed
	Use     rows.Use
	RangeID uint64
	Loaded  int // ready tasks in memory
	Waiting int // polls that wait here
	// Oldest is when the task that has been ready for longest became ready, or 0 if there is none in memory. Now is the
	// present on the same clock. Both are in unix nanoseconds.
	Oldest   int64
	Now      int64
	Rates    [NumStats]float64 // events per second, by stat
	SyncRate float64           // the share of sync matches among the tasks that were handed out, 0 to 1
	Expired  int64             // tasks whose time to live has ended within about 5 minutes
	Limited  bool              // ready tasks wait for a rate limit
	// OutOfSlots says that ready tasks wait for the concurrency limit of the queue.
	OutOfSlots bool
	// SteadyAdds are those of the last 30 s without bursts.
	SteadyAdds int64
	// Sending says that the outbox may have tasks for other queues.
	Sending bool
	// Priorities is indexed by priority; element 0 is unused.
	Priorities [rows.MaxPriority + 1]PriorityInfo
	Pollers    []PollerInfo // in no order

	asked timers.Times // when it arrived; see timerTimes
}

func (d *Describe) step(c *Partition) {
	d.asked = c.timerTimes()
	c.describe(d)
}

// PollerInfo describes a worker that has polled within the last minutes.
type PollerInfo struct {
	Identity  string
	Last      int64       // when a poll of it last began or ended, in unix nanoseconds; 0 if that is not known
	Waiting   int         // its polls that wait, here or at other partitions
	Kinds     []string    // that its polls have named; must not be changed
	Load      *WorkerLoad // nil unless Describe.Loads is set
	Version   string      // as in its last poll
	OnlyKinds bool        // likewise
}

// PriorityInfo describes one priority.
type PriorityInfo struct {
	Ready  int64                     // of the tasks that came due, only those in memory: the others' rows do not have the priority
	Oldest int64                     // like Describe.Oldest
	Rates  [numPriorityStats]float64 // like Describe.Rates, for the first stats
}

// StateCounts are numbers of tasks by what they wait for. They differ from rows.Counts: a scheduled task is ready if its
// time has come, and otherwise retrying if it has had an attempt, or else delayed.
type StateCounts struct{ Ready, Delayed, Retrying, Leased, Dead, Held, Dependents int64 }

// stateCounts returns the counts, given how many scheduled tasks are ready and how many retrying.
func (c *Partition) stateCounts(due, retrying int64) StateCounts {
	n := &c.m.Counts
	return StateCounts{Ready: n.Fresh + due, Delayed: n.Scheduled - due - retrying, Retrying: retrying, Leased: n.Leased, Dead: n.Dead, Held: n.Held,
		Dependents: c.m.Dependents()}
}

// describeWaiting answers those that have waited for a read, or lets them wait for another one.
func (c *Partition) describeWaiting() {
	waiting := c.describes
	c.describes = nil
	for _, d := range waiting {
		c.describe(d)
	}
}

func (c *Partition) describe(d *Describe) {
	// Right after loading, or when many tasks have come due, it is not known how many are ready.
	due, known := c.timers.Due(c.timerTimes(), d.asked, c.ready.EachDue)
	if !known || c.timers.Unread() {
		c.describes = append(c.describes, d)
		return
	}
	d.Counts = c.stateCounts(due.Tasks, c.m.Timers.Retries-due.Retries)
	d.RangeID, d.Use, d.Kept = c.m.RangeID, c.m.Use(c.wall), c.m.Kept
	d.Trimmed = c.m.Trimmed.At(c.wall)
	d.Loaded = c.ready.Len()
	d.Waiting = c.pollers.n
	d.Now = c.wall
	for i := range d.Priorities {
		l := &d.Priorities[i]
		l.Ready = c.m.Priorities[i].Fresh + int64(c.ready.DueCountOf(uint8(i)))
		l.Oldest = c.ready.WaitingSince(uint8(i))
		l.Rates = c.stats.priorityRates(c.now, uint8(i))
		if l.Oldest != 0 && (d.Oldest == 0 || l.Oldest < d.Oldest) {
			d.Oldest = l.Oldest
		}
	}
	_, d.Limited = c.ready.LimitedUntil()
	d.OutOfSlots = c.outOfSlots() && c.ready.Len() > 0
	for i := range d.Rates {
		d.Rates[i] = c.stats.rate(c.now, stat(i))
	}
	d.SyncRate = c.stats.share(c.now, StatSyncMatched, StatDispatched)
	d.Expired = c.stats.recentlyExpired(c.now)
	d.SteadyAdds = c.stats.steady(c.now, StatAdded) + c.stats.steady(c.now, StatResumed)
	d.Sending = c.sendingTasks()
	if d.Workers != nil {
		*d.Workers = c.Workers()
	}
	if d.ListSilent {
		d.SilentLeases = c.silentLeases()
	}
	if d.Loads {
		d.Pollers = c.describeLoads()
	} else {
		c.describePollers(d)
	}
	d.trimPollers()
	// The counts include changes that are not durable. If their write fails, they have never happened.
	c.answerOnceDurable(d)
}

func (c *Partition) describePollers(d *Describe) {
	for identity, r := range c.history.All {
		if r.Waiting > 0 || c.now-r.Last <= pollers.TTL {
			d.Pollers = append(d.Pollers, c.pollerInfo(identity, r, nil))
			if len(d.Pollers) == 2*d.MaxPollers {
				d.trimPollers()
			}
		}
	}
}

func (c *Partition) pollerInfo(identity string, r pollers.Worker, load *WorkerLoad) PollerInfo {
	// The history is on the monotonic clock, but users compare with their own.
	return PollerInfo{identity, c.wall - (c.now - r.Last), r.Waiting, r.Kinds(), load, r.Version, r.OnlyKinds}
}

// trimPollers keeps the pollers with the most tasks, then those with the most waiting polls, and then the most recent ones.
func (d *Describe) trimPollers() {
	if d.MaxPollers == 0 || len(d.Pollers) <= d.MaxPollers {
		return
	}
	slices.SortFunc(d.Pollers, func(a, b PollerInfo) int {
		if order := cmp.Or(cmp.Compare(b.Load.held(), a.Load.held()), cmp.Compare(b.Waiting, a.Waiting), cmp.Compare(b.Last, a.Last)); order != 0 {
			return order
		}
		return cmp.Compare(a.Identity, b.Identity)
	})
	d.Pollers = d.Pollers[:d.MaxPollers]
}

// Observation is what the runner and its metrics want to know after each turn.
type Observation struct {
	// Counts has as ready what is known to be due without looking. All other scheduled tasks are in Delayed, retrying
	// ones too.
	Counts StateCounts
	Polls  int // polls that wait here
	Away   int // polls that are at other partitions
	// Working says that there are tasks that are not dead.
	Working bool
	// Events are the events since the partition was loaded, by stat. The array belongs to the partition: it must only
	// be read, and only until the next turn.
	Events *[NumStats]int64
	// Measures are the partition's too, but the runner empties them when it has used them.
	Measures *Measures
	// RateLimited says that a rate limit keeps ready tasks from workers.
	RateLimited bool
	// Bytes is an estimate of the partition's memory.
	Bytes int64
}

// Observe returns the present condition. It is cheap, and unlike a Describe it does not wait until the counts are
// durable.
func (c *Partition) Observe() Observation {
	return Observation{
		Counts: c.stateCounts(c.knownDue(), 0), Polls: c.pollers.n, Away: c.fwd.away.n,
		Working: c.m.Counts.Tasks() > c.m.Counts.Dead,
		Events:  &c.stats.total, Measures: &c.measures, RateLimited: c.rateLimited(), Bytes: c.bytes(),
	}
}

// Oldest is since when the task has waited that goes next; 0 if there is none in memory that may go.
func (c *Partition) Oldest() int64 { return c.ready.Oldest() }

// TrimKinds leaves out the kinds of pollers, so that the rest take at most so many bytes of memory.
func (d *Describe) TrimKinds(bytes int) {
	const stringHeader = 16
	for i := range d.Pollers {
		size := 0
		for _, kind := range d.Pollers[i].Kinds {
			size += stringHeader + len(kind)
		}
		if size > bytes {
			d.Pollers[i].Kinds = nil
			continue
		}
		bytes -= size
	}
}
