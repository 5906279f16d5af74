package table

import (
	"bytes"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// maxBatch limits how many keys a cursor reads ahead.
const maxBatch = 256

// position is a key of an index, and the primary key of its row.
type position struct{ key, primary []byte }

// cursor walks through a range of one index in one bucket. Its batches start small and double,
// because most buckets contribute little to a page.
type cursor struct {
	t        *Table
	index    Index
	from, to []byte // the storage's keys that remain to be read
	reverse  bool
	batch    int

	at    position
	ahead []position
}

// next moves to the next key, and reports whether there is one.
func (c *cursor) next() (bool, error) {
	if len(c.ahead) == 0 && bytes.Compare(c.from, c.to) < 0 {
		skip := len(c.t.key(c.index, nil))
		err := c.t.r.Scan(storage.SpaceTables, c.from, c.to, c.reverse, func(key, value []byte) bool {
			p := position{key: bytes.Clone(key[skip:])}
			if p.primary = p.key; c.index.Name != "" {
				p.primary = bytes.Clone(value)
			}
			c.ahead = append(c.ahead, p)
			return len(c.ahead) < c.batch
		})
		if err != nil {
			return false, err
		}
		if len(c.ahead) < c.batch {
			c.from = c.to
		} else {
			c.skipThrough(c.ahead[len(c.ahead)-1].key)
		}
		c.batch = min(2*c.batch, maxBatch)
	}
	if len(c.ahead) == 0 {
		return false, nil
	}
	c.at, c.ahead = c.ahead[0], c.ahead[1:]
	return true, nil
}

func (c *cursor) row() (*Row, error) {
	row, err := c.t.Get(c.at.primary)
	if err == nil && row == nil {
		err = c.t.damaged(c.at.primary)
	}
	return row, err
}

// skipThrough leaves only what comes after a key of the index.
func (c *cursor) skipThrough(key []byte) {
	if key = c.t.key(c.index, key); c.reverse {
		c.below(key)
	} else {
		c.atLeast(append(key, 0))
	}
}

func (c *cursor) atLeast(key []byte) {
	if bytes.Compare(key, c.from) > 0 {
		c.from = key
	}
}

func (c *cursor) below(key []byte) {
	if bytes.Compare(key, c.to) < 0 {
		c.to = key
	}
}

// narrow sets the range from the conditions on the leading fields of the index, up to and
// including the first field that has no Eq.
func (c *cursor) narrow(where []Condition) {
	prefix := c.t.key(c.index, nil)
	c.from, c.to = prefix, prefixEnd(prefix)
	for _, field := range c.t.order(c.index) {
		var fixed []byte
		for _, w := range where {
			if w.Field != field {
				continue
			}
			switch key := slices.Concat(prefix, w.Value); w.Op {
			case Eq:
				fixed = key
				fallthrough
			case Prefix:
				c.atLeast(key)
				c.below(prefixEnd(key))
			case Ge:
				c.atLeast(key)
			case Gt:
				c.atLeast(prefixEnd(key))
			case Le:
				c.below(prefixEnd(key))
			case Lt:
				c.below(key)
			}
		}
		if prefix = fixed; fixed == nil {
			return
		}
	}
}

// prefixEnd returns the first key after all that begin with a prefix. There is one, because every
// key contains the zero after the name of its schema.
func prefixEnd(prefix []byte) []byte {
	for prefix[len(prefix)-1] == 0xff {
		prefix = prefix[:len(prefix)-1]
	}
	end := bytes.Clone(prefix)
	end[len(end)-1]++
	return end
}
