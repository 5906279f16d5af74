package raftengine

import "context"

// roundQueue asks other members a question, once for all callers that wait at the same time. A caller joins
// the next round, never the one that is under way, because the answers to that one may be older than
// the call. Engine.roundsMu guards it.
type roundQueue struct {
	next    *round
	running bool
}

// round is one question to the other members. err is set before done is closed.
type round struct {
	done chan struct{}
	err  error
}

// awaitRound returns the result of a call of ask that began after this one.
func (e *Engine) awaitRound(ctx context.Context, q *roundQueue, ask func(*Engine) error) error {
	r := e.nextRound(q, ask)
	if r == nil {
		return errClosed()
	}
	select {
	case <-r.done:
		return r.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// nextRound schedules a round and returns it, or nil if the engine is closing.
func (e *Engine) nextRound(q *roundQueue, ask func(*Engine) error) *round {
	e.roundsMu.Lock()
	defer e.roundsMu.Unlock()
	// Checked under the lock that stopBackground takes: background must not grow once it is waited for.
	if e.closing.Load() {
		return nil
	}
	if q.next == nil {
		q.next = &round{done: make(chan struct{})}
	}
	if !q.running {
		q.running = true
		e.background.Add(1)
		go e.runRounds(q, ask)
	}
	return q.next
}

// runRounds runs one round after the other until none is scheduled.
func (e *Engine) runRounds(q *roundQueue, ask func(*Engine) error) {
	defer e.background.Done()
	for {
		e.roundsMu.Lock()
		r := q.next
		// From here on callers join a new round. The questions of this one are sent after they are
		// locked out.
		q.next, q.running = nil, r != nil
		e.roundsMu.Unlock()
		if r == nil {
			return
		}
		r.err = ask(e)
		close(r.done)
	}
}
