package store

import (
	"context"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Mode says which member of a replica set answers a read. It is an option of
// all methods that read. Only Master guarantees current data; with the others,
// a read can miss recent writes, even some that an earlier read has seen. See
// [Client.Sync].
type Mode int

// These are the modes of a read.
const (
	// Master reads from the master, and waits for one if there is none. The read
	// sees every write that completed before it began. This is the default.
	Master Mode = iota
	// PreferMaster reads from the master or, while that cannot be reached, from
	// the nearest replica. It is callro in vshard.
	PreferMaster
	// Balanced spreads reads over all members by their load. It is callbro.
	Balanced
	// PreferReplica reads from the nearest replica, or from the master if none
	// answers. It is callre.
	PreferReplica
	// BalancedReplicas spreads reads over the replicas by their load, and uses the
	// master if none answers. It is callbre.
	BalancedReplicas
	// Leased is like PreferReplica, but sees every write that completed at least
	// 500 ms before it began, by the replica's clock. The replica holds a lease
	// for that, which it renews in the background while there are reads. Without
	// a majority, reads fail once the lease has expired.
	Leased
)

var modes = [...]router.Mode{
	Master: router.CallMR, PreferMaster: router.CallRO, Balanced: router.CallBRO, PreferReplica: router.CallRE, BalancedReplicas: router.CallBRE,
	Leased: router.CallLR,
}

// RequestID is an option of [Client.Call] that makes a write take effect at
// most once. It has 1 to 128 bytes and should be unique, such as an order number
// or the result of crypto/rand.Text.
//
// The client then retries the write if its outcome is unknown, for up to five
// minutes. Any client can also repeat the call: for [RequestRetention] after it
// has succeeded, it returns the first result and changes nothing. This holds
// across restarts, changes of master, moves and a doubling of bucket_count. A
// function that has failed is not remembered, and runs again.
//
// Using an ID again with the same key, but another function or other arguments,
// causes [RequestIDUsed]. The result can have up to 4 MiB. A bucket accepts
// 256 MiB of IDs and results in ten minutes; beyond that, calls fail with
// [Overloaded].
type RequestID string

// RequestRetention is how long a [RequestID] is remembered at least, according
// to the clocks of the masters.
const RequestRetention = 10 * time.Minute

// CallOption is an option of a call: a [Mode], a [RequestID], [ForKey] or
// [ForBucket]. An option that does not apply to a method causes
// [InvalidArguments].
type CallOption interface{ apply(*call) error }

// call is what kind of call is made, and its options.
type call struct {
	write, keyed, mapped bool

	mode     router.Mode
	id       RequestID
	identity identity
	targets  []target
}

func (c *call) with(options []CallOption) error {
	if c.mode = router.CallMR; c.write {
		c.mode = router.CallRW
	}
	for _, o := range options {
		if o == nil {
			return newError(InvalidArguments, "an option is nil")
		}
		if err := o.apply(c); err != nil {
			return err
		}
	}
	return nil
}

func (m Mode) apply(c *call) error {
	switch {
	case m < 0 || int(m) >= len(modes):
		return newError(InvalidArguments, "%d is not a mode", m)
	case !c.write:
		c.mode = modes[m]
	case m != Master:
		return newError(InvalidArguments, "only the master can write; leave out the mode")
	}
	return nil
}

func (id RequestID) apply(c *call) error {
	if !c.write || !c.keyed {
		return newError(InvalidArguments, "a request ID is only for writes with a sharding key")
	}
	if id == "" || len(id) > storage.MaxRequestID {
		return newError(InvalidArguments, "the request ID has %d bytes; use 1 to %d", len(id), storage.MaxRequestID)
	}
	c.id = id
	return nil
}

// Call runs a write function on the bucket of a key and returns its result.
// When it returns, a majority of the replica set has stored the changes. If the
// outcome of a write is unknown, the error is [OutcomeUnknown]; it is only
// retried if it has a [RequestID]. Do not change args after Call has returned
// because ctx ended.
func (c *Client) Call(ctx context.Context, key ShardingKey, function string, args []byte, options ...CallOption) (result []byte, err error) {
	o := call{write: true, keyed: true}
	if err := o.with(options); err != nil {
		return nil, err
	}
	if o.id == "" {
		return c.callKey(ctx, key, true, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
			return r.Call(ctx, b, o.mode, function, args)
		})
	}
	ctx, cancel := c.within(ctx)
	defer cancel()
	// A retry must not come so late that the first attempt is forgotten.
	ctx, cancel = context.WithTimeout(ctx, storage.RequestRetention/2)
	defer cancel()
	function, args = storage.Envelope{Function: function, Args: args, RequestID: string(o.id), Hash: key.hash, Identity: o.identity}.Encode()
	return c.CallIdempotent(ctx, key, function, args)
}

