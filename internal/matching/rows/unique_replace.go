package rows

import (
	"bytes"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// ReplaceBody overwrites the body of a task. The batch refers to body until the next Begin.
func (b *Batch) ReplaceBody(loc Location, uid, seq uint64, body []byte) {
	b.PutBody(loc, uid, seq, body)
	// A move in the store takes the row as it was before the batch. ParkBody needs the new body, or a move later in
	// this batch would bring back the old one.
	if b.replaced == nil {
		b.replaced = map[uint64][]byte{}
	}
	b.replaced[seq] = body
}

// Operations is a part of a batch's Args that consists of whole operations. As a View it has only the rows that they
// put, which is enough to find a task that they add before it is stored.
type Operations []byte

func (o Operations) Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error) {
	for w := (Write{Ops: o}); len(w.Ops) > 0; {
		kind, s, k, v, err := w.Next()
		if err != nil {
			return nil, false, err
		}
		// The last operation on a row counts.
		if s == space && bytes.Equal(k, key) {
			value, ok = v, kind == OpPut
		}
	}
	return value, ok, nil
}

// Scan fails, because operations are not ordered by key.
func (Operations) Scan(keyspace.Space, []byte, []byte, bool, func(key, value []byte) bool) error {
	return errors.ErrUnsupported
}
