package backup

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Movable reports whether a row can go to the bucket of its hash in a store with another bucket_count. Users choose the buckets of
// their own data, and may rely on them.
func Movable(r record.Record, buckets uint32) bool {
	space := shard.Space(r.Space())
	if space < storage.FirstUserSpace {
		return space < storage.SpaceKV || space > storage.SpaceTables
	}
	// Partitions share some spaces with users.
	_, hash, _ := r.Row()
	return slices.Contains(rows.PartitionSpaces, space) && uint32(shard.BucketOf(hash, buckets)) == r.Bucket()
}

func wrongBucketCount(backup, store uint32) error {
	return refused("the backup has %d buckets, and this store %d, which data of your own does not allow; start new nodes with bucket_count %[1]d", backup, store)
}

// newRecord returns a row of a store with so many buckets.
func newRecord(buckets uint32, space shard.Space, hash uint32, key, value []byte) record.Record {
	return record.Record{
		Key:   slices.Concat(record.Start(uint32(shard.BucketOf(hash, buckets))), []byte{byte(space)}, key),
		Value: append(binary.BigEndian.AppendUint32(nil, hash), value...),
	}
}
