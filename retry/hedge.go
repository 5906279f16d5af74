package retry

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"
)

// HedgeConfig determines when a backup request is sent, which is a second
// attempt while the first one is still in progress. Use it only for idempotent
// requests.
type HedgeConfig struct {
	// MaxExtraLoad is the maximum share of requests that get a backup, between
	// 0 and 1. A request gets one if it takes longer than all but this share of
	// requests.
	MaxExtraLoad float64
	// Tune, if not nil, changes MaxExtraLoad while the client runs. It is called at
	// each Refresh, and must be safe for concurrent use. 0 stops backups, and values
	// out of range are ignored. After a change, the budget of backups starts empty.
	Tune func() float64
	// MinDelay is the shortest time before a backup is sent. The default is 1
	// ms.
	MinDelay time.Duration
	// MaxDelay is the longest time. No backups are sent while the latency
	// percentile is at least this high. The default is 2 s.
	MaxDelay time.Duration
	// Refresh is the time between updates of the delay. The default is 3 s.
	Refresh time.Duration
	// Window is the length of a window in which latencies are collected. The
	// last three windows are used. The default is 10 s.
	Window time.Duration
	// MinSamples is the number of latencies that must be known before the first
	// backup is sent. By default, it is large enough for MaxExtraLoad to
	// correspond to one request, and at least 20.
	MinSamples int
	// BlindStart behaves as Finagle does after the start: from Refresh until
	// the first Window has ended, the delay is MinDelay, and only the budget
	// limits backups.
	BlindStart bool
}

func (c HedgeConfig) withDefaults() HedgeConfig {
	if c.MinDelay == 0 {
		c.MinDelay = time.Millisecond
	}
	if c.MaxDelay == 0 {
		c.MaxDelay = 2 * time.Second
	}
	if c.Refresh == 0 {
		c.Refresh = 3 * time.Second
	}
	if c.Window == 0 {
		c.Window = 10 * time.Second
	}
	if c.MinSamples == 0 {
		c.MinSamples = max(20, int(min(math.Ceil(1/c.MaxExtraLoad), math.MaxInt32)))
	}
	return c
}

// Check returns an error that names the first field that is out of range, or
// nil.
func (c HedgeConfig) Check() error {
	if !(c.MaxExtraLoad > 0 && c.MaxExtraLoad < 1) {
		return fmt.Errorf("retry: hedge max extra load is %v; it must be above 0 and below 1", c.MaxExtraLoad)
	}
	c = c.withDefaults()
	switch {
	case c.MinDelay < 0:
		return fmt.Errorf("retry: hedge min delay is %v; it must not be negative", c.MinDelay)
	case c.MaxDelay <= c.MinDelay:
		return fmt.Errorf("retry: hedge max delay is %v; it must be more than min delay %v", c.MaxDelay, c.MinDelay)
	case c.Refresh < time.Millisecond || c.Refresh > time.Hour:
		return fmt.Errorf("retry: hedge refresh is %v; it must be between 1ms and 1h", c.Refresh)
	case c.Window < time.Millisecond || c.Window > time.Hour:
		return fmt.Errorf("retry: hedge window is %v; it must be between 1ms and 1h", c.Window)
	case c.MinSamples < 0:
		return fmt.Errorf("retry: hedge min samples is %d; it must not be negative", c.MinSamples)
	}
	return nil
}

// NoHedge is the delay if no backup should be sent.
const NoHedge time.Duration = math.MaxInt64

// Hedger decides when a request gets a backup. It is safe for concurrent use.
// All methods take the time since a fixed moment.
type Hedger struct {
	config  HedgeConfig
	own     atomic.Pointer[extraLoad]
	client  *Budget
	latency *Digest
	delay   atomic.Int64
	next    atomic.Int64 // when the delay is computed again
	learned atomic.Bool  // the delay rests on samples
}

// NewHedger creates a Hedger that starts at now. Backups use their own budget,
// which allows MaxExtraLoad, and also the budget of the client, which can be
// nil.
func NewHedger(c HedgeConfig, client *Budget, now time.Duration) (*Hedger, error) {
	if err := c.Check(); err != nil {
		return nil, err
	}
	c = c.withDefaults()
	if client == nil {
		client = InfiniteBudget()
	}
	latency, err := NewDigest(c.Window)
	if err != nil {
		return nil, err
	}
	latency.started = now
	h := &Hedger{config: c, client: client, latency: latency}
	h.allow(c.MaxExtraLoad)
	h.delay.Store(int64(NoHedge))
	h.next.Store(int64(now + c.Refresh))
	return h, nil
}

// extraLoad is the share of requests that may get a backup, and the budget that enforces it.
type extraLoad struct {
	*Budget
	share float64
}

// allow sets the extra load, unless it is unchanged or out of range.
func (h *Hedger) allow(share float64) {
	if old := h.own.Load(); share >= 1 || old != nil && old.share == share {
		return
	}
	if b, err := NewBudget(BudgetConfig{TTL: 10 * time.Second, Share: share}); err == nil {
		h.own.Store(&extraLoad{b, share})
	}
}

// Begin starts a request and returns the time until its backup is due, or
// NoHedge.
func (h *Hedger) Begin(now time.Duration) time.Duration {
	h.own.Load().Deposit(now)
	h.refresh(now)
	return time.Duration(h.delay.Load())
}

// Delay returns how long a request that starts now waits for its backup.
func (h *Hedger) Delay() time.Duration { return time.Duration(h.delay.Load()) }

// refresh computes the delay when it is due.
func (h *Hedger) refresh(now time.Duration) {
	next := h.next.Load()
	if int64(now) < next || !h.next.CompareAndSwap(next, int64(now+h.config.Refresh)) {
		return
	}
	if h.config.Tune != nil {
		h.allow(h.config.Tune())
	}
	q := 1 - h.own.Load().share
	delay, known := h.latency.Quantile(now, q, !h.config.BlindStart)
	switch {
	case q == 1:
		delay = NoHedge
	case !h.config.BlindStart && known < h.config.MinSamples:
		// Too few: what was learned before stays. A client that had a quiet half
		// minute is not a new one.
		return
	case digestCell(delay) >= digestCell(h.config.MaxDelay):
		delay = NoHedge
	default:
		delay = max(delay, h.config.MinDelay)
	}
	h.learned.Store(true)
	h.delay.Store(int64(delay))
}

// Send reports whether a backup can be sent now, and subtracts it from the
// budgets.
func (h *Hedger) Send(now time.Duration) bool {
	if !h.own.Load().Withdraw(now) {
		return false
	}
	if !h.client.Withdraw(now) {
		h.own.Load().Return(now)
		return false
	}
	return true
}

// Record adds the latency of an attempt. Record successes, timeouts, and
// attempts that were cancelled because another one succeeded. Do not record
// other failures, because quick failures would shorten the delay.
func (h *Hedger) Record(now, latency time.Duration) {
	h.latency.Record(now, min(latency, h.config.MaxDelay))
	if !h.config.BlindStart && !h.learned.Load() && h.latency.Count(now, true) >= h.config.MinSamples {
		// The first delay is due as soon as enough is known.
		h.next.Store(int64(now))
	}
}
