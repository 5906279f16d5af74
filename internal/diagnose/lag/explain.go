package lag

import (
	"cmp"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// Cause is why the tasks of a queue wait. The numbers are those of the API.
type Cause int32

// docs/explain.md says which cause is named if several apply.
const (
	None             Cause = iota + 1 // the queue keeps up
	Paused                            // it is paused
	NoWorkers                         // there has been no worker for five minutes
	RateLimit                         // a rate limit holds tasks back
	ConcurrencyLimit                  // the queue's concurrency limit does
	WorkersGone                       // a quarter of the workers have gone
	Failures                          // more than a fifth of the attempts fail
	SlowerTasks                       // a busy worker completes a third less than before
	MoreAdded                         // a third more is added than before
	TooFewWorkers                     // more is added than completed
	Backlog                           // the workers are catching up
	Stalled                           // workers hold tasks and complete none
	Held                              // tasks wait for their keys or for other tasks
	Blocked                           // they do, and nothing is under way that would release them
	DeadLetters                       // the tasks have died in other queues, and wait for a person
	Expired                           // nothing else applies, but tasks have recently expired before they started
	NoWorkerOfKind                    // workers wait beside tasks of kinds that they do not take
	BackingOff                        // a hold keeps back the queue, or the fairness keys of most ready tasks
	Retrying                          // nothing else applies, but many tasks wait for a retry
)

// Defaults of Options.
const (
	DefaultLateAfter = time.Minute
	DefaultDrainTime = 5 * time.Minute
)

// Options tune Explain. Zero values select the defaults.
type Options struct {
	// LateAfter is the age of the oldest ready task above which a queue is behind.
	LateAfter time.Duration
	// DrainTime is the time in which Demand.Wanted workers would work off the ready tasks.
	DrainTime time.Duration
}

// Explanation is the verdict on a queue.
type Explanation struct {
	Behind bool
	Cause  Cause
	// Findings has at least one entry, and the first describes Cause.
	Findings []finding.Finding
	// Since is when a queue that is behind last kept up. OrEarlier is true if it was already behind in its first minute.
	Since     time.Time
	OrEarlier bool
	// The rates are per second.
	AddRate, CompleteRate, FailRate, ReleaseRate float64
	// Inflow is the rate that the queue has to keep up with. Unlike AddRate, it leaves out a single burst.
	Inflow float64
	// Trouble is set if attempts fail, hang or are released, whatever the Cause is.
	Trouble *finding.Finding
	// Standstill is set if no attempt succeeds, and PutBack if workers release or snooze their tasks.
	Standstill, PutBack bool
	// Mute is set if workers hold tasks and report nothing. Hung and dead workers look alike until their leases expire.
	Mute bool
	// Died estimates how many of the dead tasks have died within the last hour.
	Died int64
	// DoneIn is the time until the backlog is drained at these rates, or 0 if there is none or it never drains.
	DoneIn time.Duration
	Demand
}

// queue is a queue under examination, with what has been found so far.
type queue struct {
	*State
	Options
	Explanation
	minutes []Minute
	// waiting is true if tasks wait for more than the moment that any task takes to reach a poll.
	waiting bool
	// failShare is the share of the attempts that fail, if the queue is failing.
	failing   bool
	failShare float64
	// seen is the work that shows what a worker achieves, and runTime the seconds that a task takes, or 0.
	seen    Work
	runTime float64
	// best is the most that a busy worker has completed per second in any of the last few minutes, or 0.
	best float64
	// vain is true if no task has been completed since attempts failed or lost their leases. recovering is true if tasks
	// are completed again after an outage, and that all measurements still include a part of it.
	vain, recovering bool
	// silence is how long workers have held tasks without completing one, and stalled is true if that is too long. unproven
	// is true if tasks wait for workers that have no known completion.
	silence           time.Duration
	stalled, unproven bool
	// growth is the rate at which the backlog grows although the measured rates say that it shrinks, or 0.
	growth float64
	// limited is the cause that stands for the named limit, or None.
	limited Cause
	// keptUp is the index of the last minute in which the queue kept up, or -1.
	keptUp int
}

// Explain judges a queue. The minutes are in chronological order, and some may be missing.
func Explain(s State, minutes []Minute, o Options) Explanation {
	o.LateAfter, o.DrainTime = cmp.Or(o.LateAfter, DefaultLateAfter), cmp.Or(o.DrainTime, DefaultDrainTime)
	q := queue{State: &s, Options: o, minutes: minutes, limited: None}
	q.waiting = s.Waiting()
	if q.keepsLetters() {
		return q.explainLetters()
	}
	q.findRates()
	q.findGrowth()
	q.limited = q.limitCause()
	q.Behind = s.Ready > 0 && s.Age > o.LateAfter && !s.Paused
	if gain := q.CompleteRate - q.AddRate; q.waiting && gain > 0 && q.growth == 0 && s.Workers > 0 && !q.stopped() && !s.Hold.whole() && !q.stalled && !s.Throttle.ForGood {
		q.DoneIn = time.Duration(min(max(q.backlog()/gain, q.throttledSeconds(), 1), maxSeconds)) * time.Second
	}
	if s.Limit != nil && s.Limit.Closed() {
		q.DoneIn = 0
	}
	q.findSince()
	q.findDemand()
	q.capByLimit()
	cause, first := q.findCause()
	q.Cause, q.Findings = cause, []finding.Finding{first}
	q.findTrouble()
	q.judgeKeys()
	q.advise()
	return q.Explanation
}

// backlog returns the number of tasks to drain. With keys it includes held tasks, since only the first few of each key are
// ready.
func (q *queue) backlog() float64 {
	if q.Keyed {
		return float64(q.Ready + q.Held)
	}
	return float64(q.Ready)
}

// stranded reports whether the queue is stuck because silent workers hold its tasks.
func (q *queue) stranded() bool {
	if q.Concurrency > 0 && q.Silent.Tasks >= q.Concurrency && q.Leased == 0 && q.limit() == ConcurrencyLimit {
		return true
	}
	return q.Silent.Tasks > 0 && q.Ready+q.Leased == 0 && attempts(q.Recent)+q.Released == 0 && !q.Paused
}

// nearlyAll is the share of wasted attempts above which more workers do not help.
const nearlyAll = 0.9

// findTrouble records what a forecast needs to know about wasted attempts.
func (q *queue) findTrouble() {
	switch {
	case q.failing:
		q.Trouble, q.Standstill = new(q.failures()), q.failShare == 1
	case q.stalled && (q.runTime > 0 || q.PutBack || q.vain): // The first tasks of a queue may just be long ones.
		q.Trouble, q.Standstill, q.Mute = new(q.stall()), true, !q.PutBack
	default:
		return
	}
	q.Trouble.Remedies = []finding.Remedy{q.showAttempts()}
}

func (q *queue) failures() finding.Finding {
	if q.PutBack {
		return finding.Finding{Cause: finding.AttemptsReleased, Share: q.failShare}
	}
	return finding.Finding{Cause: finding.AttemptsFailing, Share: q.failShare}
}

func (q *queue) stall() finding.Finding {
	switch {
	case q.PutBack:
		return finding.Finding{Cause: finding.OnlyReleases, Rate: q.ReleaseRate, Time: q.silence.Truncate(time.Second)}
	case q.vain || q.Recent.Failed > 0:
		return finding.Finding{Cause: finding.NoCompletions, Time: q.quiet().Truncate(time.Second)}
	}
	return finding.Finding{Cause: finding.NoneFinished, Tasks: q.Leased, Time: q.silence.Truncate(time.Second)}
}

// judgeKeys detects a queue that is behind because its keys receive more than they complete. Those tasks are held, so their
// age is unknown. But if more are held than were added within LateAfter, some have waited longer.
func (q *queue) judgeKeys() {
	if q.Cause != Held || !q.Keyed || q.Ready+q.Leased == 0 || q.AddRate <= 1.1*q.CompleteRate || q.Held < enough {
		return
	}
	q.report(finding.Finding{Cause: finding.AddsOutpace, Rate: q.AddRate, Baseline: q.CompleteRate})
	if float64(q.Held) > q.addedWithin(q.LateAfter) {
		q.Behind, q.Since, q.OrEarlier = true, q.Now.Add(-q.LateAfter), true
	}
}

// maxSeconds keeps a prediction within a time.Duration.
const maxSeconds = 100 * 365 * 24 * 3600

// findSince looks for the last minute in which as much was completed as was added.
func (q *queue) findSince() {
	oldest := q.Now.Add(-q.Age)
	for q.keptUp = len(q.minutes) - 1; q.keptUp >= 0; q.keptUp-- {
		// A minute in which nothing was added to a backlog does not count. Hence the conditions on the age.
		m := &q.minutes[q.keptUp]
		if m.Start.Before(oldest) && (m.Ready == 0 || m.Age <= q.LateAfter && (m.Completed >= m.Added || m.Age < time.Second)) {
			break
		}
	}
	if !q.Behind {
		return
	}
	q.Since = oldest
	var fell time.Time
	switch {
	case q.keptUp >= 0:
		fell = q.minutes[q.keptUp].Start.Add(time.Minute)
	case len(q.minutes) > 0:
		fell, q.OrEarlier = q.minutes[0].Start, q.minutes[0].Age > q.LateAfter
	default:
		fell, q.OrEarlier = oldest, true
	}
	if fell.Before(oldest) {
		q.Since = fell
	}
}

// stopped reports whether the configuration lets no task start.
func (q *queue) stopped() bool {
	return q.Paused || q.RateLimit == 0 || q.Concurrency == 0 || q.Limit.Shut()
}

// limit returns the part of the configuration, of the queue or its workers, that holds tasks back, or None.
func (q *queue) limit() Cause {
	// One partition waiting for a limit does not prove that the queue is limited: if no poll is waiting, the tasks of other
	// keys or partitions lack workers. A binding limit also lets a task through now and then, so the rates are compared
	// too.
	switch {
	case q.Paused:
		return Paused
	case q.Hold.whole():
		return BackingOff
	case q.RateLimit == 0 && q.Ready > 0:
		return RateLimit
	case q.Concurrency == 0 && q.Ready > 0:
		return ConcurrencyLimit
	case q.limited != None:
		return q.limited
	case !q.waiting || q.Workers == 0, q.stalled: // Tasks that hang use up a limit, but raising it is no cure.
		return None
	case q.refused():
		return NoWorkerOfKind
	case q.RateLimited && q.Free > 0 && !q.onlyNamedLimit(), q.atRateLimit():
		return RateLimit
	case q.OutOfSlots && q.Free > 0, q.Concurrency > 0 && q.Leased+q.Silent.Tasks >= q.Concurrency:
		return ConcurrencyLimit
	case q.throttled():
		return RateLimit
	}
	return None
}

// atRateLimit reports whether the queue's own rate limit is nearly reached.
func (q *queue) atRateLimit() bool {
	return q.RateLimit > 0 && q.CompleteRate+q.FailRate >= 0.9*q.RateLimit
}

// findCause returns the first cause that applies, with the finding that describes it.
func (q *queue) findCause() (Cause, finding.Finding) {
	counted := func(c finding.Cause, tasks int64) finding.Finding { return finding.Finding{Cause: c, Tasks: tasks} }
	outgoing := finding.Finding{Cause: finding.TasksOutgoing, Tasks: q.Outgoing, AtLeast: q.Outgoing >= api.CountedOutgoing}
	switch limit := q.limit(); {
	case q.stranded():
		return Stalled, q.Silent.Finding()
	case limit == Paused:
		return limit, finding.Finding{Cause: finding.Paused}
	case q.limited != None:
		return q.limited, q.Limit.Finding(q.Now)
	case limit == BackingOff:
		return limit, q.queueHold()
	case q.keysBackOff(limit):
		return BackingOff, q.keyHolds()
	case limit == RateLimit && q.RateLimit >= 0 && q.CompleteRate+q.FailRate >= q.RateLimit/2:
		return limit, finding.Finding{Cause: finding.RateLimit, Rate: q.RateLimit}
	case limit == RateLimit:
		return limit, finding.Finding{Cause: finding.Throttled}
	case limit == ConcurrencyLimit:
		return limit, counted(finding.ConcurrencyLimit, q.Concurrency)
	case limit == NoWorkerOfKind:
		return limit, q.noHandler(q.Unhandled[0])
	case q.stalled && !q.failing:
		return Stalled, q.stall()
	case q.Outgoing > 0 && q.Ready+q.Leased+q.Held+q.Delayed == 0 && attempts(q.Recent) == 0:
		return Blocked, outgoing
	case q.Held > 0 && q.Ready+q.Leased == 0 && q.KeysStopped:
		return Blocked, counted(finding.KeysStopped, q.Held)
	case q.Held > 0 && q.Ready+q.Leased+q.Delayed+q.Suspended == 0 && q.Dead > 0 && q.Recent.Completed == 0:
		return Blocked, counted(finding.TasksBlocked, q.Held)
	}
	// While most attempts fail, the number of workers does not matter.
	if q.waiting && (q.Workers == 0 || q.failShare <= 0.5) {
		if q.Workers == 0 && q.mostWorkers(q.Now.Add(-memory)) == 0 {
			return NoWorkers, finding.Finding{Cause: finding.NoWorkers}
		}
		var from time.Time
		if q.keptUp >= 0 {
			from = q.minutes[q.keptUp].Start.Add(-time.Minute)
		}
		if most := q.mostWorkers(from); 4*q.Workers <= 3*most {
			gone := finding.Finding{Cause: finding.WorkersGone, Workers: most - q.Workers, Total: most}
			if q.Workers == 0 && q.lapsed() {
				gone.Cause = finding.WorkersGoneOrHung
			}
			return WorkersGone, gone
		}
	}
	switch {
	case q.failing:
		return Failures, q.failures()
	case q.waiting:
		return q.compareRates()
	case q.Held > 0:
		return Held, counted(finding.TasksHeld, q.Held)
	case q.manyRetry():
		return Retrying, q.retries()
	case q.Silent.Tasks > 0 && q.Recent.Completed == 0:
		return None, finding.Finding{Cause: finding.NoCompletions}
	case q.Retrying > 0:
		return None, q.retries()
	case q.Leased+q.Ready > 0 && q.CompleteRate == 0 && q.seen.Completed == 0:
		// Nothing has been measured yet, because the server or the queue is new.
		return None, finding.Finding{Cause: finding.NoRatesYet}
	case q.Leased > 0 || q.CompleteRate > 0 || q.Ready > 0:
		return None, finding.Finding{Cause: finding.KeepingUp}
	case q.Delayed > 0:
		return None, counted(finding.TasksDelayed, q.Delayed)
	case q.Outgoing > 0:
		return None, outgoing
	case q.Suspended > 0:
		return None, q.suspended()
	case q.Dead > 0:
		return None, counted(finding.TasksDead, q.Dead)
	}
	return None, finding.Finding{Cause: finding.Idle}
}

func (q *queue) suspended() finding.Finding {
	return finding.Finding{Cause: finding.TasksSuspended, Tasks: q.Suspended, About: q.SuspendedSampled}
}

// lapsed reports whether unseen workers may still be alive, because they lost their leases only recently.
func (q *queue) lapsed() bool {
	return (q.vain || q.Recent.Failed > 0 && q.Quiet >= leastPatience) && q.mostWorkers(q.Now.Add(-memory)) > 0
}

// compareRates finds the cause of a queue whose workers are there and succeed.
func (q *queue) compareRates() (Cause, finding.Finding) {
	var before, flow Work
	workerSeconds := 0.0
	for i := max(q.keptUp-4, 0); i <= q.keptUp; i++ {
		m := &q.minutes[i]
		before.add(m.Work)
		workerSeconds += float64(m.Workers) * m.Seconds
		// The minute in which a queue was created, or its producers began, has only a part of their rate.
		if flow.add(m.Work); i == 0 || m.Added > 0 && q.minutes[i-1].Added == 0 {
			flow = Work{}
		}
	}
	addedBefore := flow.perSecond(flow.Added)
	more := flow.Seconds > 0 && q.AddRate > q.CompleteRate && q.AddRate >= addedBefore*4/3
	if before.Completed >= enough && before.Busy > 0 && q.PerWorker > 0 {
		// Workers with spare capacity seem faster than they are under load. That is no slowdown if their throughput has
		// risen.
		was := before.Completed / before.Busy
		loaded := more && q.CompleteRate/float64(q.Workers) >= before.Completed/workerSeconds
		if q.PerWorker <= was*2/3 && !loaded && q.slowMinutes(was*2/3) >= doubt {
			return SlowerTasks, finding.Finding{Cause: finding.SlowerTasks, Rate: q.PerWorker, Baseline: was}
		}
	}
	switch {
	case more:
		return MoreAdded, finding.Finding{Cause: finding.MoreAdded, Rate: q.AddRate, Baseline: addedBefore}
	case q.AddRate > q.CompleteRate:
		return TooFewWorkers, finding.Finding{Cause: finding.AddsOutpace, Rate: q.AddRate, Baseline: q.CompleteRate}
	case q.growth > 0 && q.CompleteRate > 0:
		return TooFewWorkers, finding.Finding{Cause: finding.ReadyOutpaces, Rate: q.inflow(), Baseline: q.CompleteRate}
	case q.CompleteRate == 0:
		return Backlog, finding.Finding{Cause: finding.NoCompletions}
	}
	return Backlog, finding.Finding{Cause: finding.Draining, Rate: q.CompleteRate - q.AddRate}
}

// slowMinutes counts the minutes since the queue kept up in which a busy worker completed tasks, but at no more than some
// pace. A hang or the death of a worker leaves at most two of them: those in which it began and ended.
func (q *queue) slowMinutes(pace float64) (n int) {
	for _, m := range q.minutes[q.keptUp+1:] {
		if m.Completed > 0 && m.Completed <= pace*m.Busy {
			n++
		}
	}
	return n
}

// mostWorkers returns the most workers of any minute that ended after from.
func (q *queue) mostWorkers(from time.Time) (most int) {
	for i := len(q.minutes) - 1; i >= 0 && q.minutes[i].Start.Add(time.Minute).After(from); i-- {
		most = max(most, q.minutes[i].Workers)
	}
	return most
}
