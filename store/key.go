package store

import (
	"errors"
	"fmt"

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
	// numbered says that it stands for the bucket hash+1, which must exist.
	numbered bool
	// count, if not 0, is the bucket_count that the arguments of the call assume.
	count uint32
	// newDecimal says that rows with this key need feature.DecimalSpellings.
	newDecimal bool
}

// Key creates a sharding key from a value or a list of values. It accepts
// strings, byte slices, numbers, bools, UUIDs, the results of [Decimal] and
// [Double], and lists ([]any) of these. The parts of a list are joined without a
// separator, so ("a", "b") is the same key as "ab". A float64 that is a whole
// number is the same key as the integer. If a key is invalid, the call that uses
// it fails with [InvalidArguments].
func Key(parts ...any) ShardingKey {
	hash, err := shard.MPCRC32(parts...)
	return ShardingKey{hash: hash, err: err, made: true, newDecimal: err == nil && shard.HasNewDecimal(parts)}
}

// TextKey is like Key, but hashes the values as text, so 1 and "1" are the same
// key. Use it for data that vshard has placed with bucket_id_strcrc32; Key
// matches bucket_id_mpcrc32.
func TextKey(parts ...any) ShardingKey {
	hash, err := shard.STRCRC32(parts...)
	return ShardingKey{hash: hash, err: err, made: true, newDecimal: err == nil && shard.HasNewDecimal(parts)}
}

// Decimal returns a value for [Key] or [TextKey] that hashes like Tarantool's
// decimal type. text is a number of up to 38 digits, such as "-12.50" or "1e5".
// Zeros at the end count, so "1.5" and "1.50" are different keys, and so are "0"
// and "-0". docs/libraries/store.md lists where versions of Tarantool differ.
func Decimal(text string) any { return shard.Decimal(text) }

// Double returns a value for [Key] that hashes like Tarantool's double type.
// Unlike a float64, it is another key than the integer when it is a whole number.
func Double(f float64) any { return shard.Double(f) }

// BucketKey returns a key that names a bucket by its number, as
// vshard.router.call does. Use it wherever a key is expected, also in [Tx.Put].
// A typed function can then use the rows of all sharding keys in the bucket.
// A call on a bucket that does not exist fails with [InvalidArguments].
//
// Rows that are put with it stay in that bucket when bucket_count is doubled,
// whereas about half of the rows with other keys move.
func BucketKey(b Bucket) ShardingKey {
	if b == 0 {
		return ShardingKey{err: errors.New("there is no bucket 0; they are numbered from 1"), made: true}
	}
	return ShardingKey{hash: uint32(b) - 1, made: true, numbered: true}
}

// bucket returns the bucket of a valid key.
func (k ShardingKey) bucket(count uint32) (shard.BucketID, error) {
	if k.count != 0 && k.count != count {
		return 0, &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("bucket_count has become %d during the call; choose the bucket again", count)}
	}
	if k.numbered && k.hash >= count {
		return 0, &shard.Error{Code: shard.InvalidArguments, Reason: fmt.Sprintf("there is no bucket %d; use 1 to %d", k.hash+1, count)}
	}
	return shard.BucketOf(k.hash, count), nil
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
