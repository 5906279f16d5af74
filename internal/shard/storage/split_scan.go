package storage

import (
	"bytes"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// pairReader presents the rows of a pair as if all of them were in the caller's bucket. Like the
// reader below it, it is for one goroutine.
type pairReader struct {
	r   engine.Reader
	p   *pair
	key []byte // scratch
}

func (x *pairReader) Get(key []byte) ([]byte, bool, error) {
	p := x.p
	if len(key) < prefixLen || binary.BigEndian.Uint32(key) != uint32(p.own()) {
		return x.r.Get(key)
	}
	k := key[prefixLen-1:]
	settled := p.settled(k)
	if settled && p.half != bothHalves {
		return x.r.Get(key)
	}
	// The row is in the lower bucket if the cursor has not reached it. In the old view it may also
	// be there because it belongs there, and otherwise it is in the upper one.
	x.key = withBucket(x.key[:0], p.lower, k)
	value, ok, err := x.r.Get(x.key)
	switch {
	case err != nil:
		return nil, false, err
	case ok && (settled || p.mine(value) || Space(k[0]) == spaceInherited):
		return value, true, nil
	case !settled:
		return nil, false, nil
	}
	x.key = withBucket(x.key[:0], p.upper(), k)
	return x.r.Get(x.key)
}

func (x *pairReader) Scan(fromKey, toKey []byte, reverse bool, fn func(key, value []byte) bool) error {
	p := x.p
	if len(fromKey) < prefixLen-1 || len(toKey) < prefixLen-1 || binary.BigEndian.Uint32(fromKey) != uint32(p.own()) {
		return x.r.Scan(fromKey, toKey, reverse, fn)
	}
	from, to := within(fromKey, toKey)
	if to != nil && bytes.Compare(from, to) >= 0 {
		return nil
	}
	// Below the cursor, rows are read from their halves; from the cursor on, from the lower bucket.
	// All keys of the first part sort before those of the second, so the two parts only have to be
	// read one after the other.
	low, hasLow, high, hasHigh := p.cut(from, to)
	more := true
	settled := func() error {
		if !hasLow || !more {
			return nil
		}
		if p.half == bothHalves {
			return x.merge(from, low, reverse, func(key, value []byte) bool { more = fn(key, value); return more })
		}
		return x.r.Scan(withBucket(nil, p.own(), from), endWithBucket(p.own(), low), reverse, func(key, value []byte) bool {
			more = fn(key, value)
			return more
		})
	}
	rest := func() error {
		if !hasHigh || !more {
			return nil
		}
		var room []byte
		return x.r.Scan(withBucket(nil, p.lower, high), endWithBucket(p.lower, to), reverse, func(key, value []byte) bool {
			if !p.mine(value) {
				return true
			}
			// The caller expects keys of its own bucket, not of the one in which the row still is.
			if p.half == upperHalf {
				room = withBucket(room[:0], p.own(), key[prefixLen-1:])
				key = room
			}
			more = fn(key, value)
			return more
		})
	}
	if reverse {
		settled, rest = rest, settled
	}
	if err := settled(); err != nil {
		return err
	}
	return rest()
}

// Rows to be merged are read in advance, because a reader cannot interleave two scans. It begins
// with a few rows, which is enough for many callers, and doubles that each time.
const (
	firstAhead    = 16
	maxAhead      = 512
	maxAheadBytes = 256 << 10
)

// side is one of the two buckets of a merge, read in pieces.
type side struct {
	bucket   shard.BucketID
	from, to []byte // the range that has not been read yet
	ended    bool
	rows     []aheadRow
	next     int
	ahead    int
}

type aheadRow struct{ key, value []byte }

// head returns the next row, or nil if there is none.
func (a *side) head(r engine.Reader, reverse bool) (*aheadRow, error) {
	if a.next < len(a.rows) {
		return &a.rows[a.next], nil
	}
	if a.ended {
		return nil, nil
	}
	a.rows, a.next = a.rows[:0], 0
	size := 0
	// The side has ended unless the scan finds more rows than it may read.
	a.ended = true
	err := r.Scan(withBucket(nil, a.bucket, a.from), endWithBucket(a.bucket, a.to), reverse, func(key, value []byte) bool {
		if len(a.rows) == a.ahead || size > maxAheadBytes {
			a.ended = false
			return false
		}
		size += len(key) + len(value)
		// Key and value are valid only during the scan, and both sides are needed to choose
		// the next row.
		b := append(append(make([]byte, 0, len(key)+len(value)), key...), value...)
		a.rows = append(a.rows, aheadRow{b[:len(key):len(key)], b[len(key):]})
		return true
	})
	if err != nil {
		return nil, err
	}
	a.ahead = min(2*a.ahead, maxAhead)
	if len(a.rows) == 0 {
		return nil, nil
	}
	// The next piece continues behind the last row of this one.
	if last := a.rows[len(a.rows)-1].key[prefixLen-1:]; reverse {
		a.to = last
	} else {
		a.from = append(bytes.Clone(last), 0)
	}
	return &a.rows[0], nil
}

// merge calls fn with the rows of both halves, in the order of their keys.
func (x *pairReader) merge(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	sides := [2]side{
		{bucket: x.p.lower, from: from, to: to, ahead: firstAhead},
		{bucket: x.p.upper(), from: from, to: to, ahead: firstAhead},
	}
	for {
		low, err := sides[0].head(x.r, reverse)
		if err != nil {
			return err
		}
		up, err := sides[1].head(x.r, reverse)
		if err != nil {
			return err
		}
		take := 0
		switch {
		case low == nil && up == nil:
			return nil
		case low == nil:
			take = 1
		case up != nil:
			if c := bytes.Compare(low.key[prefixLen-1:], up.key[prefixLen-1:]); c == 0 {
				// Callers in the new view have used one key in both halves. In the old view a key
				// can have only one row; the lower one counts, as it does for Get.
				sides[1].next++
			} else if c > 0 != reverse {
				take = 1
			}
		}
		row := low
		if take == 1 {
			row = up
			// In the old view all rows are in the lower bucket. The key is a copy, so it may
			// be changed.
			binary.BigEndian.PutUint32(row.key, uint32(x.p.lower))
		}
		sides[take].next++
		if !fn(row.key, row.value) {
			return nil
		}
	}
}
