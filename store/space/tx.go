package space

import (
	"iter"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/store"
)

// maxWritePages limits what All collects in a write function: 16,000 rows or about 64 MiB.
const maxWritePages = 16

// Tx gives a function the rows of one bucket; see [Space.In]. It can only be used while the
// function runs, on the goroutine of the function.
type Tx struct {
	schema  *Schema
	formats map[string]table.Ref // of the function's version
	rows    table.Reader
	writes  bool
	time    time.Time
	require func(feature string) error // nil in a read function
	bucket  store.Bucket
	scope   storage.Scope
	// keys are the hashes of the sharding keys that the function may use beyond its scope.
	keys map[uint32]bool
}

// Time returns when the master accepted the call of a write function, in UTC. It is the same on
// every member. In a read function, it is zero.
func (tx *Tx) Time() time.Time { return tx.time }

// Rows is the part of a space that is in the bucket of a function. Its methods are those of [Space],
// and see the function's own writes.
//
// A function can get and write only rows with the sharding key of its call, or under Map, with that
// of a row that it has selected. A call by bucket number allows all keys of that bucket.
// Other keys cause [ErrInvalid], and so do writes in a read function.
// Queries cover the whole bucket, which many sharding keys share: use [Eq] to select one.
type Rows[T any] struct {
	tx     *Tx
	format format
	err    error
}

// In returns the rows of the space in the bucket of a function.
func (s *Space[T]) In(tx *Tx) Rows[T] {
	f := s.format
	ref, ok := tx.formats[f.def.Name]
	if !ok || tx.schema != f.schema {
		return Rows[T]{tx: tx, err: invalid("space %s is newer than the function, or belongs to another schema", f.def.Name)}
	}
	f.ref, f.fields, f.later = ref, f.fields[:ref.Fields], f.fields[ref.Fields:]
	return Rows[T]{tx: tx, format: f}
}

// Get is like [Space.Get].
func (r Rows[T]) Get(key ...any) (T, error) { return r.do(operation{verb: table.Get, key: key}) }

// Insert is like [Space.Insert].
func (r Rows[T]) Insert(row T) error {
	_, err := r.do(operation{verb: table.Insert, row: row})
	return err
}

// Replace is like [Space.Replace].
func (r Rows[T]) Replace(row T) error {
	_, err := r.do(operation{verb: table.Replace, row: row})
	return err
}

// Update is like [Space.Update].
func (r Rows[T]) Update(key any, changes ...Change) (T, error) {
	return r.do(operation{verb: table.Update, key: []any{key}, changes: changes})
}

// Upsert is like [Space.Upsert].
func (r Rows[T]) Upsert(row T, changes ...Change) (T, error) {
	return r.do(operation{verb: table.Upsert, row: row, changes: changes})
}

// Delete is like [Space.Delete].
func (r Rows[T]) Delete(key ...any) (T, error) { return r.do(operation{verb: table.Delete, key: key}) }

func (r Rows[T]) do(op operation) (none T, err error) {
	if r.err != nil {
		return none, r.err
	}
	q, err := r.format.request(op)
	if err != nil {
		return none, err
	}
	// Another key may be in this bucket by chance, but only until bucket_count is doubled.
	if scope := r.tx.scope; !r.tx.keys[q.Row.Hash] && !scope.Allows(shard.BucketID(r.tx.bucket), q.Row.Hash) {
		if scope.BucketCount != 0 {
			return none, invalid("the row of space %s belongs in bucket %d, not %d", q.Ref.Space, shard.BucketOf(q.Row.Hash, scope.BucketCount), r.tx.bucket)
		}
		return none, invalid("the row of space %s has another sharding key than the call", q.Ref.Space)
	}
	row, err := r.tx.schema.catalog.Do(r.tx.rows, q)
	if err != nil {
		return none, err
	}
	return decodeRow[T](r.format, row)
}

// Select returns one page of a query over the bucket. Its cursor is only for use in functions.
func (r Rows[T]) Select(query Query) (none Page[T], err error) {
	if r.err != nil {
		return none, r.err
	}
	// The bucket says what the index is, because the members' declarations may differ.
	q, err := r.format.query(query, table.Index{Name: query.Index})
	if err != nil {
		return none, err
	}
	page, err := r.tx.schema.catalog.Select([]table.Reader{r.tx.rows}, q)
	if err != nil {
		return none, err
	}
	if r.tx.scope == (storage.Scope{}) {
		for _, m := range page.Matches {
			r.tx.keys[m.Row.Hash] = true
		}
	}
	return decodePage[T](r.format, q, page)
}

// All iterates over the rows of a query in the bucket. An error ends the iteration.
//
// In a write function, it reads all rows first, so the loop can change them without meeting them
// again. It fails with [ErrInvalid] if that takes more than 16 pages of up to 1,000 rows.
func (r Rows[T]) All(q Query) iter.Seq2[T, error] {
	if !r.tx.writes {
		return paginate(q, r.Select)
	}
	return func(yield func(T, error) bool) {
		var rows []T
		pages := 0
		for row, err := range paginate(q, func(q Query) (Page[T], error) {
			if pages++; pages > maxWritePages {
				return Page[T]{}, invalid("the query reads too much for a write function; set a Limit, and call the function repeatedly")
			}
			return r.Select(q)
		}) {
			if err != nil {
				yield(row, err)
				return
			}
			rows = append(rows, row)
		}
		for _, row := range rows {
			if !yield(row, nil) {
				return
			}
		}
	}
}
