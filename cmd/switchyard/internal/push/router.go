package push

import (
	"context"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/net/circuit"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// pickInterval is how often a waiting task asks for a URL.
	pickInterval = 50 * time.Millisecond
	// waitShare is the share of its timeout that a task may lose while it waits.
	waitShare = 10
	// promptPerSecond is how many tasks go back without waiting. Nothing merges into a leased task, and otherwise a short backlog would
	// be leased nearly all the time.
	promptPerSecond = 50
)

// router gives the breaker a clock and a lock.
type router struct {
	origin  time.Time
	mu      sync.Mutex
	breaker *breaker
	// prompt counts the tasks that have not waited in the second since promptSince.
	prompt      int
	promptSince time.Duration
}

func (r *router) now() time.Duration { return time.Since(r.origin) }

func (r *router) candidate(job *switchyard.Job) circuit.Candidate {
	return circuit.Candidate{
		ID:          job.ID,
		Kind:        circuit.QueueKind{Queue: job.Queue, Kind: job.Kind},
		AddedAt:     job.AddedAt.Sub(r.origin),
		Retry:       job.Attempt > 1,
		LastAttempt: job.LastAttempt(),
	}
}

// await waits a short while for a URL, for a task that has had its slot since start.
func (r *router) await(ctx context.Context, c circuit.Candidate, start time.Time) (permit, bool) {
	for ctx.Err() == nil {
		r.mu.Lock()
		p, ok := r.breaker.pick(r.now(), c)
		wait := r.breaker.maxWait()
		if !ok && r.skipsWait() {
			wait = 0
		}
		r.mu.Unlock()
		if ok {
			return p, true
		}
		if deadline, ok := ctx.Deadline(); ok {
			wait = min(wait, deadline.Sub(start)/waitShare)
		}
		left := wait - time.Since(start)
		if left <= 0 {
			break
		}
		pace.Sleep(ctx, min(left, pickInterval))
	}
	return permit{}, false
}

// skipsWait needs mu.
func (r *router) skipsWait() bool {
	if now := r.now(); now-r.promptSince >= time.Second {
		r.promptSince = now
		r.prompt = 0
	}
	r.prompt++
	return r.prompt <= promptPerSecond
}

func (r *router) done(p permit, c circuit.Candidate, o circuit.Outcome) (changed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.breaker.done(r.now(), p, c, o)
}

func (r *router) putBack(c circuit.Candidate) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.breaker.putBack(r.now(), c)
}

func (r *router) status(url int) (up bool, open int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.breaker.urls[url]
	return u.Healthy(), u.open
}

func (r *router) anyHealthy() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.breaker.anyHealthy(nil)
}

// setHealth reports whether the ejection of that epoch still lasts.
func (r *router) setHealth(url, epoch int, h circuit.Health) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	u := r.breaker.urls[url]
	if u.Epoch() != epoch {
		return false
	}
	u.SetHealth(h)
	return true
}
