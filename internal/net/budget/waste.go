package budget

import (
	"maps"
	"sync"
	"time"
)

const (
	// refusalBytes is how many wasted bytes count as much as one refusal.
	refusalBytes = 32 << 10
	// freeDebt lets a burst of refusals pass without a pause.
	freeDebt = 2 * time.Second
	// maxPause is below the timeouts of handshakes and pings, so that a pause breaks no connection.
	maxPause = 5 * time.Second
	// maxDebtors limits the addresses that are remembered. Further ones share one debt.
	maxDebtors = 1 << 16
)

// debts has the time that each address owes for its waste. Times are those of any monotonic clock.
type debts struct {
	mu     sync.Mutex
	paidAt map[string]time.Duration
}

// add adds to the debt of an address, and returns the pause that follows from it.
func (d *debts) add(now time.Duration, address string, cost time.Duration) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.paidAt[address]; !known && len(d.paidAt) >= maxDebtors {
		address = ""
	}
	debt := min(max(d.paidAt[address]-now, 0)+cost, freeDebt+maxPause)
	if cost > 0 {
		d.paidAt[address] = now + debt
	}
	return max(debt-freeDebt, 0)
}

func (d *debts) forgetPaid(now time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.paidAt, func(_ string, paidAt time.Duration) bool { return paidAt <= now })
}

// Waste records a refusal for which the node has handled n bytes in vain. It may lead to a [Account.Pause].
func (a *Account) Waste(n int) {
	if a != nil {
		a.owe(a.pool.refusalCost * time.Duration(1+n/refusalBytes))
	}
}

func (a *Account) owe(cost time.Duration) {
	p := a.pool
	now := time.Since(p.created)
	if pause := p.debts.add(now, a.address, cost); pause > 0 {
		a.resumeAt.Store(int64(now + pause))
	}
}

// Pause returns how long the caller must wait before it reads from the connection. It returns each pause only once.
func (a *Account) Pause() time.Duration {
	if a == nil || a.resumeAt.Load() == 0 {
		return 0
	}
	pause := max(time.Duration(a.resumeAt.Swap(0))-time.Since(a.pool.created), 0)
	a.pool.paused.Add(pause.Seconds())
	return pause
}
