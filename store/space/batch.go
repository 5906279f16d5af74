package space

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/spaces/crud"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/store"
)

// MaxBatch is the most rows in one call of [Space.InsertMany] or [Space.ReplaceMany]. Other writes of
// a replica set wait while it writes its share. Use slices.Chunk for more.
const MaxBatch = 1000

// BatchError says which rows of a batch have failed. The others were written. errors.Is finds the
// errors of all rows.
type BatchError struct {
	// Failed has the errors by the position of the row. With [store.OutcomeUnknown], the row may
	// have been written.
	Failed map[int]error
}

// Error returns the number of failed rows, and the error of the first.
func (e *BatchError) Error() string {
	if len(e.Failed) == 0 {
		return "no row failed"
	}
	first := slices.Min(slices.Collect(maps.Keys(e.Failed)))
	return fmt.Sprintf("%d of the rows failed; row %d: %v", len(e.Failed), first, e.Failed[first])
}

// Unwrap returns the errors of the rows, in no particular order.
func (e *BatchError) Unwrap() []error { return slices.Collect(maps.Values(e.Failed)) }

// InsertMany inserts up to [MaxBatch] rows, of 64 MiB together as they are sent, with one call to each
// replica set. Rows with the same sharding key are written in order. It is not atomic: a
// [*BatchError] lists the rows that have failed. After any other error, none was written. It takes no
// [store.RequestID].
func (s *Space[T]) InsertMany(ctx context.Context, c *store.Client, rows []T) error {
	return s.writeMany(ctx, c, table.Insert, rows)
}

// ReplaceMany is like [Space.InsertMany], but writes each row as [Space.Replace] does.
func (s *Space[T]) ReplaceMany(ctx context.Context, c *store.Client, rows []T) error {
	return s.writeMany(ctx, c, table.Replace, rows)
}

func (s *Space[T]) writeMany(ctx context.Context, c *store.Client, verb table.Verb, rows []T) error {
	if len(rows) > MaxBatch {
		return invalid("the batch has %d rows; the limit is %d", len(rows), MaxBatch)
	}
	requests, failed := map[int]table.Request{}, map[int]error{}
	for i, row := range rows {
		if q, err := s.format.request(operation{verb: verb, row: row}); err != nil {
			failed[i] = err
		} else {
			requests[i] = q
		}
	}
	if maps.Copy(failed, crud.WriteMany(ctx, c, requests, s.options)); len(failed) > 0 {
		return &BatchError{failed}
	}
	return nil
}
