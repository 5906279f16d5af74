package partition_test

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/partitiontest"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// sim drives a queue through random events and checks what its producers and workers see. Writes, reads and
// messages take times that differ widely, so that leases run out, tasks come due and other calls come while they are
// under way. If it is rough, messages are lost, writes fail and partitions crash.
type sim struct {
	*partitiontest.Queue
	t     *testing.T
	rng   *rand.Rand
	rough bool
	picky bool // most polls take only some kinds
	calm  bool // all work ends at once, so that the queue comes to rest
	tasks map[routing.TaskID]*simTask
	order []*simTask
	held  []partitiontest.Task // leases that were given out, also old ones
	trace []string

	operations   map[*partitiontest.Runner]*simOperation
	*simFeatures // nil if all tasks are plain
}

// simTask is what the simulation's people know of a task.
type simTask struct {
	id        routing.TaskID
	at        *partitiontest.Runner
	kind      string
	born      int64
	acked     bool
	addedOnce bool  // somebody was told that it was not there before
	completed bool  // acknowledged
	cancelled bool  // acknowledged
	over      int64 // when either was acknowledged
	mayBeGone bool  // a completion or cancellation went unanswered, or it may have expired
	leases    map[uint64]int64

	simSteps
	simSuspect
	simHandler
}

func (s *sim) logf(format string, args ...any) {
	s.trace = append(s.trace, fmt.Sprintf("%.3f ", s.Clock.Now.Seconds())+fmt.Sprintf(format, args...))
	if len(s.trace) > 400 {
		s.trace = s.trace[100:]
	}
}

func (s *sim) fatalf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s\n\nlast events:\n%s", fmt.Sprintf(format, args...), strings.Join(s.trace, "\n"))
}

// latency is how long something takes: mostly little, but sometimes so long that much happens meanwhile.
func (s *sim) latency() time.Duration {
	switch n := s.rng.IntN(10); {
	case s.calm:
		return 0
	case n < 7:
		return time.Duration(s.rng.IntN(5)) * time.Millisecond
	default:
		return time.Duration(s.rng.IntN(3000)) * time.Millisecond
	}
}

// maxLatency is longer than anything takes.
const maxLatency = 10 * time.Second

var errLost = errors.New("lost")

// begin decides what becomes of a piece of work.
func (s *sim) begin(w *partitiontest.Work) {
	rough := s.rough && !s.calm
	switch {
	case w.Kind == partitiontest.Read: // the result may be old when it comes
		s.Clock.After(s.latency(), func() {
			w.Look()
			s.Clock.After(s.latency(), w.End)
		})
	case w.Kind == partitiontest.Message && rough && s.rng.IntN(12) == 0:
		s.Clock.After(s.latency(), func() { w.Fail(errLost) })
	case w.Kind == partitiontest.Write && rough && s.rng.IntN(200) == 0:
		s.Clock.After(s.latency(), func() {
			arrived := s.rng.IntN(2) == 0 && w.Arrive() == nil // though nobody hears of it
			s.logf("partition %d: a write fails, arrived: %v", w.From.ID.Number, arrived)
			w.Fail(errLost)
		})
	default:
		s.Clock.After(s.latency(), w.End)
	}
}

// some returns any partition that has an owner.
func (s *sim) some() *partitiontest.Runner {
	all := s.All()
	return all[s.rng.IntN(len(all))]
}

// reload loads partitions again that have failed and are over.
func (s *sim) reload() {
	for _, r := range s.All() {
		if !r.Ended {
			continue
		}
		if r.Waiting() > 0 {
			s.fatalf("partition %d has ended, and %d requests were never answered", r.ID.Number, r.Waiting())
		}
		s.logf("partition %d is loaded again", r.ID.Number)
		r.Load()
	}
}

func (s *sim) crash() {
	r := s.some()
	arrived := s.rng.IntN(r.Writes() + 1)
	s.logf("partition %d crashes; %d of %d writes arrived", r.ID.Number, arrived, r.Writes())
	r.Crash(arrived)
}

