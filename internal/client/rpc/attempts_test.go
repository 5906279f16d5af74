package rpc

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
	"github.com/switchyard-dev/switchyard/retry"
)

func TestAttempts_aGoodPollResetsTheBackoff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := &Client{Options: Options{Backoff: retry.Doubling(1, 100)}}
		tries := c.Attempts("poll")
		for _, pause := range []time.Duration{0, 1, 2, 4, 0, 1} {
			began := time.Now()
			tries.NextPoll()
			require.True(t, tries.Polled(t.Context(), nil, pause > 0))
			require.Equal(t, pause, time.Since(began))
		}
	})
}
