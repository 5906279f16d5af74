package crud

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// migrating is how many buckets of a replica set take steps at once. Other writes wait for them.
const migrating = 4

func keyOf(hash uint32) store.ShardingKey { return storehook.Key(hash).(store.ShardingKey) }

func result[T any](b []byte, err error) (none T, _ error) {
	if err != nil {
		return none, ReceiveError(err)
	}
	return tuple.Unmarshal[T](b)
}

func results[T any](sets []store.SetResult, err error) ([]T, error) {
	all := make([]T, len(sets))
	for i := 0; i < len(sets) && err == nil; i++ {
		all[i], err = tuple.Unmarshal[T](sets[i].Result)
	}
	return all, ReceiveError(err)
}

// HasBucketCalls reports whether the replica set of a key has feature.BucketCalls.
func HasBucketCalls(ctx context.Context, c *store.Client, key store.ShardingKey) (bool, error) {
	level, err := result[feature.Level](c.Read(ctx, key, fnLevel, nil))
	if errors.Is(err, store.FunctionNotFound) {
		return false, nil
	}
	return level >= feature.Sixth, err
}

// Do carries out a request. Insert and Replace return no row.
func Do(ctx context.Context, c *store.Client, space *table.Space, q table.Request, options []store.CallOption) (*table.Row, error) {
	call, fn := c.Call, fnWrite
	if q.Verb == table.Get {
		call, fn = c.Read, fnGet
	} else if len(options) > 0 {
		// A program with another version of the schema may repeat the request.
		options = append(slices.Clip(options), storehook.Identity(space.Identity(q)).(store.CallOption))
	}
	return result[*table.Row](call(ctx, keyOf(q.Row.Hash), fn, tuple.Marshal(q), options...))
}

// SelectOne returns a page from the bucket of a sharding key's hash.
func SelectOne(ctx context.Context, c *store.Client, hash uint32, q table.Query, options []store.CallOption) (table.Page, error) {
	return result[table.Page](c.Read(ctx, keyOf(hash), fnSelect, tuple.Marshal(q), options...))
}

// SelectAll returns pages that together cover each bucket once.
func SelectAll(ctx context.Context, c *store.Client, q table.Query, options []store.CallOption) ([]table.Page, error) {
	return results[table.Page](c.MapReadSets(ctx, fnSelectAll, tuple.Marshal(q), options...))
}

// Migrate takes steps until all buckets have the schema or a newer one.
func Migrate(ctx context.Context, c *store.Client, schema table.Schema) error {
	args := tuple.Marshal(tuple.Marshal(schema))
	// The first look refuses a schema before any bucket has it. The last one would notice buckets
	// that a doubling has added in the meantime.
	for {
		behind, err := results[[]store.Bucket](c.MapReadSets(ctx, fnBehind, args))
		if err != nil || len(slices.Concat(behind...)) == 0 {
			return err
		}
		// The hash 0 belongs to bucket 1, whatever bucket_count is.
		migration, err := c.CallIdempotent(ctx, keyOf(0), fnDecide, args)
		if err != nil {
			return ReceiveError(err)
		}
		g, ctx := errgroup.WithContext(ctx)
		for _, buckets := range behind {
			for share := range slices.Chunk(buckets, len(buckets)/migrating+1) {
				g.Go(func() error { return migrate(ctx, c, share, migration) })
			}
		}
		if err := g.Wait(); err != nil {
			return err
		}
	}
}

func migrate(ctx context.Context, c *store.Client, buckets []store.Bucket, args []byte) error {
	for len(buckets) > 0 {
		// The hash b-1 belongs to bucket b.
		done, err := result[bool](c.CallIdempotent(ctx, keyOf(uint32(buckets[0])-1), fnMigrate, args))
		if err != nil {
			return err
		}
		if done {
			buckets = buckets[1:]
		}
	}
	return nil
}
