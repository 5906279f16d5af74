package rows

import (
	"bytes"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// readAheadBytes bounds the rows that ReadAhead keeps. Further ones are read one by one.
const readAheadBytes = 2 << 20

// remoteView is a view for which each call may be a round trip.
type remoteView interface {
	Remote() bool
	GetMany(space keyspace.Space, keys [][]byte, fn func(i int, value []byte, ok bool) bool) error
}

// ReadAhead returns a view in which n lookups find their rows without further round trips. It tries all lookups,
// fetches the rows that they have asked for together, and repeats that until none is missing. So the number of round trips
// depends on the steps of one lookup, and not on n. lookUp must have no effects. Errors are left to the real lookups.
func ReadAhead(v View, n int, lookUp func(v View, i int)) View {
	remote, ok := v.(remoteView)
	// Repeating the lookups pays off only if it saves round trips.
	if n < 2 || !ok || !remote.Remote() {
		return v
	}
	c := &cachedView{View: v, rows: map[cachedKey]cachedRow{}}
	for more := true; more; more = c.fetch(remote) {
		c.missing = map[keyspace.Space][][]byte{}
		for i := range n {
			lookUp(c, i)
		}
	}
	c.missing = nil
	return c
}

type cachedView struct {
	View
	rows    map[cachedKey]cachedRow
	size    int
	missing map[keyspace.Space][][]byte // nil once the tries are over
}

type cachedKey struct {
	space keyspace.Space
	key   string
}

type cachedRow struct {
	value           []byte
	fetched, exists bool
}

var errNotFetched = errors.New("rows: not fetched yet")

func (c *cachedView) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	k := cachedKey{space, string(key)}
	switch row, asked := c.rows[k]; {
	case row.fetched:
		return row.value, row.exists, nil
	case c.missing == nil:
		return c.View.Get(space, key)
	case !asked:
		c.rows[k], c.missing[space] = cachedRow{}, append(c.missing[space], bytes.Clone(key))
	}
	// An error stops the lookup. If the row seemed absent instead, the lookup would go on to ask for rows that it does
	// not need.
	return nil, false, errNotFetched
}

// fetch reads the missing rows, and reports whether another try could get further.
func (c *cachedView) fetch(v remoteView) bool {
	for space, keys := range c.missing {
		err := v.GetMany(space, keys, func(i int, value []byte, ok bool) bool {
			// Absent rows are remembered too, because a task's state is found by trying one space after another.
			c.rows[cachedKey{space, string(keys[i])}] = cachedRow{bytes.Clone(value), true, ok}
			c.size += len(value)
			return c.size < readAheadBytes
		})
		if err != nil || c.size >= readAheadBytes {
			return false
		}
	}
	return len(c.missing) > 0
}
