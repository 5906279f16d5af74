package worker

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard/internal/client/polling"
)

// dispatch is the worker's store of fetched tasks, between the polls that fill
// it and the handlers that empty it. It decides how many tasks to fetch.
type dispatch struct {
	concurrency, maxPolls int
	// maxPrefetch bounds the tasks that wait here; fixed: always so many.
	maxPrefetch int
	fixed       bool

	mu sync.Mutex
	// work wakes handlers, room wakes pollers.
	work, room sync.Cond
	batches    []jobBatch // the oldest first
	waiting    int        // tasks in batches
	running    int
	// idle handlers wait for work; waking: one of them was signalled and has not
	// arrived. It will wake the next one if there is more to do, so that a batch
	// wakes as many handlers as it keeps busy and not all of them.
	idle   int
	waking bool
	// asked is the number of tasks that outstanding polls may bring.
	asked, polls int
	idlePollers  int
	stopping     bool
	piggybacked  piggybacked
	// halted says that nothing is fetched or started, because a suspect runs alone. It changes under mu.
	halted atomic.Bool
	// pollsPaused says that nothing is fetched, because all slots are stuck.
	pollsPaused bool
	// shyUntil is set while nothing is prefetched, because that has cost tasks too much of their timeouts.
	shyUntil time.Time
	// turns is nil unless the worker has several queues.
	turns *polling.Turns
	// calls of batch handlers go before all tasks, and wanted tasks are missing in the batches that are filling.
	calls  []*Job
	wanted int

	// Pace: how fast tasks are processed, to see how many to fetch ahead.
	finished   int64
	prefetch   int
	rate       float64 // tasks per second
	roundTrip  float64 // seconds
	paceAt     time.Time
	paceCount  int64
	roundTrips int
	// busy is the time that handlers have spent until busyAt, in seconds, and handled the tasks that they have finished in it.
	busy, handled float64
	busyAt        time.Time
}

type jobBatch struct {
	jobs     []Job // those that have not started
	received time.Time
	rank     int // of its queue, in strict order
}

const (
	// MaxPollTasks is the most tasks that one poll asks for; servers allow 1000 by default.
	MaxPollTasks = 1000
	// firstRoundTrip is what a round trip is taken to last until one was
	// measured, in seconds.
	firstRoundTrip = 0.002
)

func (d *dispatch) init(o Options) {
	d.concurrency, d.maxPolls = o.Concurrency, o.Polls
	switch {
	case o.Prefetch > 0:
		d.maxPrefetch, d.prefetch, d.fixed = o.Prefetch, o.Prefetch, true
	case o.Prefetch == 0:
		d.maxPrefetch = min(32*o.Concurrency, MaxPollTasks)
	}
	d.work.L, d.room.L = &d.mu, &d.mu
	d.roundTrip = firstRoundTrip
}

// next returns the next task to run, and nil when the worker stops. It waits.
// finished says that the caller ran the one before. Tasks whose lease is nearly
// over are given to late instead.
func (d *dispatch) next(finished bool, late func(*Job)) *Job {
	for {
		job, tooLate := d.await(finished)
		for _, job := range tooLate {
			late(job)
		}
		if job != nil || len(tooLate) == 0 {
			return job
		}
		finished = false
	}
}

// await waits for a task, or for some that are late.
func (d *dispatch) await(finished bool) (job *Job, late []*Job) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	if finished {
		d.countBusy(now, 1)
		d.running--
		d.finished++
	}
	for {
		if d.stopping {
			return nil, nil
		}
		if job, late = d.take(now); job != nil {
			break
		}
		if len(late) > 0 {
			return nil, late
		}
		d.wakePoller()
		d.idle++
		d.work.Wait()
		d.idle--
		d.waking = false
		now = time.Now()
	}
	d.countBusy(now, 0)
	d.running++
	d.wakeHandler()
	d.wakePoller()
	return job, late
}

// wakePoller starts polls if there is room for more tasks.
func (d *dispatch) wakePoller() {
	if d.turns == nil {
		if d.idlePollers > 0 && d.ask() > 0 {
			d.room.Signal()
		}
		return
	}
	for room := d.space(); room > 0 && !d.stopping; room = d.space() {
		l := d.turns.Pick(min(room, MaxPollTasks), time.Now())
		if l == nil {
			return
		}
		d.asked += l.Asked
		l.Orders <- l.Asked
	}
}

// pausePolls stops or resumes fetching tasks.
func (d *dispatch) pausePolls(paused bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pollsPaused = paused
	d.wakePoller()
}

// want changes the number of tasks that are fetched to fill batches.
func (d *dispatch) want(more int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.wanted += more
}

// runNext has the next free handler call run.
func (d *dispatch) runNext(run func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls = append(d.calls, &Job{more: &jobExtras{run: run}})
	d.wakeHandler()
}

func (d *dispatch) wakeHandler() {
	if d.waiting+len(d.calls) > 0 && d.idle > 0 && !d.waking {
		d.waking = true
		d.work.Signal()
	}
}