// reconfigure changes the limits of the queue and of its keys.
func (s *sim) reconfigure() {
	rate := func() *float64 { return ptr(float64(1+s.rng.IntN(8)) / 2) }
	f := partition.Fairness{}
	if s.rng.IntN(3) == 0 {
		f.Limit = rate()
	}
	if s.rng.IntN(2) == 0 {
		f.KeyLimit = rate()
	}
	if s.rng.IntN(2) == 0 {
		f.Keys = map[string]partition.KeySetting{"a": {Weight: 3}, "b": {Limit: rate()}}
	}
	s.Settings.Fairness = f
	for _, r := range s.All() {
		r.Do(partition.Configure{Settings: s.Settings})
	}
}

// rest lets everything under way finish.
func (s *sim) rest() {
	s.calm = true
	s.Pass(maxLatency)
	for i := 0; ; i++ {
		s.reload()
		busy := false
		for _, r := range s.All() {
			busy = busy || r.Failed || !r.AtRest()
		}
		if !busy {
			return
		}
		if i > 10_000 {
			s.fatalf("it never comes to rest")
		}
		s.Pass(time.Millisecond)
	}
}

// checkStore compares, at rest, the rows with the counts, with what is in memory, and with what people were told.
func (s *sim) checkStore() {
	s.t.Helper()
	if s.simFeatures != nil {
		s.checkFeatures()
	}
	for _, r := range s.All() {
		m, err := s.Store.Meta(r.ID)
		if err != nil {
			s.fatalf("meta: %v", err)
		}
		n := func(space shard.Space) int64 { return s.Store.Count(space, r.UID) }
		bodies := n(rows.SpaceBacklog) + n(rows.SpaceDeferred)
		want := rows.Counts{Scheduled: n(rows.SpaceTimers), Leased: n(rows.SpaceLeases), Dead: n(rows.SpaceDead), Held: n(rows.SpaceHeld)}
		want.Fresh = bodies - want.Scheduled - want.Leased - want.Dead - want.Held
		if m.Counts != want {
			s.fatalf("partition %d: counts are %+v, the rows say %+v", r.ID.Number, m.Counts, want)
		}
		if want := timerCountsOf(s.t, s.Store, &m); m.Timers != want {
			s.fatalf("partition %d: the counts of timers are %+v, the rows say %+v", r.ID.Number, m.Timers, want)
		}
		// This covers the count of bytes, and shows that a repair leaves alone whatever a healthy partition writes.
		page, err := rows.Check{UID: r.UID, Rows: 1 << 30}.Read(s.Store)
		if _, wrong := page.Next.Census.Correct(r.ID.Key(), m.Append(nil), 0); err != nil || len(page.Findings)+len(wrong) > 0 {
			s.fatalf("partition %d: a check finds %q and %q, error %v", r.ID.Number, page.Findings, wrong, err)
		}
		if n(rows.SpaceWhen) != n(rows.SpaceTimers) {
			s.fatalf("%d rows in when, %d in timers", n(rows.SpaceWhen), n(rows.SpaceTimers))
		}
		if err := r.CheckWindow(s.Store); err != nil {
			s.fatalf("partition %d: %v", r.ID.Number, err)
		}
	}
	for _, st := range s.order {
		f, ok, err := rows.FindTask(s.Store, st.at.UID, st.id)
		if err != nil {
			s.fatalf("find: %v", err)
		}
		there := ok && !f.Gone
		switch {
		case st.acked && !there && !st.completed && !st.cancelled && !st.mayBeGone:
			s.fatalf("task %v was acknowledged and is lost", st.id)
		case st.completed && there && s.Now()-f.AddedAt < rows.DedupWindow/2 && !st.cancelled && s.Now()-st.born < rows.DedupWindow/2:
			s.fatalf("task %v was completed and is still there", st.id)
		}
	}
}

