package budget

import (
	"sync"
	"sync/atomic"
	"time"
)

// Account is the budget of a connection. It is safe for concurrent use. A nil account has no limits.
type Account struct {
	pool       *Pool
	address    string
	disconnect func()
	resumeAt   atomic.Int64 // the end of a pause, as a duration since the pool was created; 0 for none
	turns      turnBytes    // under the lock of the pool's turns

	mu     sync.Mutex
	used   [kinds]amount
	began  map[int64]int // tick → the number of unfinished transfers that began in it
	owner  string
	closed bool

	kept      int64 // the part of the transfers that has no timeout
	keptSince int64 // a tick
}

// SetOwner says whose connection this is. Accounts without an owner count as those of a single one.
func (a *Account) SetOwner(owner string) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	kept := a.kept
	a.addKept(-kept)
	a.owner = owner
	a.addKept(kept)
}

// Reservation is memory that counts against an account until it is released. The zero value holds nothing. It is not safe for
// concurrent use.
type Reservation struct {
	account  *Account
	kind     kind
	bytes    amount
	began    int64
	kept     bool // see Keep
	reserved bool // see Reserve
	lingers  bool // see Linger
}

// Work holds n bytes for a call in progress, or returns OVERLOADED.
func (a *Account) Work(n int) (Reservation, error) { return a.take(work, int64(n)) }

// Linger is Work for a call that lasts as long as its client likes. All of those together get half of the node's share.
func (a *Account) Linger(n int) (Reservation, error) {
	h, err := a.Work(n)
	if h.account == nil {
		return h, err
	}
	h.lingers = true
	if all := a.pool.lingering.Add(h.bytes.node); all > max(a.pool.node.share/2, h.bytes.node) {
		h.Release()
		return h, a.pool.node.refuse()
	}
	return h, nil
}

// Receive holds n bytes for a request that is about to be read, or counts them as waste and returns OVERLOADED. A small one is
// never refused. Owners that hold far more than this one lose connections to make room.
func (a *Account) Receive(n int) (h Reservation, err error) {
	if a != nil && n > Small {
		a.pool.displaceFor(a, int64(n))
		if h, err = a.take(transfer, int64(n)); err != nil {
			a.Waste(n)
		}
		return h, err
	}
	a.Charge(&h, n)
	return h, nil
}

// Respond holds n bytes for a large response that can still be withdrawn, or returns OVERLOADED. It makes room like Receive, but a
// refusal counts as a single one, because the client did not choose the size.
func (a *Account) Respond(n int) (h Reservation, err error) {
	if a == nil {
		return h, nil
	}
	a.pool.displaceFor(a, int64(n))
	if h, err = a.take(transfer, int64(n)); err != nil {
		a.Waste(0)
	}
	return h, err
}

func (a *Account) take(k kind, n int64) (Reservation, error) {
	if a == nil || n == 0 {
		return Reservation{}, nil
	}
	h, full := a.tryTake(k, n, false)
	if full != nil {
		return h, full.refuse()
	}
	return h, nil
}

// tryTake holds n bytes, or returns the limit that has no room for them.
func (a *Account) tryTake(k kind, n int64, reserve bool) (Reservation, *limit) {
	p := a.pool
	bytes := p.counted(n)
	ceiling := amount{p.node.ceiling(n), p.connection.ceiling(n)}
	if reserve {
		ceiling = amount{p.node.reserveCeiling(), p.connection.reserveCeiling()}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed || a.used[k].connection+bytes.connection > ceiling.connection {
		return Reservation{}, &p.connection
	}
	for {
		used := p.used[k].Load()
		if used+bytes.node > ceiling.node {
			if k == transfer {
				p.crowded.Store(true)
			}
			return Reservation{}, &p.node
		}
		if p.used[k].CompareAndSwap(used, used+bytes.node) {
			break
		}
	}
	h := Reservation{kind: k}
	a.add(&h, bytes)
	return h, nil
}

// Charge adds n bytes that cannot be refused, such as a response, to h, which is a transfer of this account or holds nothing. If
// that exceeds a budget, this connection or slower ones are closed.
func (a *Account) Charge(h *Reservation, n int) {
	if a == nil || n == 0 {
		return
	}
	p := a.pool
	bytes := p.counted(int64(n))
	a.mu.Lock()
	if a.closed {
		a.mu.Unlock()
		return
	}
	a.add(h, bytes)
	own, all := a.used[transfer].connection, p.used[transfer].Add(bytes.node)
	a.mu.Unlock()
	if own > p.connection.share {
		a.evict(causeMemory)
	} else if all > p.node.share {
		p.makeRoom()
	}
}

// add adds n bytes to h. Its caller holds the lock.
func (a *Account) add(h *Reservation, n amount) {
	if h.kept {
		a.addKept(n.node)
	} else if h.account == nil && h.kind == transfer {
		h.began = a.pool.now.Load()
		a.began[h.began]++
	}
	h.account = a
	h.bytes.add(n)
	a.used[h.kind].add(n)
}

// Release gives the memory back. Afterwards, h holds nothing.
func (h *Reservation) Release() {
	a := h.account
	if a == nil {
		return
	}
	if h.reserved {
		a.pool.turns.release(h)
		return
	}
	if h.lingers {
		a.pool.lingering.Add(-h.bytes.node)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if h.kept && !a.closed {
		a.addKept(-h.bytes.node)
	}
	if h.kind == transfer && !h.kept {
		if a.began[h.began]--; a.began[h.began] == 0 {
			delete(a.began, h.began)
		}
	}
	if h.kind == work || !a.closed {
		a.used[h.kind].add(amount{-h.bytes.node, -h.bytes.connection})
		a.pool.used[h.kind].Add(-h.bytes.node)
	}
	*h = Reservation{}
}

// Close gives back the memory of all transfers, which were a waste, and reports whether the account was open. Work counts until it
// is released, because calls can outlive their connection.
func (a *Account) Close() bool {
	if a == nil {
		return false
	}
	a.pool.mu.Lock()
	delete(a.pool.accounts, a)
	a.pool.mu.Unlock()
	a.mu.Lock()
	defer a.mu.Unlock()
	open := !a.closed
	if abandoned := a.used[transfer].node; abandoned > Small {
		a.Waste(int(abandoned))
	}
	a.pool.used[transfer].Add(-a.used[transfer].node)
	a.addKept(-a.kept)
	a.closed, a.used[transfer] = true, amount{}
	return open
}

func (a *Account) evict(cause string) {
	if !a.Close() {
		return
	}
	p := a.pool
	p.closed.WithLabelValues(cause).Inc()
	a.disconnect()
	if now, quiet := p.now.Load(), p.quiet.Load(); now >= quiet && p.quiet.CompareAndSwap(quiet, now+int64(time.Minute/tick)) {
		p.logger.Warn("closed the connection of a client that sends or reads too slowly", "address", a.address, "cause", cause)
	}
}
