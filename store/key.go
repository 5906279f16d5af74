package store

import (
	"errors"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Bucket is the number of a bucket, from 1 to bucket_count. A bucket is a part
// of the store that belongs to one replica set, and can move to another as a
// whole.
type Bucket uint32

// ShardingKey determines the bucket of a row. Rows that a call reads or writes
// together need the same sharding key. For example, use the customer as the key
// of all their orders. The zero value is invalid.
type ShardingKey struct {
	hash uint32
	err  error
	made bool
}

// Key creates a sharding key from a value or a list of values. It accepts
// strings, byte slices, numbers, bools, UUIDs, and lists ([]any) of these. The
// parts of a list are joined without a separator, so ("a", "b") is the same key
// as "ab". If a key is invalid, the call that uses it fails with
// [InvalidArguments].
func Key(parts ...any) ShardingKey {
	hash, err := shard.MPCRC32(parts...)
	return ShardingKey{hash: hash, err: err, made: true}
}

// TextKey is like Key, but hashes the values as text, so 1 and "1" are the same
// key. Use it for data that vshard has placed with bucket_id_strcrc32; Key
// matches bucket_id_mpcrc32.
func TextKey(parts ...any) ShardingKey {
	hash, err := shard.STRCRC32(parts...)
	return ShardingKey{hash: hash, err: err, made: true}
}

// errNoKey is the error of a ShardingKey that Key has not made.
var errNoKey = errors.New("the sharding key is empty; create it with store.Key")

// Hash returns the hash of the key, which is stored with its rows and never
// changes. The bucket is the remainder of the hash divided by bucket_count,
// plus one.
func (k ShardingKey) Hash() (uint32, error) {
	err := k.err
	if !k.made {
		err = errNoKey
	}
	if err != nil {
		return 0, &shard.Error{Code: shard.InvalidArguments, Err: err}
	}
	return k.hash, nil
}