// drainKinds has a worker that polls one partition work off all tasks of some kinds, past those of the others.
func (s *sim) drainKinds(kinds []string) {
	worker := s.some()
	// This is longer than any delay, lease or pause, and than an offer takes whose answer was lost.
	const wait = 3 * time.Minute
	for more := true; more; {
		p := worker.PollKinds(kinds, 10, wait, nil)
		for !partitiontest.Answered(p) {
			s.Pass(250 * time.Millisecond)
		}
		for _, t := range partitiontest.Tasks(p) {
			s.deliver(worker, t)
			s.tasks[t.ID].mayBeGone = true
			s.Complete(t)
		}
		more = len(partitiontest.Tasks(p)) > 0 || p.Stale
	}
	s.rest()
	s.checkStore()
	for _, st := range s.order {
		if f, ok, _ := rows.FindTask(s.Store, st.at.UID, st.id); ok && !f.Gone && f.State != rows.StoredDead && slices.Contains(kinds, st.kind) {
			s.fatalf("task %v of partition %d, state %d, never reached the worker for %q at partition %d", st.id, st.at.ID.Number, f.State, kinds, worker.ID.Number)
		}
	}
}

// drain has a single worker, whose polls all go to the last partition, work everything off.
func (s *sim) drain() {
	worker := s.All()[len(s.All())-1]
	working := func() (any bool) {
		for _, r := range s.All() {
			any = any || r.Observe().Working || r.Observe().Counts.Held > 0
		}
		return any
	}
	for polls := 0; working(); polls++ {
		if polls > 5000 {
			for _, r := range s.All() {
				o := r.Observe()
				s.logf("partition %d: %+v, %d polls here and %d away, offering %v, %d offers", r.ID.Number, o.Counts, o.Polls, o.Away, r.Offering(), r.Offers())
			}
			s.fatalf("it never drains")
		}
		p := worker.Poll(10, 10*time.Second, nil)
		for !partitiontest.Answered(p) {
			s.Pass(50 * time.Millisecond)
			if p.Until+int64(maxLatency) < s.Now() {
				s.fatalf("a poll is never answered")
			}
		}
		for _, t := range partitiontest.Tasks(p) {
			s.deliver(worker, t)
			s.tasks[t.ID].mayBeGone = true
			s.Complete(t)
		}
		s.Rest()
	}
	s.rest()
	s.checkStore()

	// Later, nothing is left but what is dead, and nobody waits for anything.
	s.Pass(time.Duration(rows.DedupWindow + 2*partition.SweepEvery))
	s.rest()
	for _, r := range s.All() {
		for _, space := range rows.PartitionSpaces {
			n, want := s.Store.Count(space, r.UID), int64(0)
			switch space {
			case rows.SpaceIDs, rows.SpaceDead, rows.SpaceDeferred:
				want = r.Observe().Counts.Dead
			case rows.SpaceBodies:
				want = largeBodiesOfDead(r)
			case rows.SpaceLate:
				want = diedOfExpiry(r)
			case rows.SpaceAttempts:
				want = attemptsOfDead(r)
			case rows.SpaceHistory:
				want = s.lastingHistory(r)
			case rows.SpaceClock, rows.SpaceOperations:
				continue
			case rows.SpaceJournals:
				s.checkLeftJournals(r)
				continue
			case rows.SpaceOutbox, rows.SpaceAlarms:
				if s.simFeatures != nil {
					continue // See failureMessages.
				}
			case rows.SpacePasses:
				if r.KeysRemembered() > 0 {
					continue
				}
			}
			if n != want {
				s.fatalf("partition %d is drained and has %d rows in space %x, not %d", r.ID.Number, n, space, want)
			}
		}
		if r.Waiting() > 0 || r.Observe().Away > 0 || r.Forwarded() != nil {
			s.fatalf("partition %d still has %d requests, and %d polls elsewhere", r.ID.Number, r.Waiting(), r.Observe().Away)
		}
	}
}

func runSim(t *testing.T, seed uint64, rough bool, o partitiontest.Options) {
	t.Helper()
	o.Seed = seed
	o.Level = []feature.Level{feature.Newest, feature.Base}[seed/2%2]
	newSim(t, seed, rough).run(o)
}

func newSim(t *testing.T, seed uint64, rough bool) *sim {
	s := &sim{t: t, rng: rand.New(rand.NewPCG(seed, 2)), rough: rough, tasks: map[routing.TaskID]*simTask{}}
	s.picky = seed%3 == 2
	s.operations = map[*partitiontest.Runner]*simOperation{}
	return s
}

