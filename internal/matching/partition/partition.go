package partition

import (
	"math/rand/v2"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history/kindstats"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/permits"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/slots"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/meter"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/lookups"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/pollers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Partition is the state machine of one partition. It belongs to one goroutine. The package comment has its events, and
// says how its answers relate to what is durable.
//
// Invariants, besides those that the fields state:
//   - A task is in exactly one of ready, leases and timers, or it is only in the store.
//   - The meta row of a closed batch describes exactly the changes up to that batch. So a change opens its batch first
//     and alters memory afterwards; see open.
type Partition struct {
	id     routing.Partition
	key    string // of its meta row
	hash   uint32
	limits Limits
	rng    *rand.Rand
	queue  Settings
	m      rows.Meta // as of the last change, so ahead of the store

	ready    ready.Queue
	pollers  pollList
	noWaits  []*Poll // polls that do not wait, until it is certain that there is nothing for them
	leases   leaseTable
	version  versionTag
	stopping stopping
	// expiredAt is when a lease of each worker last expired, on the monotonic clock; see stale_polls.go.
	expiredAt      map[string]int64
	abandonedPolls abandonedPolls
	// notesFirstStarts says that the level has feature.FullSearch.
	notesFirstStarts bool
	// limit is nil until the queue has a limit for the first time. limitStored is what the store had then.
	limit       *queueLimit
	limitStored rows.Allowances
	rateLimit   *queueLimit   // limit while the queue has one, and otherwise nil
	slots       *slots.Holder // nil unless the queue has a concurrency limit

	// gate is nil unless the queue has a named limit or a breaker. permitsUsedIn is the last batch with a lease that it has granted.
	gate          *permits.Gate
	permitsUsedIn uint64

	keys  keygate.Table
	lines lineReads

	schedules scheduleTable
	// lowAfter is how many more fresh tasks may leave the backlog before the low marks are computed anew.
	lowAfter int
	durable  uint64 // the highest number of a batch that is known to be durable, and with it all earlier ones
	// removedFresh has, by sequence number, the tasks that a read of the backlog may return although a batch under way deletes them.
	removedFresh map[uint64]removal
	replaced     replacedBodies

	timers timers.Table

	grantedBytes int // of the bodies whose leases are not durable yet; see leaseWeight

	ids        recentIDs
	knowsTasks bool // see begun
	expiry     expiry
	bounds     bounds
	unique     uniques
	watches    watches
	awaits     map[routing.TaskID][]*Await
	// checkpoints has the size of each checkpoint, by the sequence number of its task.
	checkpoints map[uint64]int32
	suspects    suspects
	withdrawals withdrawals
	holds       holds
	disk        *diskState // nil unless the disks are full, or were lately
	// namedSince has the rows of names that were written during the current round of ForgetKept. It is nil between rounds.
	namedSince map[rows.NameKey]bool
	// keptSince has the earliest time that each index of the kept tasks has got since the last ReviewKept, or 0.
	keptSince [rows.KeptIndexes]int64
	// evicting is how many extra bytes of kept tasks are still to go, and evicted how many have gone; see EvictHistory.
	evicting, evicted int64
	// keepsHistory says that the rows of feature.History may be written.
	keepsHistory bool
	// separatesBodies is the same for feature.SeparateBodies.
	separatesBodies bool
	// notesTrimming is the same for feature.HistoryReach.
	notesTrimming bool
	// journalTimersSince is the earliest time of a journal timer that was added since the last ReviewJournalTimers, or 0.
	journalTimersSince int64
	operation          uint64 // the number of the one whose page is being applied
	returning          []returned
	idSweep            idSweep
	nextSweep          int64 // monotonic clock

	lookups lookups.Table

	// The clocks, all in unix nanoseconds. now is monotonic; wall may jump. The partition's own time is now + ahead,
	// and drift is how far the wall clock is ahead of that. See time.go.
	now, wall, ahead int64
	drift            int64
	noted            rows.TimeNote // the last one that was written
	noteFrom         uint64        // the first batch that may contain a new one

	pending      []*Batch // the last one is open; the others are closed and wait to be taken
	pendingBytes int      // of the closed ones
	batches      uint64   // number of the newest batch
	inFlight     int      // batches that are being written
	free         []*Batch // for reuse
	reads        []Read   // requests for the runner
	underWay     int      // reads and calls to other partitions that the runner has begun and that have not ended
	closing      bool     // no task is handed out any more
	dropped      bool     // no task is accepted either, because the rows are about to be deleted
	placement    int64    // adds under an older placement are refused; see Barrier
	failure      error    // why the partition has ended early; see failure.go
	abandoned    bool     // it has panicked, so a change may have been made halfway

	jobs  jobs
	alarm alarm

	stats     stats
	measures  Measures
	kindStats kindstats.Counter
	history   pollers.History
	meter     meter.Meter
	describes []*Describe // wait until the timer index has been read, and the due tasks counted
	answers   []*Request  // of this turn

	fwd forwarding
}

// New returns a partition that continues from what the store has. now is the monotonic clock and wall the wall clock,
// both in unix nanoseconds. f applies if the partition has a parent. rng decides the jitter of retries and the
// nonces of leases, so in a server it must be unpredictable.
func New(now, wall int64, id routing.Partition, q Settings, limits Limits, f Forwarding, rng *rand.Rand, from rows.Loaded) *Partition {
	c := &Partition{
		id: id, key: id.Key(), hash: id.Hash(), limits: limits.WithDefaults(), rng: rng, queue: q, m: from.Meta,
		now: now, wall: wall, nextSweep: now + sweepEvery,
		ahead: from.Time.At(wall, now) - now, noted: from.Time,
	}
	c.drift = Drift(c.wall, c.time())
	if c.m.RangeID%sweepLoads == sweepLoads-1 {
		c.nextSweep = now
	}
	c.limitStored = from.Limit
	c.checkpoints = from.Checkpoints
	c.suspects.bySeq = from.Suspects
	c.loadPendingWork(from.PendingWork)
	c.loadDependencies(from.Dependencies)
	bounds := ready.Limits{WindowTasks: c.limits.WindowTasks, WindowBytes: c.limits.WindowBytes, FairnessKeys: c.limits.FairnessKeys, Keys: c.limits.Keys}
	c.ready.Load(&c.m, bounds, now, c.ahead, &from)
	c.loadKeys(&from)
	// The partition's clock includes all of the time without an owner. Leases must lose no more than ownerless of it,
	// so their deadlines are moved by the rest.
	postponed := max(from.Time.Passed(wall, now)-ownerless, 0)
	c.stopping.init()
	c.stopping.values = map[rows.UniqueName]int{}
	c.loadStopping(from.Stopping, postponed)
	// The runner sends the actual share with the first events.
	c.configure(q, 1)
	c.timers.Load(&c.m, c.limits.TimerWindow, &from)
	c.ids.init(c.limits.RecentIDs, from.LastID)
	c.schedules.load(from.Schedules)
	c.leases.init()
	c.expiry.at = from.FirstExpiry
	c.unique.Load(&c.m, from.ClaimExpiries)
	c.stats.init(now)
	c.kindStats.Load(from.Stats)
	c.history.Init(c.limits.Pollers)
	c.loadLeases(from.Leases, postponed)
	c.fwd.init(c, id, f)
	return c
}

// configure applies the settings of the queue and the partition's share of its rate limits.
func (c *Partition) configure(q Settings, share float64) {
	// A negative limit means unlimited attempts, so any other is lower.
	lowered := q.MaxAttempts < c.queue.MaxAttempts || c.queue.MaxAttempts < 0 && q.MaxAttempts > 0
	q = c.holds.apply(q, c.wall)
	c.queue = q
	if lowered {
		c.markSpentDead()
	}
	c.keys.SetLimits(q.KeyLimits, c.batches)
	// A dead-letter queue also takes the tasks that died before it was set, or under an earlier owner.
	if c.m.Counts.Dead > 0 {
		c.deadLetter(0)
	}
	c.setBounds(q.Bounds)
	c.setQueueLimit(q.Limit)
	c.setConcurrency(q.Concurrency)
	c.setNamedLimit(q.NamedLimit, q.Breaker)
	c.ready.ShareSlots(c.slots != nil)
	c.ready.SetRates(q.Fairness, share)
}

func (c *Partition) setShare(share float64) {
	// SetRates looks again at every key that waits for its limit, which is not worth it for the same share.
	if share != c.ready.Share() {
		c.ready.SetRates(c.queue.Fairness, share)
	}
}

// UseLevel says which forms of rows the partition may write from now on. The runner calls it before each turn.
func (c *Partition) UseLevel(level feature.Level) {
	c.m.Tagged = c.m.Tagged || level >= feature.ExtensibleRows
	c.suspects.enabled = level >= feature.Fourth
	c.withdrawals.enabled = level >= feature.Fifth
	c.keepsHistory = level >= feature.Fifth && c.id.Sticky == ""
	c.unique.datesContent = level >= feature.Fifth
	c.abandonedPolls.stored = level >= feature.Sixth
	c.notesFirstStarts = level >= feature.Sixth
	c.separatesBodies = level >= feature.Sixth
	c.notesTrimming = level >= feature.Sixth
	// From this level on, every root can lend.
	if level >= feature.ExtensibleRows {
		_, hasParent := c.id.Parent()
		c.ready.ShareKeyLimits(!hasParent)
	}
}

// Advance sets the clocks. The runner calls it before each turn. now is monotonic, wall may jump; both are in unix
// nanoseconds.
func (c *Partition) Advance(now, wall int64) {
	c.now = max(c.now, now)
	c.wall = wall
	c.drift = Drift(c.wall, c.time())
	c.ready.Advance(c.now)
}
