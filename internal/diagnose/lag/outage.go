package lag

import (
	"slices"
	"time"
)

const (
	// leastPatience is the shortest time without a completion that counts as a stall, and patientRuns how many usual run
	// times it takes otherwise. firstPatience is that time while no run time is known.
	leastPatience, firstPatience = 10 * time.Second, 30 * time.Second
	patientRuns                  = 3
	// aftermath is how long after the start of the last lost minute the rates may still cover a part of the outage: that
	// minute, the one in which the outage ended, and the 30 s of State.Recent.
	aftermath = 150 * time.Second
	// doubt is the number of slow minutes after which more workers are wanted.
	doubt = 3
)

// lastCompletion returns the index of the last minute in which a task was completed, or -1.
func (q *queue) lastCompletion() int {
	i := len(q.minutes) - 1
	for i >= 0 && q.minutes[i].Completed == 0 {
		i--
	}
	return i
}

// quiet returns a lower bound for the time since the last completion.
func (q *queue) quiet() time.Duration {
	if q.Recent.Completed > 0 {
		return q.Quiet
	}
	last := q.lastCompletion()
	if last < 0 {
		least := max(q.LongestRun, q.Quiet)
		if first := slices.IndexFunc(q.minutes, func(m Minute) bool { return m.Busy > 0 }); first >= 0 {
			// Tasks have been waiting since then, but a task cannot be late before there was a worker.
			began := q.Now.Sub(q.minutes[first].Start)
			least = max(least, began-time.Minute, min(began, q.Age))
		}
		return least
	}
	// The partitions know the exact time, unless the one that completed the last task has been reloaded since.
	most := q.Now.Sub(q.minutes[last].Start)
	if q.Quiet > 0 && q.Quiet <= most {
		return q.Quiet
	}
	return max(most-time.Minute, time.Duration(q.Recent.Seconds)*time.Second)
}

// inVain reports whether attempts have failed, or lost their leases or workers, since the last task was completed.
func (q *queue) inVain() bool {
	if q.Recent.Completed > 0 {
		return false
	}
	last := q.lastCompletion()
	failed := func(m Minute) bool { return m.Failed > 0 }
	if q.Recent.Failed > 0 || slices.ContainsFunc(q.minutes[last+1:], failed) {
		return true
	}
	// Tasks that kill their workers must not call forever more of them, however long their leases are.
	if q.Silent.Tasks > 0 && q.Silent.For <= q.quiet()+leastPatience {
		return true
	}
	// Within a minute the order is not known. If the queue has been empty since, the failures were not the end of it.
	return last >= 0 && failed(q.minutes[last]) && q.Ready > 0 && q.Now.Add(-q.Age).Before(q.minutes[last].Start.Add(2*time.Minute))
}

// findStall finds out whether workers hold tasks without completing any.
func (q *queue) findStall() {
	q.vain = q.inVain()
	// Workers whose attempts have just timed out may be seen before they have the next tasks, and those whose leases have
	// expired may hang on. One that asks for a task does neither.
	// Workers that put their tasks back hold them only briefly, but get no further than those that hang.
	releasing := q.Released >= few && q.Workers > 0 && q.Ready+q.Leased+q.Delayed > 0
	if !releasing && q.Leased == 0 && (q.Workers == 0 || !q.waiting || q.Recent.Failed == 0 && (!q.vain || q.Free > 0)) {
		return
	}
	places := max(float64(q.Leased+q.Free)/float64(max(q.Workers, 1)), 1)
	if q.seen.Completed > 0 && q.seen.Busy > 0 {
		q.runTime = places * q.seen.Busy / q.seen.Completed
	} else if q.Recent.Completed > 0 {
		q.runTime = float64(max(q.Leased, 1)) * q.Recent.Seconds / q.Recent.Completed
	}
	// A queue that was idle has completed nothing either, so only the time with tasks counts. Attempts that time out are
	// replaced by young ones.
	holding := q.LongestRun
	if q.Recent.Failed > 0 {
		holding += time.Duration(q.Recent.Seconds) * time.Second
	}
	if (q.vain || releasing) && q.Ready > 0 {
		holding = max(holding, q.Age)
	}
	if releasing {
		holding = max(holding, q.busyFor())
	}
	q.silence = min(q.quiet(), holding)
	if q.runTime == 0 {
		q.unproven, q.stalled = q.waiting, (q.waiting || releasing) && q.silence >= firstPatience
	} else {
		q.stalled = q.silence >= leastPatience && q.silence.Seconds() >= patientRuns*q.runTime
	}
	q.PutBack = releasing && q.stalled
}

// busyFor returns a lower bound for how long workers have been busy in every minute.
func (q *queue) busyFor() time.Duration {
	first := len(q.minutes)
	for first > 0 && q.minutes[first-1].Busy > 0 {
		first--
	}
	if first == len(q.minutes) {
		return 0
	}
	return q.Now.Sub(q.minutes[first].Start) - time.Minute
}

// mostlyPutBack reports whether workers have started releasing most of their tasks. Some handlers always snooze a task
// several times before completing it. That is normal, and shows as a throughput that was never higher.
func (q *queue) mostlyPutBack() bool {
	if q.Released < enough || q.Released <= 2*q.Recent.Completed || q.Workers == 0 {
		return false
	}
	last := latest(q.minutes, q.Now.Add(-memory), func(w Work) bool { return w.Seconds >= q.Recent.Seconds })
	return slices.ContainsFunc(q.minutes, func(m Minute) bool {
		return m.Completed >= enough && m.Busy > 0 && last.perSecond(last.Busy)*m.Completed/m.Busy > 3*q.Recent.perSecond(q.Recent.Completed)
	})
}