func (s *sim) run(o partitiontest.Options) {
	o.Begin = s.begin
	o.SameProcess = func() bool { return s.rng.IntN(2) == 0 }
	o.Settings = partition.Settings{LeaseTime: 10 * time.Second, MaxAttempts: 3,
		Retry: rows.RetryPolicy{Initial: time.Second, Max: 20 * time.Second, Multiplier: 2, Jitter: 0.25}}
	s.Queue = partitiontest.New(o)
	for event := range 1500 {
		switch n := s.rng.IntN(100); {
		case n < 20:
			s.add()
		case n < 50:
			s.poll()
		case n < 73:
			s.settle()
		case n < 80:
			s.lookAndChange()
		case n < 84:
			s.operate()
		case n < 97:
			s.Pass(time.Duration(s.rng.IntN(3000)) * time.Millisecond)
		case n < 98 && s.rng.IntN(20) == 0:
			s.Pass(time.Duration(s.rng.IntN(12)) * time.Minute)
		case n == 98 && s.rng.IntN(3) == 0:
			s.reconfigure()
		case n == 99 && s.rough && s.rng.IntN(4) == 0:
			s.crash()
		}
		s.Pass(time.Duration(s.rng.IntN(2)) * time.Millisecond)
		s.reload()
		if s.simFeatures != nil && event%50 == 0 {
			s.checkFeatures()
		}
	}
	s.rest()
	s.checkStore()
	if s.picky {
		s.drainKinds(simLists[s.rng.IntN(len(simLists))])
	}
	s.drain()
}

// simSeeds is how many histories are tried; raise it for a night.
var simSeeds = flag.Int("sim-seeds", 60, "histories of the simulations")

func eachSeed(t *testing.T, run func(t *testing.T, seed uint64, rough bool)) {
	n := *simSeeds
	if testing.Short() {
		n = min(n, 10)
	}
	for seed := range n {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { run(t, uint64(seed), seed%2 == 1) })
	}
}

func TestPartition_keeps_its_promises_under_random_events_and_crashes(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	eachSeed(t, func(t *testing.T, seed uint64, rough bool) {
		runSim(t, seed, rough, partitiontest.Options{
			Forwarding: partition.Forwarding{Off: true},
			Limits:     partition.Limits{Leases: 12, WindowTasks: 6, WindowBytes: 4000, TimerWindow: 4, BatchBytes: 700, WritesInFlight: 3, RecentIDs: 16, FairnessKeys: 8},
		})
	})
}

func TestTree_keeps_its_promises_with_messages_lost_and_partitions_crashing(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	eachSeed(t, func(t *testing.T, seed uint64, rough bool) {
		runSim(t, seed, rough, partitiontest.Options{
			Partitions: []int32{0, 1, 2, 21, 22}, // 21 and 22 are children of 1
			Limits:     partition.Limits{Leases: 1000, WindowTasks: 8, WindowBytes: 8000, TimerWindow: 4, BatchBytes: 900, WritesInFlight: 3, RecentIDs: 64},
		})
	})
}

// lastingHistory counts the rows of the statistics, and the archives of dead tasks.
func (s *sim) lastingHistory(r *partitiontest.Runner) int64 {
	hours, _, err := rows.ReadKindHours(s.Store, r.UID, rows.KindHour{}, rows.KindHour{Hour: 1 << 30}, 1<<20)
	if err != nil {
		s.fatalf("statistics: %v", err)
	}
	n := int64(len(hours))
	for _, dead := range r.Select(rows.Sources{Dead: true}, 1<<30) {
		archive, err := rows.GetArchive(s.Store, r.UID, dead.Seq)
		if err != nil {
			s.fatalf("archive: %v", err)
		}
		if len(archive.Attempts)+len(archive.Redrives) > 0 {
			n++
		}
	}
	return n
}

func largeBodiesOfDead(r *partitiontest.Runner) (n int64) {
	for _, dead := range r.Select(rows.Sources{Dead: true}, math.MaxInt) {
		if dead.Size >= rows.SeparateBytes && r.Queue.Level >= feature.Sixth {
			n++
		}
	}
	return n
}
