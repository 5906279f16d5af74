package backupcmd

import (
	"context"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/input"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// minRate keeps a backup from pausing for so long that the nodes give up on it.
	minRate = 64 << 10
	// maxCatchUp is how much lost time a throttle makes up for.
	maxCatchUp = 50 * time.Millisecond
)

// throttle limits bytes per second. The zero value does not.
type throttle struct {
	rate int64
	next time.Time
}

// parseRate reads the value of --rate.
func parseRate(text string) (throttle, error) {
	if input.Is(text, "unlimited") {
		return throttle{}, nil
	}
	rate, err := input.Size[int64](strings.TrimSuffix(strings.TrimSpace(text), "/s"))
	if err != nil || rate != 0 && rate < minRate {
		return throttle{}, cli.Usagef("--rate is %.40q; use a size per second of at least 64KiB, such as 32MiB, or unlimited", text)
	}
	return throttle{rate: rate}, nil
}

// wait returns when n more bytes have had their time.
func (t *throttle) wait(ctx context.Context, n int) error {
	if t.rate > 0 {
		if earliest := time.Now().Add(-maxCatchUp); t.next.Before(earliest) {
			t.next = earliest
		}
		t.next = t.next.Add(time.Duration(float64(n) / float64(t.rate) * float64(time.Second)))
		pace.Sleep(ctx, time.Until(t.next))
	}
	return ctx.Err()
}
