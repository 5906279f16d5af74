package backup

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// MinRate is the lowest limit in bytes per second. Below it, the pause after one message would look like a frozen peer.
	MinRate = 64 << 10
	// maxCatchUp is how much lost time a throttle makes up for. It is short, because it is bursts that clients notice.
	maxCatchUp = 5 * time.Millisecond
)

// Throttle limits the rate of rows.
type Throttle struct {
	// BytesPerSecond is 0 for no limit.
	BytesPerSecond int64
	next           time.Time
}

// Wait returns when n more bytes have had their time.
func (t *Throttle) Wait(ctx context.Context, n int) error {
	if t.BytesPerSecond > 0 {
		if earliest := time.Now().Add(-maxCatchUp); t.next.Before(earliest) {
			t.next = earliest
		}
		t.next = t.next.Add(time.Duration(float64(n) / float64(t.BytesPerSecond) * float64(time.Second)))
		// A single large row must not cause a long silence. The next pauses make up for it.
		pace.Sleep(ctx, min(time.Until(t.next), callTime))
	}
	return ctx.Err()
}
