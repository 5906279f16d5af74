package pace

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/switchyard-dev/switchyard/retry"
)

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Jitter returns a random duration from d/2 to d, so that callers that failed together do not
// return together.
func Jitter(d time.Duration) time.Duration {
	p := Jittered(d, d)
	return p.Next()
}

// Pause steps through the pauses of a retry.Backoff. It is not safe for concurrent use.
type Pause struct {
	backoff  retry.Backoff
	failures int
}

// Doubling returns the pauses of retry.Doubling.
func Doubling(first, longest time.Duration) Pause {
	return Pause{backoff: retry.Doubling(first, longest)}
}

// Jittered is like Doubling, but half of each pause is random.
func Jittered(first, longest time.Duration) Pause {
	p := Doubling(first, longest)
	p.backoff.Jitter = 0.5
	return p
}

// Sleep waits for the next pause. It returns false if ctx ends first.
func (p *Pause) Sleep(ctx context.Context) bool { return Sleep(ctx, p.Next()) }

// Next returns the next pause, for a caller that waits for something else at the same time.
func (p *Pause) Next() time.Duration {
	p.failures++
	return p.backoff.Delay(p.failures, rand.Float64())
}

// First reports whether the next pause is the first one.
func (p *Pause) First() bool { return p.failures == 0 }

// Reset makes the next pause the first again, after a success.
func (p *Pause) Reset() { p.failures = 0 }