func (d *dispatch) take(now time.Time) (job *Job, late []*Job) {
	if len(d.calls) > 0 {
		job = d.calls[0]
		d.calls = slices.Delete(d.calls, 0, 1)
		return job, nil
	}
	for len(d.batches) > 0 && !d.halted.Load() {
		batch := &d.batches[0]
		job := &batch.jobs[0]
		batch.jobs = batch.jobs[1:]
		if len(batch.jobs) == 0 {
			d.dropBatch()
		}
		if job.removed {
			continue
		}
		d.waiting--
		if !d.losesTime(job, now) && polling.LeaseLeft(job.deadline, now) >= minimumLeft(job.lease) {
			return job, late
		}
		late = append(late, job)
	}
	return nil, late
}

// shyFor is how long prefetching stays off. Each new try releases some tasks, which costs them no attempt.
const shyFor = 30 * time.Second

// losesTime reports whether a job has waited for too much of its timeout, and learns from that.
func (d *dispatch) losesTime(job *Job, now time.Time) bool {
	if job.suspect || !job.losesTime(now) {
		return false
	}
	if d.running >= d.concurrency-1 { // and not because the process was slow
		d.shyUntil = now.Add(shyFor)
	}
	return true
}

// ahead returns how many tasks may wait for a handler.
func (d *dispatch) ahead() int {
	if !d.shyUntil.IsZero() {
		return 0
	}
	return d.prefetch
}

// minimumLeft is how much of its lease a task needs to start: enough for the
// first extension to arrive in time.
func minimumLeft(lease time.Duration) time.Duration { return lease / 5 }

// longestWait is how long a task may wait here before it is handed back: until its lease would have to be extended.
func longestWait(lease time.Duration) time.Duration { return untilExtension(lease) }

func (d *dispatch) dropBatch() {
	n := copy(d.batches, d.batches[1:])
	d.batches[n] = jobBatch{}
	d.batches = d.batches[:n]
}

// order is what a poller is to do. With neither tasks nor completions, it ends.
type order struct {
	tasks       int // to fetch; such a reservation ends with deliver
	piggybacked []ack
	// mayWait says that the poll may wait at the server.
	mayWait bool
}

// reserve waits until tasks should be fetched, completions need a poll, or the worker stops.
func (d *dispatch) reserve() order {
	d.mu.Lock()
	defer d.mu.Unlock()
	for !d.stopping {
		d.setPace(time.Now())
		if n := d.ask(); n > 0 {
			d.asked += n
			d.polls++
			return order{n, d.piggybacked.take(), true}
		}
		if d.piggybacked.acks != nil {
			break
		}
		d.idlePollers++
		d.room.Wait()
		d.idlePollers--
	}
	return order{piggybacked: d.piggybacked.take()}
}

