package budget

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
)

// kind is a kind of memory; see the package's documentation.
type kind int

const (
	transfer kind = iota
	work
	kinds
)

const (
	// shares divides a budget. Each kind gets one share, and as much again is left for garbage, because Go's heap doubles between
	// two collections.
	shares = 2 * int64(kinds)
	// tick is the unit in which the age of transfers is measured, so that calls need not read the clock.
	tick = 250 * time.Millisecond
	// crowdedTimeout replaces the timeout while requests are refused because transfers fill the node's share.
	crowdedTimeout = 2 * time.Second
	// farMore is the factor by which an owner must hold more than another to give way to it.
	farMore = 2
	// tinyTransfer is the size in bytes up to which closing a connection frees next to nothing.
	tinyTransfer = 1 << 10
)

// Why a connection is closed.
const (
	causeTimeout = "timeout"
	causeMemory  = "memory"
)

// Options configure a Pool. All are required.
type Options struct {
	// NodeBytes is the budget of all connections together, and ConnectionBytes that of each.
	NodeBytes, ConnectionBytes int64
	// Timeout is how long a transfer may take.
	Timeout time.Duration
	// RefusalsPerSecond is how many refusals an address may cause without a pause; 0 for any number.
	RefusalsPerSecond int
	// Logger is told about closed connections.
	Logger *slog.Logger
	// Registerer gets the metrics.
	Registerer prometheus.Registerer
}

// Pool is the budget of a node. It is safe for concurrent use.
type Pool struct {
	node, connection limit
	timeout          time.Duration
	logger           *slog.Logger
	closed           *prometheus.CounterVec
	paused           prometheus.Counter

	created     time.Time
	refusalCost time.Duration
	debts       debts

	used    [kinds]atomic.Int64
	now     atomic.Int64 // in ticks
	crowded atomic.Bool  // a transfer did not fit into the node's share during this tick
	quiet   atomic.Int64 // the tick until which no further closed connection is logged

	keptByUnauthenticated atomic.Int64 // see Account.Keep
	lingering             atomic.Int64 // see Account.Linger
	turns                 turns        // see Account.Reserve

	evicting sync.Mutex      // keeps two goroutines from making the same room
	searched map[string]bool // owners for whom no room could be made during this tick

	mu       sync.Mutex
	accounts map[*Account]struct{}
}

// NewPool creates a pool. Transfers time out only while Watch runs.
func NewPool(o Options) *Pool {
	p := &Pool{timeout: o.Timeout, logger: o.Logger, accounts: map[*Account]struct{}{}, searched: map[string]bool{}, created: time.Now()}
	p.debts.paidAt = map[string]time.Duration{}
	if o.RefusalsPerSecond > 0 {
		p.refusalCost = time.Second / time.Duration(o.RefusalsPerSecond)
	}
	refused := p.registerMetrics(o.Registerer)
	p.node = newLimit("node", "connections.memory_bytes", o.NodeBytes, refused)
	p.connection = newLimit("connection", "connections.memory_bytes_each", min(o.ConnectionBytes, o.NodeBytes/2), refused)
	return p
}

// Open returns the account of a new connection, which must be closed with it. disconnect closes the connection and must not
// block. A nil pool returns a nil account.
func (p *Pool) Open(address string, disconnect func()) *Account {
	if p == nil {
		return nil
	}
	a := &Account{pool: p, address: address, disconnect: disconnect, began: map[int64]int{}}
	a.owe(0) // Connecting again must not end a pause.
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accounts[a] = struct{}{}
	return a
}

// Watch closes the connections whose transfers take too long, until ctx ends.
func (p *Pool) Watch(ctx context.Context) {
	ticker := cadence.Next(tick)
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker:
			ticker = cadence.Next(tick)
		}
		p.now.Add(1)
		p.turns.retry()
		p.debts.forgetPaid(time.Since(p.created))
		p.evicting.Lock()
		clear(p.searched)
		p.evicting.Unlock()
		crowded := p.crowded.Swap(false)
		if p.used[transfer].Load() == 0 {
			continue
		}
		all, _ := p.stragglers()
		for _, s := range all {
			switch {
			case s.age > p.timeout:
				s.account.evict(causeTimeout)
			case s.age > crowdedTimeout && crowded && farMore*s.held >= all[0].held && p.used[transfer].Load() > p.node.share/4:
				s.account.evict(causeMemory)
			}
		}
	}
}

