package clustertime

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// inVirtualTime runs a test with a clock whose machine is ahead by *wrong.
func inVirtualTime(t *testing.T, test func(t *testing.T, c *Clock, wrong *time.Duration)) {
	bubble.Test(t, func(t *testing.T) {
		var wrong time.Duration
		test(t, &Clock{Machine: func() time.Time { return time.Now().Add(wrong) }}, &wrong)
	})
}

func TestClock_showsTheTimeOfTheMachineUntilItIsSet(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *Clock, wrong *time.Duration) {
		*wrong = time.Hour
		require.Equal(t, time.Hour, time.Until(c.Now()))
		require.Zero(t, time.Until((*Clock)(nil).Now()))
	})
}

func TestClock_followsSmallStepsButNotLargeOnes(t *testing.T) {
	for step, shows := range map[time.Duration]time.Duration{Tolerance: Tolerance, -time.Second: -time.Second, time.Hour: 0, -time.Minute: 0} {
		inVirtualTime(t, func(t *testing.T, c *Clock, wrong *time.Duration) {
			c.Set(c.Read(), 0)
			*wrong = step
			time.Sleep(time.Minute)
			require.Equal(t, shows, time.Until(c.Now()))
			require.Equal(t, step, c.Read().Ahead)
		})
	}
}

func TestClock_thatIsCorrectedIgnoresTheMachine(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *Clock, wrong *time.Duration) {
		*wrong = time.Hour
		c.Set(c.Read(), time.Hour)
		*wrong = time.Second
		time.Sleep(time.Minute)
		require.Zero(t, time.Until(c.Now()))
	})
}

func TestSet_doesNotTrustAStepAfterTheReading(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, c *Clock, wrong *time.Duration) {
		r := c.Read()
		*wrong = time.Hour
		c.Set(r, 0)
		require.Zero(t, time.Until(c.Now()))
	})
}
