package storage

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// referenceReader returns the body in the place of each keyspace.Reference. A reference that leads nowhere is returned as it is: it is
// either damage, which a repair finds, or a user's row in a shared space.
type referenceReader struct {
	r   engine.Reader
	key []byte // scratch
}

// isReference takes the key and the value of the engine.
func isReference(key, value []byte) bool {
	return len(value) == hashLen+len(keyspace.Reference) && len(key) >= prefixLen &&
		keyspace.IsReference(Space(key[prefixLen-1]), key[prefixLen:], value[hashLen:])
}

// follow reads the row that the reference with this key stands for.
func (x *referenceReader) follow(key []byte) ([]byte, bool, error) {
	x.key = append(x.key[:0], key[:prefixLen-1]...)
	x.key = append(x.key, byte(keyspace.Bodies))
	x.key = keyspace.AppendReferredKey(x.key, key[prefixLen:])
	return x.r.Get(x.key)
}

func (x *referenceReader) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := x.r.Get(key)
	if err != nil || !isReference(key, value) {
		return value, ok, err
	}
	if value, ok, err = x.follow(key); ok || err != nil {
		return value, ok, err
	}
	return x.r.Get(key)
}

func (x *referenceReader) Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	var body []byte
	var failed error
	err := x.r.Scan(from, to, reverse, func(key, value []byte) bool {
		if !isReference(key, value) {
			return fn(key, value)
		}
		var referred []byte
		var ok bool
		if referred, ok, failed = x.follow(key); !ok {
			return failed == nil && fn(key, value)
		}
		body = append(body[:0], referred...) // It must outlast the reads of fn.
		return fn(key, body)
	})
	return cmp.Or(err, failed)
}
