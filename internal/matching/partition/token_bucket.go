package partition

import "math"

// tokenBucket limits a rate. rate tokens flow in per second, up to what flows in during one second, but at least one. A
// rate of 0 lets nothing pass. All times are on the monotonic clock.
type tokenBucket struct {
	rate   float64
	tokens float64
	at     int64 // when tokens was computed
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
func (b *tokenBucket) take() { b.tokens-- }

// full reports whether the bucket is as good as a new one, so that it can be dropped without changing the rate.
func (b *tokenBucket) full(now int64) bool {
	b.fill(now)
	return b.rate > 0 && b.tokens >= b.room()*almost
}

// setRate changes the rate from now on.
func (b *tokenBucket) setRate(rate float64, now int64) {
	if rate == b.rate {
		return
	}
	// What has flowed in so far did so at the old rate.
	b.fill(now)
	b.rate = rate
	b.tokens = min(b.tokens, b.room())
}
