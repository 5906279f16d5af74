package rows

import (
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// A sorter is flushed when it has this many writes, or has copied this many bytes.
const (
	sortedWrites = 1024
	sortedBytes  = 256 << 10
)

// sorter holds writes back and groups them by space. A batch alternates between spaces, task by task, but the store inserts a row
// much faster right behind the previous one. Keys must stay valid until flush.
type sorter struct {
	Writer
	writes []sortedWrite
	// order has the space of each write, and below it the index.
	order  []uint64
	values []byte
}

type sortedWrite struct {
	kind       byte
	key, value []byte
}

var sorters = sync.Pool{New: func() any { return new(sorter) }}

// add does not copy the value.
func (s *sorter) add(kind byte, space keyspace.Space, key, value []byte) {
	s.order = append(s.order, uint64(space)<<32|uint64(len(s.writes)))
	s.writes = append(s.writes, sortedWrite{kind, key, value})
}

func (s *sorter) Put(space keyspace.Space, key, value []byte) error {
	s.values = append(s.values, value...)
	s.add(OpPut, space, key, s.values[len(s.values)-len(value):])
	return nil
}

func (s *sorter) Delete(space keyspace.Space, key []byte) error {
	s.add(opDelete, space, key, nil)
	return nil
}

func (s *sorter) DeleteRange(space keyspace.Space, from, to []byte) error {
	s.add(OpDeleteRange, space, from, to)
	return nil
}

func (s *sorter) full() bool { return len(s.writes) >= sortedWrites || len(s.values) >= sortedBytes }

func (s *sorter) flush() (err error) {
	defer s.reset()
	slices.Sort(s.order)
	for _, at := range s.order {
		space := keyspace.Space(at >> 32)
		switch w := &s.writes[uint32(at)]; w.kind {
		case OpPut:
			err = s.Writer.Put(space, w.key, w.value)
		case opDelete:
			err = s.Writer.Delete(space, w.key)
		case OpDeleteRange:
			err = s.Writer.DeleteRange(space, w.key, w.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *sorter) reset() {
	clear(s.writes)
	s.writes = s.writes[:0]
	s.order = s.order[:0]
	s.values = s.values[:0]
}

// release returns s to the pool.
func (s *sorter) release() {
	s.reset()
	s.Writer = nil
	sorters.Put(s)
}
