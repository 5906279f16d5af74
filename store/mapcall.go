package store

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// SetWriteFunc is like [WriteFunc], but runs once over many buckets of a replica
// set, in ascending order. It changes all of them or none, and can write 256 MiB
// in total. All other writes of the replica set wait while it runs. A value from
// Get is valid until the next method call on any of the transactions.
type SetWriteFunc func(txs []Tx, args []byte) (result []byte, err error)

// SetReadFunc is like [ReadFunc], but runs once over many buckets of a replica
// set, in ascending order and all as of the same moment. Use it to add up or
// merge where the rows are. A value from Get is valid until the next method call
// on any of the views.
type SetReadFunc func(views []View, args []byte) (result []byte, err error)

// RegisterSet registers a function for [Client.MapCallSets] and
// [Client.CallSet]. See Register.
func (f *Functions) RegisterSet(name string, fn SetWriteFunc) {
	f.registry.RegisterSet(name, overAll(fn, newTx))
}

// RegisterSetRead registers a function for [Client.MapReadSets] and
// [Client.ReadSet]. See Register.
func (f *Functions) RegisterSetRead(name string, fn SetReadFunc) {
	f.registry.RegisterSetRead(name, overAll(fn, newView))
}

// overAll adapts a set function to the types of the storage. nil stays nil, which the registry refuses.
func overAll[Inner, Outer any](fn func([]Outer, []byte) ([]byte, error), wrap func(Inner) Outer) func([]Inner, []byte) ([]byte, error) {
	if fn == nil {
		return nil
	}
	return func(buckets []Inner, args []byte) ([]byte, error) { return fn(convertAll(buckets, wrap), args) }
}

func convertAll[From, To any](all []From, convert func(From) To) []To {
	out := make([]To, len(all))
	for i, x := range all {
		out[i] = convert(x)
	}
	return out
}

// ForKey limits a map call to the bucket of a key. Give it once for each key; a
// call without ForKey and ForBucket covers all buckets. args go only to the
// replica set of that bucket, where the function gets them from BucketArgs. All
// arguments of a call can have 64 MiB together.
func ForKey(key ShardingKey, args ...[]byte) CallOption { return target{key: &key, args: args} }

// ForBucket is like ForKey, for a bucket by its number. Prefer ForKey, because
// half of the keys get another number when bucket_count is doubled.
func ForBucket(b Bucket, args ...[]byte) CallOption { return target{bucket: b, args: args} }

// target is a bucket of a map call, by key or else by number.
type target struct {
	key    *ShardingKey
	bucket Bucket
	args   [][]byte
}

func (t target) apply(c *call) error {
	if !c.mapped {
		return newError(InvalidArguments, "ForKey and ForBucket are only for map calls")
	}
	if t.key != nil {
		if _, err := t.key.Hash(); err != nil {
			return withCode(err, false)
		}
	}
	c.targets = append(c.targets, t)
	return nil
}

// BucketArgs returns the arguments that [ForKey] and [ForBucket] have given for
// this bucket, in their order. They must not be changed or kept.
func (t Tx) BucketArgs() [][]byte { return splitArgs(t.tx.BucketArgs()) }

// BucketArgs is like [Tx.BucketArgs].
func (v View) BucketArgs() [][]byte { return splitArgs(v.view.BucketArgs()) }

// splitArgs returns the items of a list in which each one follows its length.
func splitArgs(list []byte) (all [][]byte) {
	for {
		size, n := binary.Uvarint(list)
		if n <= 0 || size > uint64(len(list)-n) {
			return all
		}
		all, list = append(all, list[n:][:size:size]), list[n:][size:]
	}
}

// SetResult is the result of one run of a set function.
type SetResult struct {
	// ReplicaSet is where the function ran.
	ReplicaSet string
	// Buckets are those that it ran over, in ascending order.
	Buckets []Bucket
	// Result is what it returned.
	Result []byte
}

// MapCall runs a write function exactly once on every bucket, or on those of
// [ForKey] and [ForBucket], and returns the results by bucket. It sends one
// request to each replica set. Buckets can move in the meantime; further
// requests follow those that have.
//
// If the error is a [*MapError], the call failed on some buckets. The results of
// the others are returned, and their changes are kept. After any other error,
// the function has not run on any bucket.
func (c *Client) MapCall(ctx context.Context, function string, args []byte, options ...CallOption) (map[Bucket][]byte, error) {
	return byBucket(c.mapCall(ctx, true, router.Map{Function: function, Args: args}, options))
}

// MapRead is like MapCall, for a read function. It also accepts a [Mode]. The
// buckets of one request are read as of the same moment, but there is no common
// moment for all replica sets. MapRead stops at the first error.
func (c *Client) MapRead(ctx context.Context, function string, args []byte, options ...CallOption) (map[Bucket][]byte, error) {
	return byBucket(c.mapCall(ctx, false, router.Map{Function: function, Args: args}, options))
}

