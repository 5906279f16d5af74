package space

import (
	"cmp"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"iter"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/spaces/table"
	"github.com/switchyard-dev/switchyard/internal/spaces/table/tuple"
)

const (
	defaultLimit    = 100
	defaultExamined = 10_000
	// iteratorPage is how many rows an iterator asks for at a time.
	iteratorPage = 1000
)

// Query selects rows in the order of an index. The zero value selects all by their primary keys.
type Query struct {
	// Index is the name of the index. Empty means the primary key.
	Index string
	// Where has up to 64 conditions. [Eq] on the first fields of the index, and a range or prefix on
	// the next one, reduce the rows to examine; other conditions only filter them. With Eq on all
	// fields of the sharding key, only one bucket is read.
	Where Where
	// Reverse selects in descending order.
	Reverse bool
	// Limit is the most rows to return. For Select, the default is 100 and the maximum 10,000. For
	// All, the default is no limit.
	Limit int
	// After continues a query from the Next of a page. Index and Reverse must be the same.
	After Cursor
	// MaxExamined is the most rows that each replica set examines for one page. The default is
	// 10,000 and the maximum 100,000. It also stops after examining 64 MiB or finding 4 MiB.
	MaxExamined int
}

// Cursor is a position in an index. It holds nothing on the servers, never expires, and is safe in
// URLs. It is not encrypted: it reveals the key of the last row that was examined.
type Cursor string

// Page is a part of the result of a query.
type Page[T any] struct {
	// Rows can be fewer than the limit, or none, even if more follow.
	Rows []T
	// Next is where the query continues. It is empty at the end.
	Next Cursor
	// Cost is the work that this page took.
	Cost Cost
}

// Cost is the work that a page took.
type Cost struct {
	// Calls is the number of answers that were merged: one from each replica set that was asked.
	Calls int
	// Buckets is the number of buckets that were searched, each with one seek.
	Buckets int
	// Examined is the number of rows that were read. If it is much more than Calls times the rows
	// of the page, the index does not suit the conditions.
	Examined int
}

// Where is a list of conditions, all of which must hold.
type Where []Condition

// Condition compares a field with a value, in the order that [Index] describes.
type Condition struct {
	field string
	op    table.Op
	value any
}

// Eq holds if the field equals the value.
func Eq(field string, value any) Condition { return Condition{field, table.Eq, value} }

// Ne holds if the field differs from the value.
func Ne(field string, value any) Condition { return Condition{field, table.Ne, value} }

// Lt holds if the field is less than the value.
func Lt(field string, value any) Condition { return Condition{field, table.Lt, value} }

// Le holds if the field is at most the value.
func Le(field string, value any) Condition { return Condition{field, table.Le, value} }

// Gt holds if the field is greater than the value.
func Gt(field string, value any) Condition { return Condition{field, table.Gt, value} }

// Ge holds if the field is at least the value.
func Ge(field string, value any) Condition { return Condition{field, table.Ge, value} }

// Prefix holds if the field, a string or byte slice, begins with the prefix.
func Prefix(field, prefix string) Condition { return Condition{field, table.Prefix, prefix} }

// declaredQuery encodes a query for the index as this program has declared it.
func (f format) declaredQuery(q Query) (table.Query, error) {
	x, ok := f.def.Index(q.Index)
	if !ok {
		return table.Query{}, invalid("space %s has no index %q", f.def.Name, q.Index)
	}
	return f.query(q, x)
}

func (f format) query(q Query, x table.Index) (table.Query, error) {
	out := table.Query{Ref: f.ref, Index: x, Reverse: q.Reverse, Limit: cmp.Or(q.Limit, defaultLimit), MaxExamined: cmp.Or(q.MaxExamined, defaultExamined)}
	for _, c := range q.Where {
		i, err := f.find(c.field)
		if err != nil {
			return out, err
		}
		value, err := f.encode(i, c.value, f.fields[i].Type)
		if err != nil {
			return out, err
		}
		if c.op == table.Prefix {
			value = tuple.Prefix(value)
		}
		out.Where = append(out.Where, table.Condition{Field: i, Op: c.op, Value: value})
	}
	if q.After != "" {
		b, _ := base64.RawURLEncoding.DecodeString(string(q.After)) // the comparison detects errors
		if out.After = b[min(crc32.Size, len(b)):]; cursorAt(out, out.After) != q.After {
			return out, invalid("the cursor is damaged, or belongs to another space, index or direction")
		}
	}
	return out, out.Check()
}

// cursorAt returns a key after a checksum, which covers all that gives the key its meaning.
func cursorAt(q table.Query, key []byte) Cursor {
	if len(key) == 0 {
		return ""
	}
	order := table.Query{Ref: table.Ref{Schema: q.Ref.Schema, Space: q.Ref.Space}, Index: q.Index, Reverse: q.Reverse, After: key}
	sum := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(tuple.Marshal(order)))
	return Cursor(base64.RawURLEncoding.EncodeToString(append(sum, key...)))
}

// fixedKey returns the encoded fields of the sharding key, if the conditions allow only one.
func (f format) fixedKey(where []table.Condition) ([][]byte, bool) {
	fields := make([][]byte, len(f.fields))
	for _, c := range where {
		if c.Op == table.Eq {
			fields[c.Field] = c.Value
		}
	}
	return fields, !slices.ContainsFunc(f.def.Shard, func(i int) bool { return fields[i] == nil })
}

func decodePage[T any](f format, q table.Query, parts ...table.Page) (Page[T], error) {
	merged := table.Merge(q, parts)
	page := Page[T]{Next: cursorAt(q, merged.Next), Cost: Cost{len(parts), merged.Buckets, merged.Examined}}
	for _, m := range merged.Matches {
		row, err := decodeRow[T](f, &m.Row)
		if err != nil {
			return Page[T]{}, err
		}
		page.Rows = append(page.Rows, row)
	}
	return page, nil
}

// paginate returns the rows of all pages of a query.
func paginate[T any](q Query, fetch func(Query) (Page[T], error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for q, left := q, cmp.Or(q.Limit, math.MaxInt); left != 0; {
			q.Limit = min(left, iteratorPage)
			page, err := fetch(q)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, row := range page.Rows {
				if !yield(row, nil) {
					return
				}
			}
			if q.After, left = page.Next, left-len(page.Rows); q.After == "" {
				return
			}
		}
	}
}
