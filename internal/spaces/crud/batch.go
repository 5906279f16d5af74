package crud

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/spaces/storehook"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
	"github.com/switchyard-dev/switchyard/store"
)

// item is a request and its position in a batch.
type item struct {
	Position int
	Request  table.Request
}

// outcome is what became of an item. Error is empty if it was written.
type outcome struct {
	Position int
	Error    string
}

// WriteMany carries out requests in the order of their positions, with one call to each replica
// set. It returns the errors of those that have failed.
func WriteMany(ctx context.Context, c *store.Client, requests map[int]table.Request, options []store.CallOption) map[int]error {
	if len(requests) == 0 {
		return nil // a map call without keys would go to all buckets
	}
	options = slices.Clone(options)
	for _, i := range slices.Sorted(maps.Keys(requests)) {
		options = append(options, store.ForKey(keyOf(requests[i].Row.Hash), tuple.Marshal(item{i, requests[i]})))
	}
	count := c.BucketCount()
	sets, err := c.MapCallSets(ctx, fnWriteMany, nil, options...)
	outcomes, unreadable := results[[]outcome](sets, nil)
	if unreadable != nil {
		err = errors.Join(store.OutcomeUnknown, unreadable)
	}
	// Across a doubling, the numbers of buckets are ambiguous, so a row gets the errors of all.
	partly, byBucket := errors.AsType[*store.MapError](err)
	byBucket = byBucket && c.BucketCount() == count
	failed := map[int]error{}
	for i, q := range requests {
		if failed[i] = err; byBucket {
			failed[i] = partly.Failed[store.Bucket(shard.BucketOf(q.Row.Hash, uint32(count)))]
		}
	}
	for _, o := range slices.Concat(outcomes...) {
		if o.Error == "" {
			delete(failed, o.Position)
		} else {
			failed[o.Position] = received{errors.New(o.Error), kindFromText(o.Error)}
		}
	}
	return failed
}

func writeMany(catalog *table.Catalog, txs []store.Tx) (all []outcome, _ error) {
	for _, tx := range txs {
		for _, args := range tx.BucketArgs() {
			it, err := tuple.Unmarshal[item](args)
			if err != nil {
				return nil, err
			}
			o := outcome{Position: it.Position}
			if _, err := catalog.Do(storehook.Tx(tx), it.Request); err != nil {
				if kindOf(err) == nil {
					return nil, err
				}
				o.Error = err.Error()
			}
			all = append(all, o)
		}
	}
	return all, nil
}
