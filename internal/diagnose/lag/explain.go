package lag

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/switchyard-dev/switchyard/api"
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
	Expired                           // nothing else applies, but tasks have lately expired before they started
)

// Defaults of Options.
const (
	DefaultLateAfter = time.Minute
	DefaultDrainTime = 5 * time.Minute
)

// Options are what a caller of Explain may choose. Zero values select the defaults.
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
	// Summary is the cause with its numbers, for people.
	Summary string
	// Since is when a queue that is behind last kept up. OrEarlier says that it was already behind in its first minute.
	Since     time.Time
	OrEarlier bool
	// The rates are per second.
	AddRate, CompleteRate, FailRate, ReleaseRate float64
	// Inflow is the rate that the queue has to keep up with. Unlike AddRate, it leaves out a single burst.
	Inflow float64
	// Trouble says for people that attempts fail, hang or are put back, whatever the Cause is; otherwise it is empty.
	// Standstill says that none succeeds, and PutBack that workers release or snooze their tasks.
	Trouble             string
	Standstill, PutBack bool
	// Futile says that nearly all attempts fail or are put back, so that more workers would not help. Mute says that
	// workers hold tasks and report nothing. They may hang or have died, which look alike until their leases expire.
	Futile, Mute bool
	// DoneIn is when no task will be ready any more at these rates; 0 if there is none, or if that will never be.
	DoneIn time.Duration
	// Expiring says that ready tasks will reach the end of their time to live before their turn. DoneIn is 0 then.
	Expiring bool
	Demand
}

// queue is a queue under examination, with what has been found so far.
type queue struct {
	*State
	Options
	Explanation
	minutes []Minute
	// waiting says that tasks wait for more than the moment that any task takes to reach a poll.
	waiting bool
	// failShare is the share of the attempts that fail, if the queue is failing.
	failing   bool
	failShare float64
	// seen is the work that shows what a worker achieves, and runTime the seconds that a task takes, or 0.
	seen    Work
	runTime float64
	// best is the most that a busy worker has completed per second in any of the last few minutes, or 0.
	best float64
	// vain says that no task has been completed since attempts failed or lost their leases. recovering says that tasks
	// are completed again after an outage, and that all measurements still include a part of it.
	vain, recovering bool
	// silence is for how long workers have held tasks without completing one, and stalled says that this is too long.
	// unproven says that tasks wait for workers that are not known to have ever completed one.
	silence           time.Duration
	stalled, unproven bool
	// growth is by how many tasks per second the backlog grows although the rates say that it shrinks, or 0.
	growth float64
	// keptUp is the index of the last minute in which the queue kept up, or -1.
	keptUp int
}

// Explain judges a queue. The minutes are in the order of time; some may be missing.
func Explain(s State, minutes []Minute, o Options) Explanation {
	o.LateAfter, o.DrainTime = cmp.Or(o.LateAfter, DefaultLateAfter), cmp.Or(o.DrainTime, DefaultDrainTime)
	q := queue{State: &s, Options: o, minutes: minutes}
	q.waiting = s.Waiting()
	if q.keepsLetters() {
		return q.explainLetters()
	}
	q.findRates()
	q.findGrowth()
	q.Behind = s.Ready > 0 && s.Age > o.LateAfter && !s.Paused
	if gain := q.CompleteRate - q.AddRate; q.waiting && gain > 0 && q.growth == 0 && s.Workers > 0 && !q.stopped() && !q.stalled && !s.Throttle.ForGood {
		q.DoneIn = time.Duration(min(max(q.backlog()/gain, q.throttledSeconds(), 1), maxSeconds)) * time.Second
	}
	q.findSince()
	q.findDemand()
	q.Cause, q.Summary = q.findCause()
	q.findTrouble()
	q.judgeKeys()
	q.judgeExpiry()
	if s.Silent.Tasks > 0 && !q.stranded() {
		q.Summary += "; " + s.Silent.String()
	}
	return q.Explanation
}

