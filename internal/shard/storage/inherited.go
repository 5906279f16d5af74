package storage

import (
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

const (
	// spaceInherited holds rows that describe a whole bucket and have no sharding key. When the
	// bucket is split, each half gets a copy.
	spaceInherited = keyspace.Inherited
	// SpaceTables holds the rows and indexes of package table.
	SpaceTables = keyspace.Tables
)

// inheritedHash returns a hash that belongs to the bucket however often bucket_count is doubled.
func inheritedHash(b shard.BucketID) uint32 { return uint32(b) - 1 }

// Inherited is Get for a row that was written with PutInherited.
func (x *rows) Inherited(key []byte) (value []byte, ok bool, err error) {
	return x.Get(spaceInherited, key)
}

// PutInherited writes a row that describes the whole bucket, and that both halves inherit when it
// is split. It fails with SPLIT_IS_IN_PROGRESS while bucket_count is being doubled: callers with
// the old count see the halves as one bucket, so their copies must not differ.
func (t *Tx) PutInherited(key, value []byte) error {
	if t.splitting {
		return &shard.Error{Code: shard.SplitIsInProgress, Bucket: t.bucket, Reason: "bucket_count is being doubled; retry after: switchyard shard split finish"}
	}
	return t.Put(spaceInherited, inheritedHash(t.bucket), key, value)
}