// MapCallSets is like MapCall, for a [SetWriteFunc], which runs once on each
// replica set that has some of the buckets. It runs again for buckets that were
// changing hands, so a replica set can have several results. Each bucket is in
// exactly one.
func (c *Client) MapCallSets(ctx context.Context, function string, args []byte, options ...CallOption) ([]SetResult, error) {
	return bySet(c.mapCall(ctx, true, router.Map{Function: function, Args: args, Together: true}, options))
}

// MapReadSets is like MapRead, for a [SetReadFunc]. Its results are like those
// of MapCallSets.
func (c *Client) MapReadSets(ctx context.Context, function string, args []byte, options ...CallOption) ([]SetResult, error) {
	return bySet(c.mapCall(ctx, false, router.Map{Function: function, Args: args, Together: true}, options))
}

func byBucket(parts []router.Part, err error) (map[Bucket][]byte, error) {
	results := make(map[Bucket][]byte, len(parts))
	for _, p := range parts {
		results[Bucket(p.Buckets[0])] = p.Result
	}
	return results, err
}

func bySet(parts []router.Part, err error) ([]SetResult, error) {
	return convertAll(parts, func(p router.Part) SetResult {
		return SetResult{p.ReplicaSet, convertAll(p.Buckets, func(b shard.BucketID) Bucket { return Bucket(b) }), p.Result}
	}), err
}

func (c *Client) mapCall(ctx context.Context, write bool, m router.Map, options []CallOption) ([]router.Part, error) {
	o := call{write: write, mapped: true}
	if err := o.with(options); err != nil {
		return nil, err
	}
	m.Mode = o.mode
	p := mapProgress{targets: o.targets, failed: map[shard.BucketID]error{}}
	err := c.do(ctx, func(ctx context.Context, r *router.Router) (err error) {
		if m.Buckets, m.BucketArgs, err = p.next(r.BucketCount()); err != nil {
			return err
		}
		parts, err := r.Map(ctx, m)
		return p.record(r.BucketCount(), parts, err)
	})
	if maps.Copy(p.failed, p.left); len(p.failed) == 0 {
		return p.parts, withCode(err, write)
	}
	partly := &router.MapError{Failed: p.failed, Of: len(p.failed)}
	for _, part := range p.parts {
		partly.Of += len(part.Buckets)
	}
	return p.parts, newMapError(partly)
}

// mapProgress carries a map call across changes of the cluster that the client had missed: a new replica set, or
// a doubled bucket_count. A write must then go on with just the rows that it has not reached.
type mapProgress struct {
	targets []target
	first   uint32 // the bucket_count that ForBucket refers to
	parts   []router.Part
	failed  map[shard.BucketID]error
	// left are the buckets to try again, of count; nil until a write has been sent.
	left  map[shard.BucketID]error
	count uint32
}

// next returns the buckets of the next attempt and their arguments.
func (p *mapProgress) next(count uint32) ([]shard.BucketID, map[shard.BucketID][]byte, error) {
	p.first = cmp.Or(p.first, count)
	args := map[shard.BucketID][]byte{}
	for _, t := range p.targets {
		b, step := shard.BucketID(t.bucket), p.first
		if t.key != nil {
			var err error
			if b, err = t.key.bucket(count); err != nil {
				return nil, nil, err
			}
			step = count
		}
		if b < 1 || uint32(b) > min(step, count) {
			return nil, nil, newError(InvalidArguments, "there is no bucket %d; use 1 to %d", b, count)
		}
		for ; uint32(b) <= count; b += shard.BucketID(step) {
			list := args[b]
			for _, a := range t.args {
				list = append(binary.AppendUvarint(list, uint64(len(a))), a...)
			}
			args[b] = list
		}
	}
	buckets := []shard.BucketID{}
	for i := range count {
		_, named := args[shard.BucketID(i+1)]
		if (named || len(p.targets) == 0) && (p.left == nil || p.left[shard.BucketOf(i, p.count)] != nil) {
			buckets = append(buckets, shard.BucketID(i+1))
		}
	}
	return buckets, args, nil
}

// record takes the outcome of an attempt. It returns an error if there is something left to do.
func (p *mapProgress) record(count uint32, parts []router.Part, err error) (again error) {
	partly, ok := errors.AsType[*router.MapError](err)
	if err != nil && !ok {
		return err
	}
	p.parts, p.left, p.count = append(p.parts, parts...), map[shard.BucketID]error{}, count
	if err == nil {
		return nil
	}
	for b, err := range partly.Failed {
		if outdated(err) {
			p.left[b], again = err, err
		} else {
			p.failed[b] = err
		}
	}
	return again
}