// backlog returns how many tasks have to be worked off. Of those behind a key, only the first few are ever ready.
func (q *queue) backlog() float64 {
	if q.Keyed {
		return float64(q.Ready + q.Held)
	}
	return float64(q.Ready)
}

// stranded reports whether nothing goes on in a queue because its tasks are with silent workers.
func (q *queue) stranded() bool {
	if q.Concurrency > 0 && q.Silent.Tasks >= q.Concurrency && q.Leased == 0 && q.limit() == ConcurrencyLimit {
		return true
	}
	return q.Silent.Tasks > 0 && q.Ready+q.Leased == 0 && attempts(q.Recent)+q.Released == 0 && !q.Paused
}

// nearlyAll is the share of attempts that have to come to nothing before more workers are said not to help.
const nearlyAll = 0.9

// Futile reports whether more workers would not help a queue whose attempts succeed and come to nothing at these rates.
func Futile(completed, lost float64) bool { return lost >= nearlyAll*(completed+lost) }

// findTrouble says what a forecast has to know about attempts that come to nothing.
func (q *queue) findTrouble() {
	switch {
	case q.failing:
		q.Trouble, q.Standstill = q.failureText(), q.failShare == 1
		q.Futile = q.failShare >= nearlyAll
	case q.stalled && (q.runTime > 0 || q.PutBack || q.vain): // The first tasks of a queue may just be long ones.
		q.Trouble, q.Standstill = q.stallText(), true
		q.Futile, q.Mute = q.PutBack, !q.PutBack
	}
}

func (q *queue) failureText() string {
	switch {
	case q.PutBack && q.Recent.Failed == 0:
		return fmt.Sprintf("workers put back %.0f %% of the tasks that they take", 100*q.failShare)
	case q.PutBack:
		return fmt.Sprintf("%.0f %% of the attempts fail or are put back", 100*q.failShare)
	}
	return fmt.Sprintf("%.0f %% of the attempts fail", 100*q.failShare)
}

func (q *queue) stallText() string {
	switch {
	case q.PutBack:
		return fmt.Sprintf("workers put their tasks back (%s), and have completed none for %s", rate(q.ReleaseRate), spanText(q.silence))
	case q.vain || q.Recent.Failed > 0:
		return "no task has been completed for " + spanText(q.quiet())
	}
	text := fmt.Sprintf("no task has ended for %s, although workers hold %d", spanText(q.silence), q.Leased)
	if q.runTime > 0 { // The first tasks of a queue may just be long ones.
		text += "; their tasks are long or hang, or they have died"
	}
	return text
}

