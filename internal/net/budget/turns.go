package budget

import (
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// maxTurnWait is how long a call waits for its turn.
	maxTurnWait = 30 * time.Second
	// waiterBytes is the memory of a waiting call without its request.
	waiterBytes = 12 << 10
)

// The parts of a share for work. Reservations and their waiters stay below the ceiling of large requests, and may go above it
// when those have filled it, so neither shuts the other out.
func (l *limit) forReserved() int64    { return l.share / 5 * 2 }
func (l *limit) forWaiting() int64     { return l.share / 5 }
func (l *limit) reserveCeiling() int64 { return l.share / 8 * 7 }

// turns has the calls that wait for room for their responses. Its lock comes before that of an account.
type turns struct {
	mu sync.Mutex
	turnBytes
	flows   []*flow // those with waiters, the next to be served first
	waiters int
}

// turnBytes is what the calls of Reserve hold on a node or a connection.
type turnBytes struct{ reserved, waiting int64 }

// flow has the waiting calls of one owner to one method, in the order of their arrival.
type flow struct {
	owner, method string
	waiters       []*waiter
	bytes         int64
}

type waiter struct {
	account      *Account
	wants, holds int64
	room         Reservation
	admitted     chan struct{}
}

// Reserve holds n bytes for the response to a call whose request is held already. Few responses come near their reservation, so
// a call that does not fit waits for its turn. It returns OVERLOADED if too many are waiting, or if the wait or ctx ends.
func (a *Account) Reserve(ctx context.Context, method string, request *Reservation, n int) (Reservation, error) {
	if a == nil || n == 0 {
		return Reservation{}, nil
	}
	p := a.pool
	t := &a.pool.turns
	w := &waiter{account: a, wants: int64(n), holds: waiterBytes + request.bytes.node, admitted: make(chan struct{})}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := t.join(w, method)
	t.serve()
	if w.room.account != nil {
		return w.room, nil
	}
	full := t.overflows(l, a)
	if full == nil {
		t.mu.Unlock()
		full = w.wait(ctx)
		t.mu.Lock()
	}
	if w.room.account != nil {
		return w.room, nil
	}
	t.leave(l, slices.Index(l.waiters, w))
	t.serve() // It may have held up smaller ones.
	a.Waste(int(request.bytes.node))
	if ctx.Err() != nil {
		return Reservation{}, p.node.err
	}
	return Reservation{}, full.refuse()
}

// wait returns the limit to blame if the waiter has not been admitted.
func (w *waiter) wait(ctx context.Context) *limit {
	own, full := w.account.tryTake(work, waiterBytes, false)
	if full != nil {
		return full
	}
	defer own.Release()
	select {
	case <-w.admitted:
	case <-ctx.Done():
	case <-time.After(maxTurnWait):
	}
	return &w.account.pool.node
}

func (t *turns) join(w *waiter, method string) *flow {
	a := w.account
	a.mu.Lock()
	owner := a.owner
	a.mu.Unlock()
	i := slices.IndexFunc(t.flows, func(l *flow) bool { return l.owner == owner && l.method == method })
	if i < 0 {
		i = len(t.flows)
		t.flows = append(t.flows, &flow{owner: owner, method: method})
	}
	l := t.flows[i]
	l.waiters = append(l.waiters, w)
	l.bytes += w.holds
	a.turns.waiting += w.holds
	t.waiting += w.holds
	t.waiters++
	return l
}

func (t *turns) leave(l *flow, i int) {
	w := l.waiters[i]
	l.bytes -= w.holds
	w.account.turns.waiting -= w.holds
	t.waiting -= w.holds
	t.waiters--
	if l.waiters = slices.Delete(l.waiters, i, i+1); len(l.waiters) == 0 {
		t.flows = slices.DeleteFunc(t.flows, func(other *flow) bool { return other == l })
	}
}

// overflows returns the limit that waiters exceed, or nil. A flow must leave a quarter of the room that the others leave it.
func (t *turns) overflows(l *flow, a *Account) *limit {
	switch p := a.pool; {
	case a.turns.waiting > p.connection.forWaiting():
		return &p.connection
	case l.bytes > 3*(p.node.forWaiting()-t.waiting):
		return &p.node
	}
	return nil
}

// serve admits one call of each flow in turn. It stops at the first for which the node has no room, so that smaller ones
// cannot starve it, but passes over those that only their own connection holds up.
func (t *turns) serve() {
	for i, k := 0, 0; i < len(t.flows); {
		l := t.flows[i]
		w := l.waiters[k]
		switch t.admit(w) {
		case nil:
			t.flows = append(slices.Delete(t.flows, i, i+1), l)
			t.leave(l, k)
			k = 0
		case &w.account.pool.node:
			return
		default:
			k++
			if k == len(l.waiters) {
				i++
				k = 0
			}
		}
	}
}

// admit gives a waiter its room, or returns the limit that has none.
func (t *turns) admit(w *waiter) (full *limit) {
	a := w.account
	p := w.account.pool
	n := p.counted(w.wants)
	switch {
	case a.turns.reserved > 0 && a.turns.reserved+n.connection > p.connection.forReserved():
		return &p.connection
	case t.reserved > 0 && t.reserved+n.node > p.node.forReserved():
		return &p.node
	}
	if w.room, full = a.tryTake(work, w.wants, true); full == nil {
		w.room.reserved = true
		a.turns.reserved += n.connection
		t.reserved += n.node
		close(w.admitted)
	}
	return full
}

// release ends a reservation.
func (t *turns) release(h *Reservation) {
	t.mu.Lock()
	defer t.mu.Unlock()
	h.account.turns.reserved -= h.bytes.connection
	t.reserved -= h.bytes.node
	h.reserved = false
	h.Release()
	t.serve()
}

// retry finds the room that other work has given back, which is too frequent to look for waiters itself.
func (t *turns) retry() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.serve()
}

func (t *turns) count() float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return float64(t.waiters)
}
