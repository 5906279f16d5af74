package store

import (
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// BucketCount returns the number of buckets, which can be doubled while the
// client runs.
func (c *Client) BucketCount() int {
	r, _ := c.current()
	return int(r.BucketCount())
}

// ReplicaSets returns the names of the replica sets that the client knows, in
// alphabetical order.
func (c *Client) ReplicaSets() []string {
	r, _ := c.current()
	return slices.Sorted(slices.Values(r.RouteAll()))
}

// Route returns the replica set to which the client would send a call on a
// bucket, and whether it knows one. It does not ask the cluster; see Discover.
func (c *Client) Route(b Bucket) (replicaSet string, ok bool) {
	r, _ := c.current()
	replicaSet, err := r.Route(shard.BucketID(b))
	return replicaSet, err == nil
}

// SetDiscovery says whether the client follows the moves that masters announce,
// which is the default. Without discovery, its routes change only when a call
// misses its bucket, or by Discover. Calls succeed either way, and the client
// always follows masters and members.
func (c *Client) SetDiscovery(on bool) {
	c.mu.Lock()
	missed := on && c.undiscovering
	c.undiscovering = !on
	c.route.SetDiscovery(on)
	c.mu.Unlock()
	if missed {
		c.background(func(ctx context.Context) {
			for c.Discover(ctx) != nil && pace.Sleep(ctx, lookEvery) {
			}
		})
	}
}

// Discover asks all replica sets once which buckets they have. If some do not
// answer within 2 s, it keeps the answers of the others and returns
// [Unavailable].
func (c *Client) Discover(ctx context.Context) error {
	return withCode(c.do(ctx, func(ctx context.Context, r *router.Router) error { return r.Discover(ctx) }), false)
}

// BucketEvent says that the client has found a bucket on another replica set.
type BucketEvent struct {
	// Bucket is the bucket.
	Bucket Bucket
	// From and To are names of replica sets. From is empty in the first event of
	// a bucket, and otherwise the To of its last event.
	From, To string
}

// OnBucketEvent calls fn with the place of every bucket, and then whenever one
// has moved, until stop is called or the client is closed. fn runs on one
// goroutine of its own and can use the client, except for Close, which waits for
// it. stop does not wait. If fn is slow, nothing piles up: several moves of a
// bucket become one event, or none if it has returned.
func (c *Client) OnBucketEvent(fn func(BucketEvent)) (stop func()) {
	return c.background(func(ctx context.Context) {
		told := map[Bucket]string{}
		for fn != nil && ctx.Err() == nil {
			r, looked := c.current()
			rerouted := r.Rerouted()
			for b := Bucket(1); uint32(b) <= r.BucketCount() && ctx.Err() == nil; b++ {
				if to, err := r.Route(shard.BucketID(b)); err == nil && to != told[b] {
					fn(BucketEvent{b, told[b], to})
					told[b] = to
				}
			}
			select {
			case <-rerouted:
			case <-looked:
			case <-ctx.Done():
			}
		}
	})
}

// OnBucketEvent calls fn on this node, master or not, with every bucket that it
// has, and then whenever one changes its state or begins a move. Use it to fill
// and drop caches. The states are those of docs/sharding.md, such as "ACTIVE",
// and "ABSENT" once the rows are deleted.
//
// fn runs on one goroutine of its own, after the change. It can miss states that
// pass quickly, but always gets the latest. A node that stops waits for it.
func (f *Functions) OnBucketEvent(fn func(b Bucket, state string)) {
	if fn == nil {
		panic("store: the function of OnBucketEvent is nil")
	}
	f.registry.OnBucketState(func(b shard.BucketID, state shard.State) { fn(Bucket(b), state.String()) })
}
