package matchingtest

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// Fixture is an engine over a real store.
type Fixture struct {
	testing.TB
	*matching.Engine
	// Queues is the client in front of the engine. Unlike the engine's own, it can be replaced while that runs.
	*fanout.Queues
	Ctx context.Context
}

func NewFixture(t testing.TB, r *router.Router, change func(*matching.Options)) *Fixture {
	t.Helper()
	o := matching.Options{Router: r, AutoCreateQueues: true, Partitions: 1}
	if change != nil {
		change(&o)
	}
	e, err := matching.New(o)
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	f := &Fixture{t, e, e.Queues, ctx}
	t.Cleanup(func() {
		// A long test outlives ctx.
		stop, stopped := context.WithTimeout(context.Background(), time.Minute)
		defer stopped()
		require.NoError(t, e.Stop(stop))
		cancel()
	})
	return f
}

// WallAhead and bothAhead shift the wall clock of an engine, or both of its clocks, by some nanoseconds.
func WallAhead(by *atomic.Int64) func(*background.Node) {
	return func(n *background.Node) { n.Now = func() int64 { return time.Now().UnixNano() + by.Load() } }
}

func WithoutLog(o *matching.Options) { o.Logger = slog.New(slog.DiscardHandler) }
