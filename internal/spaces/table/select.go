package table

import (
	"bytes"
	"container/heap"
	"slices"
)

// These limit one page on one replica set. Package store/space documents them.
const (
	maxConditions    = 64
	maxLimit         = 10_000
	maxExamined      = 100_000
	maxPageBytes     = 4 << 20
	maxExaminedBytes = 64 << 20
)

// Op compares a field with a value.
type Op uint8

// These are the comparisons. The value of Prefix is made by tuple.Prefix.
const (
	Eq Op = iota
	Ne
	Lt
	Le
	Gt
	Ge
	Prefix
)

// Condition is a comparison that a row has to satisfy.
type Condition struct {
	Field int
	Op    Op
	Value []byte
}

func (c Condition) holds(row *Row) bool {
	v := row.Fields[c.Field]
	n := bytes.Compare(v, c.Value)
	return [...]bool{Eq: n == 0, Ne: n != 0, Lt: n < 0, Le: n <= 0, Gt: n > 0, Ge: n >= 0, Prefix: bytes.HasPrefix(v, c.Value)}[c.Op]
}

// Query asks for a page of rows in the order of an index.
type Query struct {
	Ref Ref
	// Index must be exactly the one that the buckets have, so that they all sort alike. For a
	// single bucket, its name is enough.
	Index              Index
	Where              []Condition
	Reverse            bool
	After              []byte // the Next of the previous page
	Limit, MaxExamined int
	CountOnly          bool // the page has no Matches, so Limit does not end it
}

// Check reports whether a query is within the limits.
func (q *Query) Check() error {
	if q.Limit < 1 || q.Limit > maxLimit || q.MaxExamined < 1 || q.MaxExamined > maxExamined || len(q.Where) > maxConditions {
		return Errorf(ErrInvalid, "a query can have a Limit of 1 to %d, a MaxExamined of 1 to %d, and up to %d conditions", maxLimit, maxExamined, maxConditions)
	}
	if slices.ContainsFunc(q.Where, func(c Condition) bool { return c.Field < 0 || c.Field >= q.Ref.Fields || c.Op > Prefix }) {
		return Errorf(ErrInvalid, "malformed condition")
	}
	return nil
}

func (q *Query) compare(a, b []byte) int {
	if q.Reverse {
		a, b = b, a
	}
	return bytes.Compare(a, b)
}

// Match is a row and its key in the index of the query.
type Match struct {
	Key []byte
	Row Row
}

// Page has all matches up to and including the key Next, or all that remain if Next is nil.
type Page struct {
	Matches           []Match
	Next              []byte
	Buckets, Examined int
	Count             int // of the matches; Merge leaves it out
}

// Select reads a page from some buckets. It merges their indexes, so it costs a seek in each bucket
// plus the rows that it examines, however many rows there are.
func (c *Catalog) Select(buckets []Reader, q Query) (Page, error) {
	if err := q.Check(); err != nil {
		return Page{}, err
	}
	open := &cursors{q: &q}
	for _, r := range buckets {
		keys, err := c.cursor(r, &q)
		if err != nil {
			return Page{}, err
		}
		keys.batch = min(q.Limit/len(buckets)+1, maxBatch)
		if ok, err := keys.next(); err != nil {
			return Page{}, err
		} else if ok {
			heap.Push(open, keys)
		}
	}
	page := Page{Buckets: len(buckets)}
	for read, kept := 0, 0; open.Len() > 0; {
		if len(page.Matches) == q.Limit || page.Examined == q.MaxExamined || kept >= maxPageBytes || read >= maxExaminedBytes {
			return page, nil
		}
		first := open.all[0]
		row, err := first.row()
		if err != nil {
			return Page{}, err
		}
		page.Examined++
		page.Next = first.at.key
		read += row.size()
		if !slices.ContainsFunc(q.Where, func(c Condition) bool { return !c.holds(row) }) {
			page.Count++
			if !q.CountOnly {
				page.Matches = append(page.Matches, Match{first.at.key, *row})
				kept += row.size()
			}
		}
		if ok, err := first.next(); err != nil {
			return Page{}, err
		} else if ok {
			heap.Fix(open, 0)
		} else {
			heap.Pop(open)
		}
	}
	page.Next = nil
	return page, nil
}

func (c *Catalog) cursor(r Reader, q *Query) (*cursor, error) {
	t, err := c.Open(r, q.Ref)
	if err != nil {
		return nil, err
	}
	x, ok := t.space.Index(q.Index.Name)
	if !ok || q.Index.Parts != nil && !x.equal(q.Index) || t.building(x) != nil {
		return nil, Errorf(ErrSchema, "index %s of space %s is not built yet, or a newer version has removed it; call Migrate", q.Index.Name, t.space.Name)
	}
	keys := &cursor{t: t, index: x, reverse: q.Reverse}
	keys.narrow(q.Where)
	if q.After != nil {
		keys.skipThrough(q.After)
	}
	return keys, nil
}

// Merge combines the pages of different buckets. The result ends where the shortest of them does,
// because beyond that, matches may be missing.
func Merge(q Query, pages []Page) (all Page) {
	for _, p := range pages {
		all.Matches = append(all.Matches, p.Matches...)
		all.Buckets += p.Buckets
		all.Examined += p.Examined
		if p.Next != nil && (all.Next == nil || q.compare(p.Next, all.Next) < 0) {
			all.Next = p.Next
		}
	}
	all.Matches = slices.DeleteFunc(all.Matches, func(m Match) bool { return all.Next != nil && q.compare(m.Key, all.Next) > 0 })
	slices.SortFunc(all.Matches, func(a, b Match) int { return q.compare(a.Key, b.Key) })
	if len(all.Matches) > q.Limit {
		all.Matches, all.Next = all.Matches[:q.Limit], all.Matches[q.Limit-1].Key
	}
	return all
}

// cursors implements heap.Interface, in the order of a query.
type cursors struct {
	q   *Query
	all []*cursor
}

func (h *cursors) Len() int           { return len(h.all) }
func (h *cursors) Less(i, j int) bool { return h.q.compare(h.all[i].at.key, h.all[j].at.key) < 0 }
func (h *cursors) Swap(i, j int)      { h.all[i], h.all[j] = h.all[j], h.all[i] }
func (h *cursors) Push(c any)         { h.all = append(h.all, c.(*cursor)) }

func (h *cursors) Pop() (last any) {
	h.all, last = h.all[:len(h.all)-1], h.all[len(h.all)-1]
	return last
}