// reserveFor is reserve for one of several queues, or for the only one if l is nil.
func (d *dispatch) reserveFor(l *polling.Subscription) order {
	if l == nil {
		return d.reserve()
	}
	d.mu.Lock()
	idle := l.Idle
	d.mu.Unlock()
	n := 1
	if !idle {
		n = <-l.Orders
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stopping {
		return order{}
	}
	d.polls++
	return order{tasks: n, mayWait: idle}
}

// space returns how many more tasks are worth a poll now.
func (d *dispatch) space() int {
	free := d.concurrency + d.wanted - d.running - len(d.calls) - d.waiting - d.asked
	room := free + d.ahead()
	// With no handler to wait for it, fetch when half of the store is empty: few
	// polls with many tasks.
	if room <= 0 || d.pollsPaused || d.halted.Load() || (free <= 0 && room < (d.ahead()+1)/2) {
		return 0
	}
	return room
}

// ask decides how many tasks the next poll fetches, 0 for not now.
func (d *dispatch) ask() int {
	if d.polls >= d.maxPolls || d.expectsPiggybacked() {
		return 0
	}
	room := d.space()
	// The first poll leaves some for the second, so that one waits at the server
	// while the other's answer is on its way.
	if d.polls == 0 && d.maxPolls > 1 {
		room = (room + 1) / 2
	}
	return min(room, MaxPollTasks)
}

// deliver ends a reservation and hands over what the poll brought. It returns
// false, and takes nothing, when the worker stops.
func (d *dispatch) deliver(l *polling.Subscription, reserved int, jobs []Job, now time.Time) bool {
	groups := 0
	riders := 0 // A batch that the server has formed takes one turn.
	for i := range jobs {
		if !jobs[i].removed {
			groups++
		}
		if i > 0 && jobs[i].request != nil && jobs[i].request == jobs[i-1].request {
			riders++
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	batch := jobBatch{jobs: jobs, received: now}
	if l != nil {
		reserved = d.turns.Polled(l, groups-riders)
		if d.turns.Strict {
			batch.rank = l.Rank
		}
	}
	d.asked -= reserved
	d.polls--
	if d.stopping {
		return false
	}
	d.setPace(now)
	if len(jobs) > 0 {
		at := len(d.batches)
		for at > 0 && d.batches[at-1].rank > batch.rank {
			at--
		}
		d.batches = slices.Insert(d.batches, at, batch)
		d.waiting += groups
		d.wakeHandler()
	}
	d.wakePoller() // less came than was asked for
	return true
}

// setPace looks at how fast tasks were processed lately and sets how many may
// wait: twice what is processed in a round trip, so that the next answer
// arrives while half of them are left. Slow handlers come out at none.
//
// It measures over some rounds of all handlers, since they often end together,
// or half a second.
func (d *dispatch) setPace(now time.Time) {
	if d.fixed || d.maxPrefetch == 0 {
		return
	}
	passed, count := now.Sub(d.paceAt), d.finished-d.paceCount
	enough := count >= int64(4*d.concurrency) && passed >= time.Millisecond
	if !enough && passed < paceTime {
		return
	}
	if !d.paceAt.IsZero() {
		rate := float64(count) / passed.Seconds()
		if rate > d.rate {
			d.rate = rate // up at once, down with time
		} else {
			d.rate += (rate - d.rate) * -math.Expm1(-passed.Seconds()/paceTime.Seconds())
		}
		d.countBusy(now, 0)
		d.prefetch = min(int(max(2*d.rate*d.roundTrip+0.5, d.capacity())), d.maxPrefetch)
	}
	d.paceAt, d.paceCount = now, d.finished
}

// rememberedTasks is about how many tasks the handlers' mean time covers. It is many, so that a rare slow task is not forgotten.
const rememberedTasks = 4096

// countBusy counts the time of the running handlers, before their number changes.
func (d *dispatch) countBusy(now time.Time, finished float64) {
	if now.After(d.busyAt) {
		d.busy, d.busyAt = d.busy+float64(d.running)*now.Sub(d.busyAt).Seconds(), now
	}
	d.handled += finished
	if d.handled > rememberedTasks {
		d.busy, d.handled = d.busy/2, d.handled/2
	}
}

// capacity returns how many tasks the handlers could process in two round trips if they never had to wait, but no more than they have
// processed. The rate alone would keep a worker that gets few tasks at a time from ever asking for more.
func (d *dispatch) capacity() float64 {
	return d.handled * min(1, 2*d.roundTrip*float64(d.concurrency)/max(d.busy, 1e-9))
}

// paceTime is how long it takes until the pace is known to be lower.
const paceTime = 500 * time.Millisecond

// observe is told how long a request took that waited for nothing.
func (d *dispatch) observe(took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.roundTrips++
	d.piggybacked.credit = piggybacksPerMeasure
	weight := max(0.1, 1/float64(d.roundTrips))
	d.roundTrip += (took.Seconds() - d.roundTrip) * weight
}

// overdue takes out tasks that have waited so long that another worker should
// have them.
func (d *dispatch) overdue(now time.Time) []*Job {
	d.mu.Lock()
	defer d.mu.Unlock()
	if now.After(d.shyUntil) {
		d.shyUntil = time.Time{}
	}
	keep := d.waiting
	if d.turns != nil {
		d.asked -= d.turns.Expire(now)
		keep = d.ahead() + max(d.concurrency-d.running, 0)
		defer d.wakePoller()
	}
	return d.sweep(func(batch *jobBatch, job *Job) bool {
		waited := now.Sub(batch.received)
		keep--
		return d.losesTime(job, now) || waited >= longestWait(job.lease) || keep < 0 && waited >= surplusWait
	})
}

// surplusWait is how long a task waits that the poll of an idle queue has brought to a worker without room.
const surplusWait = 250 * time.Millisecond

// remove takes out the tasks for which is returns true, with their whole groups.
func (d *dispatch) remove(is func(*Job) bool) []*Job {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.sweep(func(_ *jobBatch, job *Job) bool {
		for job != nil && !is(job) {
			job = job.next
		}
		return job != nil
	})
}

// each calls f for each task that waits.
func (d *dispatch) each(f func(*Job)) {
	d.remove(func(job *Job) bool { f(job); return false })
}

// sweep takes out the tasks for which is returns true. Others have pointers into the batches, so they are only marked.
func (d *dispatch) sweep(is func(*jobBatch, *Job) bool) (out []*Job) {
	for b := range d.batches {
		batch := &d.batches[b]
		for i := range batch.jobs {
			if job := &batch.jobs[i]; !job.removed && is(batch, job) {
				job.removed = true
				out = append(out, job)
			}
		}
	}
	if len(out) > 0 {
		d.waiting -= len(out)
		if d.waiting == 0 {
			d.batches = nil
		}
		d.wakePoller()
	}
	return out
}

// stop ends all waits.
func (d *dispatch) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.turns != nil && !d.stopping {
		for _, l := range d.turns.Subscriptions {
			close(l.Orders)
		}
	}
	d.stopping = true
	d.work.Broadcast()
	d.room.Broadcast()
}

func (d *dispatch) stopped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stopping
}

// drain takes out all tasks that did not start.
func (d *dispatch) drain() []*Job { return d.remove(func(*Job) bool { return true }) }

type dispatchNumbers struct{ running, waiting, polls int }

func (d *dispatch) numbers() dispatchNumbers {
	d.mu.Lock()
	defer d.mu.Unlock()
	return dispatchNumbers{d.running, d.waiting, d.polls}
}
