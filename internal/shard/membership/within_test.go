package membership

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// justOver is a context whose deadline has passed, but whose timer has not fired yet.
type justOver struct{ context.Context }

func (justOver) Deadline() (time.Time, bool) { return time.Now(), true }

func TestWithin_namesTheDeadlineBeforeItsContextHasEnded(t *testing.T) {
	err := within(justOver{t.Context()}, "leaving", func(time.Duration) error { return nil })
	require.ErrorIs(t, err, context.DeadlineExceeded)
}
