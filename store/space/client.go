package space

import (
	"context"
	"iter"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/spaces/crud"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/store"
)

// With returns the space with options for its calls: a [store.Mode] for reads, which may then
// miss recent writes, or a [store.RequestID] for one write, which is then retried instead of
// failing with [store.OutcomeUnknown]. A program with another version of the schema can repeat the
// write, and gets the first result, as long as the fields that only one of them knows are zero.
func (s *Space[T]) With(options ...store.CallOption) *Space[T] {
	return &Space[T]{s.format, slices.Concat(s.options, options)}
}

// Get returns the row with a primary key, or [ErrNotFound]. It sees every write that completed
// before it was called.
func (s *Space[T]) Get(ctx context.Context, c *store.Client, key ...any) (T, error) {
	return s.do(ctx, c, operation{verb: table.Get, key: key})
}

// Insert adds a row. Like all writes, it fails with [ErrDuplicate] if another row has one of its
// unique keys.
func (s *Space[T]) Insert(ctx context.Context, c *store.Client, row T) error {
	_, err := s.do(ctx, c, operation{verb: table.Insert, row: row})
	return err
}

// Replace adds a row, or overwrites the one with its primary key. Fields of later versions keep
// their values.
func (s *Space[T]) Replace(ctx context.Context, c *store.Client, row T) error {
	_, err := s.do(ctx, c, operation{verb: table.Replace, row: row})
	return err
}

// Update applies changes atomically and returns the new row, or [ErrNotFound]. A primary key of
// several fields is an []any.
func (s *Space[T]) Update(ctx context.Context, c *store.Client, key any, changes ...Change) (T, error) {
	return s.do(ctx, c, operation{verb: table.Update, key: []any{key}, changes: changes})
}

// Upsert adds a row, or applies the changes to the one that has its primary key. It returns the
// row that is stored afterwards.
func (s *Space[T]) Upsert(ctx context.Context, c *store.Client, row T, changes ...Change) (T, error) {
	return s.do(ctx, c, operation{verb: table.Upsert, row: row, changes: changes})
}

// Delete deletes the row with a primary key and returns it, or [ErrNotFound].
func (s *Space[T]) Delete(ctx context.Context, c *store.Client, key ...any) (T, error) {
	return s.do(ctx, c, operation{verb: table.Delete, key: key})
}

func (s *Space[T]) do(ctx context.Context, c *store.Client, op operation) (none T, err error) {
	q, err := s.format.request(op)
	if err != nil {
		return none, err
	}
	row, err := crud.Do(ctx, c, s.format.def, q, s.options)
	if err != nil || row == nil {
		return none, err
	}
	return decodeRow[T](s.format, row)
}

// Select returns one page of a query over the whole cluster, in the order of its index.
//
// A page sees every write that completed before Select was called, but it is no snapshot: buckets
// and pages are read at different moments. A row whose key in the index stays the same is
// returned exactly once, even while buckets move or are split. A row whose key changes between two
// pages may be missed or returned again.
func (s *Space[T]) Select(ctx context.Context, c *store.Client, query Query) (none Page[T], err error) {
	f := s.format
	q, err := f.declaredQuery(query)
	if err != nil {
		return none, err
	}
	parts, err := s.fetch(ctx, c, q)
	if err != nil {
		return none, err
	}
	return decodePage[T](f, q, parts...)
}

func (s *Space[T]) fetch(ctx context.Context, c *store.Client, q table.Query) ([]table.Page, error) {
	key, ok := s.format.fixedKey(q.Where)
	if !ok {
		return crud.SelectAll(ctx, c, q, s.options)
	}
	hash, err := s.format.hash(key)
	if err != nil {
		return nil, err
	}
	page, err := crud.SelectOne(ctx, c, hash, q, s.options)
	return []table.Page{page}, err
}

// All iterates over the rows of a query, and calls [Space.Select] for one page after the other.
// An error ends the iteration.
func (s *Space[T]) All(ctx context.Context, c *store.Client, q Query) iter.Seq2[T, error] {
	return paginate(q, func(q Query) (Page[T], error) { return s.Select(ctx, c, q) })
}

// Count returns how many rows [Space.All] would return, without transferring them. The query must
// have no Limit. The nodes examine the same rows as for All, MaxExamined at a time, so choose an
// Index that suits the conditions. Only ctx limits the duration. Like Select, it is no snapshot.
func (s *Space[T]) Count(ctx context.Context, c *store.Client, query Query) (int, error) {
	if query.Limit != 0 {
		return 0, invalid("a query for Count must have no Limit")
	}
	q, err := s.format.declaredQuery(query)
	if err != nil {
		return 0, err
	}
	key, ok := s.format.fixedKey(q.Where)
	if !ok {
		return crud.CountAll(ctx, c, q, s.options)
	}
	hash, err := s.format.hash(key)
	if err != nil {
		return 0, err
	}
	return crud.CountOne(ctx, c, hash, q, s.options)
}