// makeRoom closes connections if transfers exceed the node's share. It frees more than necessary, so that the next
// response does not start another search.
func (p *Pool) makeRoom() {
	p.evicting.Lock()
	defer p.evicting.Unlock()
	if p.used[transfer].Load() <= p.node.share {
		return
	}
	// Transfers that begin from here on make their own room. If they counted, a flood would drive this loop to the end of the
	// list, where the owners are that hold the least.
	all, byOwner := p.stragglers()
	var listed int64
	for _, bytes := range byOwner {
		listed += bytes
	}
	for _, s := range all {
		if min(listed, p.used[transfer].Load()) <= p.node.share/8*7 {
			return
		}
		listed -= s.bytes
		s.account.evict(causeMemory)
	}
}

// displaceFor makes room for a request of n bytes, if there is none, at the expense of owners that hold far more than that of a.
// Like makeRoom, it frees more than necessary.
func (p *Pool) displaceFor(a *Account, n int64) {
	need := p.counted(n).node
	fits := func(spare int64) bool { return p.used[transfer].Load()+need+spare <= p.node.ceiling(n) }
	if fits(0) {
		return
	}
	a.mu.Lock()
	owner, closed := a.owner, a.closed
	a.mu.Unlock()
	p.evicting.Lock()
	defer p.evicting.Unlock()
	if closed || p.searched[owner] || fits(0) {
		return
	}
	all, byOwner := p.stragglers()
	for _, s := range all {
		if fits(p.node.share / 8) {
			return
		}
		if s.held <= farMore*(byOwner[owner]+need) {
			break
		}
		s.account.evict(causeMemory)
	}
	p.searched[owner] = !fits(0)
}

// straggler is a connection with transfers.
type straggler struct {
	account *Account
	age     time.Duration // of the oldest one that has a timeout
	bytes   int64
	owner   string
	held    int64 // what its owner would still hold after losing its slower connections
	keeps   bool  // see Account.Keep
	since   int64 // the tick of its oldest transfer, including those without a timeout
}

// harmless reports whether a connection holds next to nothing, and not for long. On a busy node, even a prompt client's response can be
// older than all the transfers of a flood.
func (s straggler) harmless() bool { return s.bytes <= tinyTransfer && s.age <= crowdedTimeout }

// slowestFirst is the order in which the connections of one owner give way. Harmless ones come last.
func slowestFirst(a, b straggler) int {
	switch {
	case a.harmless() == b.harmless():
		return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(b.bytes, a.bytes))
	case a.harmless():
		return 1
	default:
		return -1
	}
}

// stragglers returns the connections with transfers in the order in which they give way, and the bytes of each owner.
func (p *Pool) stragglers() (all []straggler, byOwner map[string]int64) {
	now := p.now.Load()
	p.mu.Lock()
	for a := range p.accounts {
		a.mu.Lock()
		if len(a.began) > 0 || a.kept > 0 {
			oldest := now
			for began := range a.began {
				oldest = min(oldest, began)
			}
			since := oldest
			if a.kept > 0 {
				since = min(since, a.keptSince)
			}
			all = append(all, straggler{
				account: a, age: time.Duration(now-oldest) * tick, bytes: a.used[transfer].node, owner: a.owner,
				keeps: a.kept > 0, since: since,
			})
		}
		a.mu.Unlock()
	}
	p.mu.Unlock()
	slices.SortFunc(all, slowestFirst)
	byOwner = map[string]int64{}
	for i, s := range slices.Backward(all) {
		byOwner[s.owner] += s.bytes
		all[i].held = byOwner[s.owner]
	}
	slices.SortFunc(all, func(a, b straggler) int { return cmp.Compare(b.held, a.held) })
	return all, byOwner
}
