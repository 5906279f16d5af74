package matching_test

import (
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching/matchingtest"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
)

func bothAhead(by *atomic.Int64) func(*background.Node) {
	return func(n *background.Node) { matchingtest.WallAhead(by)(n); n.Monotonic = n.Now }
}

// newClient replaces the client in front of the engine by one that knows no queue yet.
func newClient(f *matchingtest.Fixture) {
	f.Helper()
	q, err := fanout.New(fanout.Options{Router: f.Router, Peers: f.Peers, Logger: f.Node.Log, AutoCreateQueues: true})
	require.NoError(f, err)
	f.Queues = q
}
