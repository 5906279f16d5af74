package retry

import (
	"fmt"
	"math"
	"sync"
	"time"
)

// BudgetConfig determines how many requests can be retried. Start with
// [DefaultBudget]; zero values have no defaults.
type BudgetConfig struct {
	// TTL is how long the deposit of a request is valid: 1 s to 60 s.
	TTL time.Duration
	// MinPerSecond is the reserve: the number of retries that are allowed each
	// second regardless of the number of requests. It is 0 to 1,000,000.
	MinPerSecond int
	// Share is the number of retries that each request adds to the budget, from
	// 0 to 1000. With 0.2, there can be 20 % more attempts than requests.
	Share float64
	// BurstReserve makes the reserve behave as in Finagle. It is then a single
	// amount of TTL × MinPerSecond, which is restored TTL after it was spent,
	// and the balance can be negative. A single outage can use it up
	// immediately, and leave nothing for the rest of the TTL.
	//
	// By default, the reserve refills steadily and holds at most the amount for
	// one second, and the balance is never negative.
	BurstReserve bool
}

// DefaultBudget allows retries for 20 % of the requests of the last 10 s, and
// 10 more per second.
func DefaultBudget() BudgetConfig {
	return BudgetConfig{TTL: 10 * time.Second, MinPerSecond: 10, Share: 0.2}
}

// Check returns an error that names the first field that is out of range, or
// nil.
func (c BudgetConfig) Check() error {
	switch {
	case c.TTL < time.Second || c.TTL > time.Minute:
		return fmt.Errorf("retry: budget ttl is %v; it must be between 1s and 60s", c.TTL)
	case c.MinPerSecond < 0 || c.MinPerSecond > 1_000_000:
		return fmt.Errorf("retry: budget min per second is %d; it must be between 0 and 1000000", c.MinPerSecond)
	case !(c.Share >= 0 && c.Share <= 1000):
		return fmt.Errorf("retry: budget share is %v; it must be between 0 and 1000", c.Share)
	}
	return nil
}

// The unit of the budget's arithmetic.
const depositTokens = 1000

// infiniteBalance is what a budget without limits says it holds.
const infiniteBalance = 100

// Budget limits retries in proportion to the number of requests. Share one
// Budget among all clients in the process that use the same servers.
//
// All methods can be called concurrently. They take the time since a fixed
// moment, which must be the same for all calls. This time can go backwards.
type Budget struct {
	deposit  int64 // tokens a request pays in
	withdraw int64 // tokens a retry costs
	infinite bool

	mu    sync.Mutex
	burst bool

	sum     slidingSum // burst
	reserve int64      // burst

	purse purse  // paced
	paced bucket // paced
}

// NewBudget creates a budget.
func NewBudget(c BudgetConfig) (*Budget, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	if c.MinPerSecond == 0 && c.Share == 0 {
		return EmptyBudget(), nil
	}
	b := &Budget{withdraw: 1, burst: c.BurstReserve}
	if c.Share > 0 {
		b.deposit = depositTokens
		// The reserve must not overflow.
		b.withdraw = int64(min(depositTokens/c.Share, math.MaxInt64/(60*1_000_000)))
	}
	perSecond := int64(c.MinPerSecond) * b.withdraw
	b.sum.slice, b.purse.slice = c.TTL/budgetSlices, c.TTL/budgetSlices
	if c.BurstReserve {
		b.reserve = int64(float64(perSecond) * c.TTL.Seconds())
	} else {
		b.paced = bucket{perSecond: perSecond, limit: perSecond, tokens: float64(perSecond)}
	}
	return b, nil
}

// EmptyBudget never allows a retry.
func EmptyBudget() *Budget { return &Budget{withdraw: 1} }

// InfiniteBudget always allows a retry. It multiplies the load on a failing
// server by the number of attempts, so use it only if something else limits
// retries.
func InfiniteBudget() *Budget { return &Budget{infinite: true} }

func (b *Budget) advance(now time.Duration) {
	if b.burst {
		b.sum.advance(now)
		return
	}
	b.purse.advance(now)
	b.paced.advance(now)
}

func (b *Budget) empty() bool {
	return b.deposit == 0 && b.reserve == 0 && b.paced.limit == 0
}

// Deposit records a request, which adds Share retries to the budget.
func (b *Budget) Deposit(now time.Duration) { b.earn(now, 1) }

// earn records a fraction of a request.
func (b *Budget) earn(now time.Duration, fraction float64) {
	tokens := int64(math.Round(fraction * float64(b.deposit)))
	if tokens == 0 {
		return
	}
	b.mu.Lock()
	b.advance(now)
	if b.burst {
		b.sum.add(tokens)
	} else {
		b.purse.add(tokens)
	}
	b.mu.Unlock()
}

// Withdraw reports whether a retry is allowed, and subtracts it from the
// budget.
func (b *Budget) Withdraw(now time.Duration) bool {
	if b.infinite || b.empty() {
		return b.infinite
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(now)
	if b.burst {
		if b.sum.sum()+b.reserve < b.withdraw {
			return false
		}
		b.sum.add(-b.withdraw)
		return true
	}
	if float64(b.purse.total)+b.paced.tokens < float64(b.withdraw) {
		return false
	}
	// What requests have earned goes first: it expires, the reserve does not.
	missing := b.purse.spend(b.withdraw)
	b.paced.tokens -= float64(missing)
	return true
}

// Return refunds a retry that was withdrawn but not made.
func (b *Budget) Return(now time.Duration) {
	if b.infinite || b.empty() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(now)
	if b.burst {
		b.sum.add(b.withdraw)
		return
	}
	if b.deposit == 0 {
		b.paced.tokens = min(b.paced.tokens+float64(b.withdraw), float64(b.paced.limit))
		return
	}
	b.purse.add(b.withdraw)
}

// Balance returns the number of retries that are currently allowed. With
// BurstReserve it can be negative. For an infinite budget it is 100.
func (b *Budget) Balance(now time.Duration) int {
	if b.infinite {
		return infiniteBalance
	}
	if b.empty() {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.advance(now)
	if b.burst {
		return int((b.sum.sum() + b.reserve) / b.withdraw)
	}
	return int((float64(b.purse.total) + b.paced.tokens) / float64(b.withdraw))
}