// CallIdempotent is like Call, for write functions that can take effect more
// than once without harm. It is retried if the outcome of an attempt is
// unknown, without the cost of storing a [RequestID].
func (c *Client) CallIdempotent(ctx context.Context, key ShardingKey, function string, args []byte) (result []byte, err error) {
	var unknown error
	result, err = c.callKey(ctx, key, true, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
		result, err := r.CallIdempotent(ctx, b, function, args)
		// The router has given up, but the call can go on after the next look at the cluster.
		if e, ok := err.(*shard.Error); ok && e.Code == shard.OutcomeUnknown && outdated(e.Err) {
			unknown, err = err, e.Err
		}
		return result, err
	})
	if err != nil && unknown != nil {
		return nil, newError(OutcomeUnknown, "%w; then: %v", unknown, err)
	}
	return result, err
}

// Read runs a read function on the bucket of a key and returns its result.
// Unless a [Mode] says otherwise, the function sees every write that completed
// before Read was called.
func (c *Client) Read(ctx context.Context, key ShardingKey, function string, args []byte, options ...CallOption) (result []byte, err error) {
	o := call{keyed: true}
	if err := o.with(options); err != nil {
		return nil, err
	}
	return c.callKey(ctx, key, false, func(ctx context.Context, r *router.Router, b shard.BucketID) ([]byte, error) {
		return r.Call(ctx, b, o.mode, function, args)
	})
}

func (c *Client) callKey(ctx context.Context, key ShardingKey, write bool, call func(context.Context, *router.Router, shard.BucketID) ([]byte, error)) (result []byte, err error) {
	if _, err := key.Hash(); err != nil {
		return nil, withCode(err, write)
	}
	err = c.do(ctx, func(ctx context.Context, r *router.Router) error {
		b, err := key.bucket(r.BucketCount())
		if err == nil {
			result, err = call(ctx, r, b)
		}
		return err
	})
	return result, withCode(err, write)
}

// CallSet runs a [SetWriteFunc] on one replica set, over the buckets that it has
// at that moment, which may be none. Errors are as for Call. The client waits
// for a replica set that it does not know, and then fails with
// [InvalidArguments].
func (c *Client) CallSet(ctx context.Context, replicaSet, function string, args []byte) ([]byte, error) {
	return c.callSet(ctx, call{write: true}, replicaSet, function, args, nil)
}

// ReadSet is like CallSet, for a [SetReadFunc]. It accepts a [Mode].
func (c *Client) ReadSet(ctx context.Context, replicaSet, function string, args []byte, options ...CallOption) ([]byte, error) {
	return c.callSet(ctx, call{}, replicaSet, function, args, options)
}

func (c *Client) callSet(ctx context.Context, o call, replicaSet, function string, args []byte, options []CallOption) (result []byte, err error) {
	if err := o.with(options); err != nil {
		return nil, err
	}
	err = c.do(ctx, func(ctx context.Context, r *router.Router) (err error) {
		result, err = r.CallSet(ctx, replicaSet, o.mode, function, args)
		return err
	})
	return result, withCode(err, o.write)
}

// Sync waits until all members of the replica sets that have buckets have
// applied every write that completed before the call. Reads in any [Mode] then
// see these writes. If a member is still down or behind when the time runs out,
// the error is [Unavailable] and names it.
func (c *Client) Sync(ctx context.Context) error {
	return withCode(c.do(ctx, func(ctx context.Context, r *router.Router) error { return r.Sync(ctx) }), false)
}
