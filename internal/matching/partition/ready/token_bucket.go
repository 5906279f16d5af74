package ready

import (
	"math"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
)

// tokenBucket limits a rate. rate tokens flow in per second, up to what flows in during one second, but at least one. A
// rate of 0 lets nothing pass. All times are on the monotonic clock.
type tokenBucket struct {
	rate   float64
	tokens float64
	at     int64 // when tokens was computed
	// One of these takes the place of tokens if the limit is shared among partitions; see fairness_loans.go.
	lender *allowance.Lender // at the root, once another partition has asked
	loan   *loan             // at the others
}

// newTokenBucket returns a bucket with the tokens that it had at an earlier time, and what has flowed in since.
func newTokenBucket(rate, tokens float64, since, now int64) *tokenBucket {
	b := &tokenBucket{rate: rate, tokens: tokens, at: since}
	b.fill(now)
	return b
}

// room returns the capacity. With less than one token of it, slow rates would never let a task pass.
func (b *tokenBucket) room() float64 { return max(b.rate, 1) }

func (b *tokenBucket) fill(now int64) {
	if now > b.at {
		b.tokens = min(b.room(), b.tokens+b.rate*float64(now-b.at)/1e9)
		b.at = now
	}
}

// almost is a whole token, less what rounding may lose. Without it, a bucket could be found just short of a token at
// exactly the time that it had announced.
const almost = 1 - 1e-6

// ready reports whether there is a token, and if not, when there will be one.
func (b *tokenBucket) ready(now int64) (ok bool, at int64) {
	if b.rate <= 0 {
		return false, math.MaxInt64
	}
	switch {
	case b.lender != nil:
		ok, wait := b.lender.Ready(now)
		return ok, now + int64(wait)
	case b.loan == nil:
	case b.loan.usable(now):
		return true, now
	case now < b.loan.askAt:
		return false, b.loan.askAt
	default:
		return false, math.MaxInt64
	}
	b.fill(now)
	if b.tokens >= almost {
		return true, now
	}
	wait := (1 - b.tokens) / b.rate * 1e9
	// A tiny rate must not make the sum overflow into the past.
	if wait > math.MaxInt64/4 {
		return false, math.MaxInt64
	}
	return false, now + int64(wait) + 1
}

// take uses a token that ready has reported.
func (b *tokenBucket) take() {
	switch {
	case b.lender != nil:
		b.lender.Use()
	case b.loan != nil:
		b.loan.left--
	default:
		b.tokens--
	}
}

// level returns how many tokens there are, as far as this partition knows.
func (b *tokenBucket) level(now int64) float64 {
	switch {
	case b.lender != nil:
		free, _ := b.lender.Tokens(now)
		return free
	case b.loan == nil:
		return min(b.room(), b.tokens+b.rate*time.Duration(now-b.at).Seconds())
	case b.loan.usable(now):
		return float64(b.loan.left)
	}
	return max(1-b.rate*time.Duration(max(b.loan.askAt-now, 0)).Seconds(), 0)
}

// lending returns the lender of a root's bucket.
func (b *tokenBucket) lending(now int64) *allowance.Lender {
	if b.lender == nil {
		b.lender = allowance.NewLender(now, b.rate, b.level(now))
	}
	return b.lender
}

// full reports whether the bucket is as good as a new one, so that it can be dropped without changing the rate.
func (b *tokenBucket) full(now int64) bool {
	if b.loan != nil {
		return b.loan.lent == 0 && !b.loan.asking
	}
	return b.rate > 0 && b.level(now) >= b.room()*almost
}

// setRate changes the rate from now on.
func (b *tokenBucket) setRate(rate float64, now int64) {
	if rate == b.rate {
		return
	}
	if b.lender != nil {
		b.lender.SetRate(now, rate)
	}
	if b.loan != nil {
		b.loan.askAt = 0
	}
	// What has flowed in so far did so at the old rate.
	b.fill(now)
	b.rate = rate
	b.tokens = min(b.tokens, b.room())
}