// judgeKeys finds a queue behind whose keys get more than they complete. The tasks of such a key are held and not ready,
// so their age is not known. But if more are held than were added within LateAfter, some have waited longer.
func (q *queue) judgeKeys() {
	if q.Cause != Held || !q.Keyed || q.Ready+q.Leased == 0 || q.AddRate <= 1.1*q.CompleteRate || q.Held < enough {
		return
	}
	q.Summary = fmt.Sprintf("more is added (%s) than completed (%s), and %s", rate(q.AddRate), rate(q.CompleteRate), q.Summary)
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
func (q *queue) stopped() bool { return q.Paused || q.RateLimit == 0 || q.Concurrency == 0 }

// limit returns the part of the configuration that holds tasks back, or None.
func (q *queue) limit() Cause {
	// A partition that waits for a limit does not prove that the queue does: while no poll waits, workers are lacking
	// for the tasks of other keys or partitions. And a limit that binds lets a task through now and then, so the
	// numbers are compared too.
	switch {
	case q.Paused:
		return Paused
	case q.RateLimit == 0 && q.Ready > 0:
		return RateLimit
	case q.Concurrency == 0 && q.Ready > 0:
		return ConcurrencyLimit
	case !q.waiting || q.Workers == 0, q.stalled: // Tasks that hang use up a limit, but raising it is no cure.
		return None
	case q.RateLimited && q.Free > 0, q.atRateLimit():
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

func (q *queue) findCause() (Cause, string) {
	switch limit := q.limit(); {
	case q.stranded():
		return Stalled, q.Silent.String()
	case limit == Paused:
		return limit, "paused"
	case limit == RateLimit && q.RateLimit >= 0 && q.CompleteRate+q.FailRate >= q.RateLimit/2:
		return limit, "held back by its rate limit of " + rate(q.RateLimit)
	case limit == RateLimit:
		return limit, "held back by a rate limit"
	case limit == ConcurrencyLimit:
		return limit, fmt.Sprintf("held back by its concurrency limit of %d", q.Concurrency)
	}
	switch {
	case q.stalled && !q.failing:
		return Stalled, q.stallText()
	case q.Outgoing > 0 && q.Ready+q.Leased+q.Held+q.Delayed == 0 && attempts(q.Recent) == 0:
		return Blocked, q.outgoingText() + " waiting to be let into another queue" + q.andDead()
	case q.Held > 0 && q.Ready+q.Leased == 0 && q.KeysStopped:
		return Blocked, tasks(q.Held) + " held, and the concurrency of keys is 0"
	case q.Held > 0 && q.Ready+q.Leased+q.Delayed == 0 && q.Dead > 0 && q.Recent.Completed == 0:
		return Blocked, tasks(q.Held) + " held and none runs" + q.andDead()
	}
	// While most attempts fail, it does not matter how many workers are left to make them.
	if q.waiting && (q.Workers == 0 || q.failShare <= 0.5) {
		if q.Workers == 0 && q.mostWorkers(q.Now.Add(-memory)) == 0 {
			return NoWorkers, "no worker polls"
		}
		var from time.Time
		if q.keptUp >= 0 {
			from = q.minutes[q.keptUp].Start.Add(-time.Minute)
		}
		switch most := q.mostWorkers(from); {
		case q.Workers == 0 && q.lapsed() && most <= 1:
			return WorkersGone, "its worker is gone, or hangs"
		case q.Workers == 0 && q.lapsed():
			return WorkersGone, allWorkers(most) + " are gone, or hang"
		case q.Workers == 0 && most <= 1:
			return WorkersGone, "its worker is gone"
		case q.Workers == 0:
			return WorkersGone, allWorkers(most) + " are gone"
		case 4*q.Workers <= 3*most && most-q.Workers == 1:
			return WorkersGone, fmt.Sprintf("1 of %d workers is gone", most)
		case 4*q.Workers <= 3*most:
			return WorkersGone, fmt.Sprintf("%d of %d workers are gone", most-q.Workers, most)
		}
	}
	switch {
	case q.failing:
		return Failures, q.failureText()
	case q.waiting:
		return q.compareRates()
	case q.Held > 0:
		return Held, tasks(q.Held) + " held by keys or by other tasks" + q.andDead()
	case q.Silent.Tasks > 0 && q.Recent.Completed == 0:
		return None, "no task has been completed lately" + q.andDead()
	case q.Leased+q.Ready > 0 && q.CompleteRate == 0 && q.seen.Completed == 0:
		// A server that has just started has measured nothing, and neither has one whose queue is new.
		return None, "no rates yet: no completed task has been seen" + q.andDead()
	case q.Leased > 0 || q.CompleteRate > 0 || q.Ready > 0:
		return None, "keeps up" + q.andDead()
	case q.Delayed > 0:
		return None, tasks(q.Delayed) + " delayed or retrying" + q.andDead()
	case q.Outgoing > 0:
		return None, q.outgoingText() + " on the way to another queue" + q.andDead()
	case q.Dead > 0:
		return None, tasks(q.Dead) + " dead"
	}
	return None, "idle"
}

// allWorkers writes "both workers" and "all 3 workers".
func allWorkers(n int) string {
	if n == 2 {
		return "both workers"
	}
	return fmt.Sprintf("all %d workers", n)
}

// outgoingText writes "2 tasks are". The partitions stop counting at some point.
func (q *queue) outgoingText() string {
	if q.Outgoing >= api.CountedOutgoing {
		return "at least " + tasks(q.Outgoing)
	}
	return tasks(q.Outgoing)
}

// lapsed reports whether the workers may be alive although none is seen: they have lost their tasks, and not long ago.
func (q *queue) lapsed() bool {
	return (q.vain || q.Recent.Failed > 0 && q.Quiet >= leastPatience) && q.mostWorkers(q.Now.Add(-memory)) > 0
}

// andDead returns the end of a summary that mentions the dead tasks, if there are any.
func (q *queue) andDead() string {
	if q.Dead == 0 {
		return ""
	}
	return "; " + tasks(q.Dead) + " dead"
}

// tasks writes "1 task is" and "2 tasks are".
func tasks(n int64) string {
	if n == 1 {
		return "1 task is"
	}
	return fmt.Sprintf("%d tasks are", n)
}

func spanText(d time.Duration) string { return d.Truncate(time.Second).String() }

// compareRates finds the cause of a queue whose workers are there and succeed.
func (q *queue) compareRates() (Cause, string) {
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
		// Workers with spare places seem faster than they turn out to be under load. That is not news if they get
		// through more than they did.
		was := before.Completed / before.Busy
		loaded := more && q.CompleteRate/float64(q.Workers) >= before.Completed/workerSeconds
		if q.PerWorker <= was*2/3 && !loaded && q.slowMinutes(was*2/3) >= doubt {
			return SlowerTasks, fmt.Sprintf("tasks take longer: a worker completes %s, down from %s", rate(q.PerWorker), rate(was))
		}
	}
	switch {
	case more:
		return MoreAdded, fmt.Sprintf("more is added: %s, up from %s", rate(q.AddRate), rate(addedBefore))
	case q.AddRate > q.CompleteRate:
		return TooFewWorkers, fmt.Sprintf("more is added (%s) than completed (%s)", rate(q.AddRate), rate(q.CompleteRate))
	case q.growth > 0 && q.CompleteRate > 0:
		return TooFewWorkers, fmt.Sprintf("more becomes ready (%s) than is completed (%s)", rate(q.inflow()), rate(q.CompleteRate))
	case q.CompleteRate == 0:
		return Backlog, "its workers have completed nothing lately"
	}
	return Backlog, "working off a backlog at " + rate(q.CompleteRate-q.AddRate)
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

// rate writes a rate with the digits that matter.
func rate(perSecond float64) string {
	switch {
	case perSecond >= 10 || perSecond == 0:
		return strconv.FormatFloat(perSecond, 'f', 0, 64) + "/s"
	case perSecond < 0.1:
		return strconv.FormatFloat(perSecond*60, 'g', 2, 64) + "/min"
	}
	return strconv.FormatFloat(perSecond, 'g', 2, 64) + "/s"
}

// Rank is what decides the place of a queue on a list.
type Rank struct {
	Name   string
	Behind bool
	Cause  Cause
	Age    time.Duration
	// Rate is the sum of the tasks that are added and completed per second.
	Rate float64
}

// Compare puts the queues that are behind first, the latest at the top; then those that fail or are stuck; then those whose tasks
// wait; then the busiest.
func Compare(a, b Rank) int {
	class := func(r Rank) int {
		switch {
		case r.Behind:
			return 0
		case r.Cause == Failures, r.Cause == Stalled, r.Cause == Blocked, r.Cause == Expired:
			return 1
		case r.Cause > None:
			return 2
		}
		return 3
	}
	if order := cmp.Compare(class(a), class(b)); order != 0 {
		return order
	}
	if a.Behind && a.Age != b.Age {
		return cmp.Compare(b.Age, a.Age)
	}
	return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Name, b.Name))
}
