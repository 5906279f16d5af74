package membership

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

func TestRejoin_hurriesForANodeThatHasJustVanished(t *testing.T) {
	const address = "10.0.0.2:7482"
	for name, c := range map[string]struct {
		key        string
		ago, pause time.Duration
	}{
		"just now":          {"b", 0, time.Second},
		"long ago":          {"b", hurryFor, defaultRejoin},
		"in an earlier run": {address, 0, defaultRejoin},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				began := time.Now()
				g := &gossip{rejoin: defaultRejoin, vanished: map[string]vanished{c.key: {address: address, at: began.Add(-c.ago)}}}
				require.True(t, g.awaitRound(t.Context(), defaultRejoin))
				require.Equal(t, c.pause, time.Since(began))
			})
		})
	}
}
