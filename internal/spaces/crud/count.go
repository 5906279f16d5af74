package crud

import (
	"context"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// CountOne counts the matches in the bucket of a sharding key's hash.
func CountOne(ctx context.Context, c *store.Client, hash uint32, q table.Query, options []store.CallOption) (n int, _ error) {
	q.CountOnly = true
	for {
		page, err := SelectOne(ctx, c, hash, q, options)
		if err != nil {
			return 0, err
		}
		if n, q.After = n+page.Count, page.Next; q.After == nil {
			return n, nil
		}
	}
}

// CountAll counts the matches in all buckets.
func CountAll(ctx context.Context, c *store.Client, q table.Query, options []store.CallOption) (int, error) {
	q.CountOnly = true
	for {
		before := c.BucketCount()
		n, err := countBuckets(ctx, c, q, options)
		if err != nil {
			return 0, err
		}
		// After a doubling, the numbers of the unfinished buckets stand for only half of their rows.
		if c.BucketCount() == before {
			return n, nil
		}
	}
}

// countBuckets continues each group of buckets from its own position, wherever they have moved.
func countBuckets(ctx context.Context, c *store.Client, q table.Query, options []store.CallOption) (int, error) {
	modes := slices.DeleteFunc(slices.Clone(options), func(o store.CallOption) bool { _, ok := o.(store.Mode); return !ok })
	g, ctx := errgroup.WithContext(ctx)
	var total atomic.Int64
	var count func(table.Query, []store.CallOption) error
	count = func(q table.Query, options []store.CallOption) error {
		sets, err := c.MapReadSets(ctx, fnSelectAll, tuple.Marshal(q), options...)
		pages, err := results[table.Page](sets, err)
		if err != nil {
			return err
		}
		for i, page := range pages {
			if total.Add(int64(page.Count)); page.Next == nil {
				continue
			}
			rest, targets := q, slices.Clone(modes)
			rest.After = page.Next
			for _, b := range sets[i].Buckets {
				targets = append(targets, store.ForBucket(b))
			}
			g.Go(func() error { return count(rest, targets) })
		}
		return nil
	}
	g.Go(func() error { return count(q, options) })
	err := g.Wait()
	return int(total.Load()), err
}
