package push

import (
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/net/circuit"
)

// patience is longer than that of a limit, because each worker ejects for itself, and health checks can tell an outage sooner.
const patience = 10 * time.Second

// permit allows one request to a URL.
type permit struct {
	circuit.Permit
	url int
}

// urlState is what the breaker knows of a URL.
type urlState struct {
	*circuit.Target
	open int // requests
}

// breaker is a circuit breaker over all URLs. It decides where a task goes, or that it waits. It does no I/O, reads no clock, and
// is not safe for concurrent use.
type breaker struct {
	urls        []*urlState
	concurrency int
	next        int // the URL that wins a tie
	// sparesUntil is how long tasks with attempts to spare are taken to be in the queue.
	sparesUntil time.Duration
	// newest is the youngest task that has been put back. When it returns, it is the end of the backlog.
	newest          circuit.Candidate
	lastShortSnooze time.Duration
}

func newBreaker(urls, concurrency int, healthChecks bool) *breaker {
	b := &breaker{concurrency: max(concurrency, 1)}
	for range urls {
		b.urls = append(b.urls, &urlState{Target: circuit.NewTarget(healthChecks, patience)})
	}
	return b
}

func (b *breaker) anyHealthy(except *urlState) bool {
	return slices.ContainsFunc(b.urls, func(u *urlState) bool { return u != except && u.Healthy() })
}

// pick chooses a URL for a task. Without one, the task has to wait. Each permit must be passed to done.
func (b *breaker) pick(now time.Duration, c circuit.Candidate) (permit, bool) {
	if !c.LastAttempt {
		b.sparesUntil = now + circuit.LongestProbeInterval
	}
	healthy := b.anyHealthy(nil)
	o := circuit.Offer{Candidate: c, OthersHealthy: healthy, Spares: now < b.sparesUntil, Newest: c.ID == b.newest.ID}
	best := -1
	for n := range b.urls {
		i := (b.next + n) % len(b.urls)
		u := b.urls[i]
		if u.StartProbe(now, o) {
			return b.grant(now, i, true), true
		}
		if !u.Healthy() && (healthy || !u.HalfOpen(now)) {
			continue
		}
		if best < 0 || u.open < b.urls[best].open {
			best = i
		}
	}
	if best < 0 {
		return permit{}, false
	}
	return b.grant(now, best, false), true
}

func (b *breaker) grant(now time.Duration, url int, probe bool) permit {
	b.next = url + 1
	b.urls[url].open++
	return permit{circuit.Permit{Epoch: b.urls[url].Epoch(), Start: now, Probe: probe}, url}
}

// done takes the outcome of a request, and reports whether that has ejected or revived its URL.
func (b *breaker) done(now time.Duration, p permit, c circuit.Candidate, o circuit.Outcome) bool {
	u := b.urls[p.url]
	u.open--
	if c.ID == b.newest.ID {
		b.newest = circuit.Candidate{}
	}
	return u.Done(now, p.Permit, c, o, b.anyHealthy(u))
}

const (
	// searchRate is how many tasks are put back per second while those at the front of the queue may be what fails.
	searchRate = 200
	// The range of a snooze.
	shortSnooze = 250 * time.Millisecond
	longSnooze  = 3 * time.Second
)

// searching reports whether tasks further back in the queue might succeed.
func (b *breaker) searching() bool {
	return slices.ContainsFunc(b.urls, func(u *urlState) bool { return u.MayBeTasks() })
}

// maxWait returns how long a task waits in its slot for a URL. That sets the pace at which the worker goes through the backlog.
func (b *breaker) maxWait() time.Duration {
	if b.searching() {
		return min(time.Duration(b.concurrency)*time.Second/searchRate, MinWait)
	}
	return MinWait
}

// putBack returns the snooze of a task that has found no URL.
func (b *breaker) putBack(now time.Duration, c circuit.Candidate) time.Duration {
	if b.newest.ID == "" || c.AddedAt > b.newest.AddedAt || (c.AddedAt == b.newest.AddedAt && c.ID > b.newest.ID) {
		b.newest = c
	}
	// Some tasks return soon, so that the next probe has one.
	if !b.searching() || now-b.lastShortSnooze >= shortSnooze {
		b.lastShortSnooze = now
		return shortSnooze
	}
	// The others make way for tasks of a lower priority, but are back in time for a recovery.
	snooze := longSnooze
	for _, u := range b.urls {
		if u.Healthy() {
			continue
		}
		lastProbe, pending := u.LastProbe()
		if pending {
			return shortSnooze
		}
		snooze = min(snooze, lastProbe+circuit.LongestProbeInterval-now)
	}
	return max(snooze, shortSnooze)
}
