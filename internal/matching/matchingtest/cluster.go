package matchingtest

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Ring says which engine of a test owns a partition; tests move partitions.
type Ring struct {
	Mu      sync.Mutex
	Place   func(routing.Partition) int
	Engines []*matching.Engine
	Far     bool // all are on other nodes
	calls   map[string]int
}

func (r *Ring) OwnerOf(id routing.Partition) int {
	r.Mu.Lock()
	defer r.Mu.Unlock()
	return r.Place(id)
}

func (r *Ring) SetOwner(fn func(routing.Partition) int) {
	r.Mu.Lock()
	r.Place = fn
	engines := r.Engines
	r.Mu.Unlock()
	for _, e := range engines {
		e.OwnershipChanged()
	}
}

// PeersOf is the ring as one engine sees it.
type PeersOf struct {
	*Ring
	Self int
}

func (p PeersOf) Owner(id routing.Partition) (v1.MatchingServiceServer, bool, error) {
	p.Mu.Lock()
	defer p.Mu.Unlock()
	n := p.Place(id)
	if n < 0 {
		return nil, false, reason.New(codes.Unavailable, reason.NotReady, nil, "nobody owns partition %v", id)
	}
	return p.Engines[n], n == p.Self && !p.Far, nil
}

// NewCluster starts engines over one store, which own all partitions by fn.
func NewCluster(t testing.TB, n int, fn func(routing.Partition) int, change func(*matching.Options)) (*Ring, []*Fixture) {
	t.Helper()
	store := NewStore(t, "")
	r := &Ring{Place: fn, calls: map[string]int{}, Engines: make([]*matching.Engine, n)}
	fs := make([]*Fixture, n)
	for i := range n {
		fs[i] = NewFixture(t, store, func(o *matching.Options) {
			o.Peers = PeersOf{Ring: r, Self: i}
			o.Owns = func(id routing.Partition) bool { return r.OwnerOf(id) == i }
			o.OwnershipDelay = time.Millisecond
			if change != nil {
				change(o)
			}
		})
		r.Mu.Lock()
		r.Engines[i] = fs[i].Engine
		r.Mu.Unlock()
	}
	return r, fs
}

func (f *Fixture) UnloadAll(queue string, partitions int32) {
	f.Helper()
	for n := range partitions {
		_, err := f.ForceUnloadPartition(f.Ctx, &v1.ForceUnloadPartitionRequest{Namespace: "default", Queue: queue, Partition: n})
		require.NoError(f, err)
	}
}

func (f *Fixture) IsLoaded(queue string, n int32) bool {
	return f.InMemory(routing.Partition{Namespace: "default", Queue: queue, Number: n})
}

// Work polls a queue with one poll at a time and completes what it gets.
func (f *Fixture) Work(ctx context.Context, queue string, max int, wait time.Duration, each func(*v1.LeasedTask)) {
	for ctx.Err() == nil {
		resp, err := f.PollTasks(ctx, PollRequest(queue, max, wait))
		if err != nil {
			if ctx.Err() == nil {
				f.Errorf("poll: %v", err)
			}
			return
		}
		for _, t := range resp.GetTasks() {
			each(t)
		}
		if len(resp.GetTasks()) > 0 && ctx.Err() == nil {
			f.Complete(queue, resp.GetTasks()...)
		}
	}
}

// mortalCluster has three nodes, of which kill lets one die in the middle of a write.
type mortalCluster struct {
	t     *testing.T
	Ring  *Ring
	Nodes [3]*MortalNode
}

func NewMortalCluster(t *testing.T) *mortalCluster {
	c := &mortalCluster{t: t, Ring: &Ring{Place: func(routing.Partition) int { return -1 }, Engines: make([]*matching.Engine, 3)}}
	store := NewStore(t, "")
	for i := range c.Nodes {
		c.Nodes[i] = NewMortalNode(t, store, c.Ring, i, true)
	}
	c.Spread(0, 3)
	return c
}

func (c *mortalCluster) Spread(first, nodes int) {
	c.Ring.SetOwner(func(id routing.Partition) int { return (first + int(id.Number)%nodes) % 3 })
}

// Kill kills the owner of the root in every other round, and else that of another partition.
func (c *mortalCluster) Kill(round int, rng *rand.Rand) {
	i := c.Ring.OwnerOf(routing.Root("default", "q").Sibling(int32(round % 2)))
	c.Nodes[i].WritesLeft.Store(1 + rng.Int64N(6))
	time.Sleep(2 * time.Second)
	require.NoError(c.t, c.Nodes[i].Stop(c.t.Context()))
	c.Spread(i+1, 2)
	time.Sleep(time.Second)
	c.Nodes[i] = NewMortalNode(c.t, c.Nodes[i].Router, c.Ring, i, rng.IntN(2) == 0)
	c.Spread(0, 3)
}
