package matchingtest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// InBubble runs a test in virtual time. The engine keeps timers and channels in pools.
func InBubble(t *testing.T, test func(*testing.T)) { bubble.WithEmptyPools(t, test) }

// TimelessFixture is NewFixture without its deadline, which virtual time would soon pass.
func TimelessFixture(t *testing.T, o matching.Options) *Fixture {
	o.AutoCreateQueues = true
	WithoutLog(&o)
	e, err := matching.New(o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, e.Stop(context.Background())) })
	return &Fixture{t, e, e.Queues, t.Context()}
}

// MortalNode dies in the middle of its work: one of its writes gets no answer, and none after it arrives.
type MortalNode struct {
	*Fixture
	WritesLeft atomic.Int64
}

func NewMortalNode(t *testing.T, store *router.Router, r *Ring, i int, lastArrives bool) *MortalNode {
	n := &MortalNode{}
	n.Fixture = TimelessFixture(t, matching.Options{Router: store, Peers: PeersOf{Ring: r, Self: i}, Owns: func(id routing.Partition) bool {
		return n.WritesLeft.Load() > 0 && r.OwnerOf(id) == i
	}})
	write, killed := n.Write, errors.New("the node was killed")
	n.Write = func(b shard.BucketID, args []byte, done func([]byte, error)) {
		switch left := n.WritesLeft.Add(-1); {
		case left > 0:
			write(b, args, done)
		case left == 0 && lastArrives:
			write(b, args, func([]byte, error) { done(nil, killed) })
		default:
			done(nil, killed)
		}
	}
	n.WritesLeft.Store(1 << 60)
	r.Mu.Lock()
	defer r.Mu.Unlock()
	r.Engines[i] = n.Engine
	return n
}