// lostMinutes returns a bit for each minute of an outage: most attempts failed, or nothing completed when earlier minutes
// predicted several completions.
func lostMinutes(minutes []Minute) (lost uint64) {
	var usual float64
	for i := range minutes {
		m := &minutes[i]
		// Long tasks that end together predict nothing. They show as a preceding minute that is busy without completions.
		steady := i > 0 && minutes[i-1].Completed >= few || m.Completed >= enough && (i == 0 || minutes[i-1].Busy == 0)
		switch {
		case m.Failed >= 3 && (m.Failed > m.Completed || usual*m.Busy > 3*attempts(m.Work)), m.Completed == 0 && (usual*m.Busy >= few || m.Failed > 0):
			lost |= 1 << i
		case m.Completed == 0 && m.Ready > 0 && i > 0 && (lost&(1<<(i-1)) != 0 || minutes[i-1].Failed > 0):
			// The workers hang on without their leases.
			lost |= 1 << i
		case m.Failed >= 3 && i > 1 && lost&(1<<(i-2)) != 0 && minutes[i-2].Completed == 0:
			// The last leases of an outage expire some time after its end.
			lost |= 1 << i
		case steady && m.Completed >= few && m.Busy > 0:
			usual = m.Completed / m.Busy
		}
	}
	return lost
}

// findAchieved finds the latest work that shows what a worker can do. That is remembered for as long as the history, so
// that a queue which was scaled to zero gets the right number at once.
func (q *queue) findAchieved() {
	minutes := q.minutes[max(len(q.minutes)-60, 0):]
	lost := lostMinutes(minutes)
	// The minutes in which an outage began and ended are spoiled too, but are better than nothing.
	spoiled := lost | lost<<1 | lost>>1
	clean := true
	for _, skip := range [...]uint64{spoiled, lost, 0} {
		if q.seen = lastWork(minutes, skip); q.seen.Completed >= enough || lost == 0 {
			break
		}
		clean = false
	}
	// An outage that is too short to lose a minute spoils one or two, and only ever makes them look worse.
	// If the workers are getting faster again, the search goes back a little further.
	present, reach := q.Recent.perSecond(q.Recent.Completed)/float64(max(q.Workers, 1)), doubt
	for i, n := len(minutes)-1, 0; i >= 0 && n < reach; i-- {
		if m := &minutes[i]; spoiled&(1<<i) == 0 && m.Completed > 0 && m.Busy > 0 {
			if n < doubt && present > 2*m.Completed/m.Busy {
				reach = doubt + 2
			}
			if n++; m.Completed >= enough && (i == 0 || minutes[i-1].Completed > 0 || minutes[i-1].Busy == 0) {
				q.best = max(q.best, m.Completed/m.Busy)
			}
		}
	}
	// If tasks took minutes and now turn over within seconds, they were hanging, even though no usual run time was known
	// yet.
	turnover := q.Recent.Completed >= max(2*float64(q.Leased+q.Free), few)
	for i := len(minutes) - 1; i >= 0 && q.Now.Sub(minutes[i].Start) < aftermath; i-- {
		m := &minutes[i]
		if lost&(1<<i) != 0 && !clean || lost == 0 && m.Busy > 0 && m.Completed == 0 && m.Seconds >= 60 && turnover {
			q.recovering = q.Recent.Completed > 0
		}
	}
}

// lastWork sums the newest minutes until they have enough completions. It passes over those that have a bit in skip.
func lastWork(minutes []Minute, skip uint64) (seen Work) {
	for i := len(minutes) - 1; i >= 0; i-- {
		m := &minutes[i]
		// Minutes without a completion count towards the tasks that ended after them, and so the newest do not count.
		if skip&(1<<i) != 0 || seen.Completed == 0 && m.Completed == 0 {
			continue
		}
		if seen.Busy > 0 && seen.Seconds >= 60 && seen.Completed >= enough && (m.Completed > 0 || m.Busy == 0) {
			break
		}
		seen.add(m.Work)
	}
	return seen
}

// workersBefore returns how many workers the queue had before its attempts began to fail or to hang. ok is false if the
// history does not show that.
func (q *queue) workersBefore() (n int, ok bool) {
	good := len(q.minutes) - 1
	bad := func(m *Minute) bool { return m.Completed == 0 || m.Failed > attempts(m.Work)/5 }
	for q.recovering && good >= 0 && !bad(&q.minutes[good]) {
		good--
	}
	total, failed := q.stalled || q.vain || q.failShare == 1 || q.Workers == 0 || q.Quiet >= leastPatience, -1
	for ; good >= 0 && bad(&q.minutes[good]); good-- {
		m := &q.minutes[good]
		if total = total || m.Completed == 0 && m.Busy > 0; m.Failed > 0 {
			failed = good
		}
	}
	switch {
	case total && good > 0 && q.minutes[good-1].Completed > 0:
		// The outage may have begun in the last good minute, so the one before it tells more.
		return q.minutes[good-1].Workers, true
	case total && good >= 0:
		return q.minutes[good].Workers, true
	case failed >= 0:
		return max(q.minutes[failed].Workers, q.minutes[max(failed-1, 0)].Workers), true
	}
	return 0, false
}
