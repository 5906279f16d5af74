package push

import (
	"slices"
	"time"
)

// outcome is what a request says about its URL.
type outcome int

const (
	succeeded    outcome = iota
	inconclusive         // nothing, as when the task was cancelled
	unreachable          // no connection, which costs no attempt
	declined             // a 503 with Retry-After, which costs none either
	gatewayError         // a proxy has no application behind it, as with 502
	routeError           // usually the URL's fault, as with 401 or 404
	handlerError         // just as likely the task's fault, as with 500
	outcomeCount
)

// candidate is what the breaker knows of a task.
type candidate struct {
	id          string
	kind        queueKind
	addedAt     time.Duration
	retry       bool // an earlier attempt has failed
	lastAttempt bool
}

type queueKind struct{ queue, kind string }

// permit allows one request.
type permit struct {
	url   int
	epoch int // of the URL
	start time.Duration
	probe bool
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
	newest          candidate
	lastShortSnooze time.Duration
}

func newBreaker(urls, concurrency int, healthChecks bool) *breaker {
	b := &breaker{concurrency: max(concurrency, 1)}
	for range urls {
		b.urls = append(b.urls, newURLState(healthChecks))
	}
	return b
}

func (b *breaker) anyHealthy(except *urlState) bool {
	return slices.ContainsFunc(b.urls, func(u *urlState) bool { return u != except && u.ejection == nil })
}

// pick chooses a URL for a task. Without one, the task has to wait. Each permit must be passed to done.
func (b *breaker) pick(now time.Duration, c candidate) (permit, bool) {
	if !c.lastAttempt {
		b.sparesUntil = now + longestProbeInterval
	}
	healthy := b.anyHealthy(nil)
	o := offer{candidate: c, othersHealthy: healthy, spares: now < b.sparesUntil, newest: c.id == b.newest.id}
	best := -1
	for n := range b.urls {
		i := (b.next + n) % len(b.urls)
		u := b.urls[i]
		if e := u.ejection; e != nil {
			if e.startProbe(now, o) {
				return b.grant(now, i, true), true
			}
			if healthy || !e.halfOpen(now) {
				continue
			}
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
	return permit{url: url, epoch: b.urls[url].epoch, start: now, probe: probe}
}

// done takes the outcome of a request, and reports whether that has ejected or revived its URL.
func (b *breaker) done(now time.Duration, p permit, c candidate, o outcome) bool {
	u := b.urls[p.url]
	u.open--
	if c.id == b.newest.id {
		b.newest = candidate{}
	}
	switch {
	case p.epoch != u.epoch:
		// An application that shuts down still finishes its old requests.
		return false
	case o == succeeded:
		u.success(now)
	case u.ejection != nil:
		u.ejection.noteFailure(now, p, o)
	case o != inconclusive:
		u.failure(now, now-p.start, c, o, b.anyHealthy(u))
	}
	return p.epoch != u.epoch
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
	return slices.ContainsFunc(b.urls, func(u *urlState) bool { return u.ejection != nil && u.ejection.mayBeTasks() })
}

// maxWait returns how long a task waits in its slot for a URL. That sets the pace at which the worker goes through the backlog.
func (b *breaker) maxWait() time.Duration {
	if b.searching() {
		return min(time.Duration(b.concurrency)*time.Second/searchRate, MinWait)
	}
	return MinWait
}

// putBack returns the snooze of a task that has found no URL.
func (b *breaker) putBack(now time.Duration, c candidate) time.Duration {
	if b.newest.id == "" || c.addedAt > b.newest.addedAt || (c.addedAt == b.newest.addedAt && c.id > b.newest.id) {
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
		if e := u.ejection; e != nil && e.pending {
			return shortSnooze
		} else if e != nil {
			snooze = min(snooze, e.lastProbe+longestProbeInterval-now)
		}
	}
	return max(snooze, shortSnooze)
}
