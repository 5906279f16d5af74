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
	return space.Shared() && uint32(shard.BucketOf(hash, buckets)) == r.Bucket()
}

// sharedRows finds a user's row in the spaces that users share with partitions. Releases have let those change their bucket, so they are
// Movable, with a warning.
type sharedRows struct {
	bucket uint32
	uids   map[uint64]bool // of the partitions in the bucket
	found  bool
}

// firstOfUser is ofUser for the first such row only.
func (s *sharedRows) firstOfUser(r record.Record) bool {
	if s.found {
		return false
	}
	s.found = s.ofUser(r)
	return s.found
}

// ofUser takes the next row of a backup, and reports whether it is such a row.
func (s *sharedRows) ofUser(r record.Record) bool {
	if r.Bucket() != s.bucket {
		s.bucket = r.Bucket()
		s.uids = map[uint64]bool{}
	}
	key, _, value := r.Row()
	space := shard.Space(r.Space())
	if space == rows.SpaceMeta {
		uid, _, _, ok := rows.MetaIdentity(value)
		s.uids[uid] = ok
	}
	if !space.Shared() {
		return false
	}
	uid, ok := rows.UIDOf(space, key)
	return !ok || !s.uids[uid]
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
