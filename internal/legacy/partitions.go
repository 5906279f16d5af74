package legacy

import (
	"context"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Partition is a partition whose rows are those of level 1.
type Partition struct {
	Key string
	// Tasks is the number of its tasks, and Migrated of those that are already converted.
	Tasks, Migrated int64
	hash            uint32
}

// Partitions returns those that a replica set has to migrate. The rows of buckets that have left are not among them.
func Partitions(ctx context.Context, s *storage.Storage) (all []Partition, err error) {
	err = s.ScanAll(ctx, rows.SpaceMeta, func(row storage.Row) bool {
		m, err := decodeMeta(row.Value)
		if state, _ := s.BucketState(row.Bucket); err == nil && (state.CanRead() || state.Passing()) {
			all = append(all, Partition{string(row.Key), m.Counts.Tasks(), m.tasks, row.Hash})
		}
		return ctx.Err() == nil
	})
	if err == nil {
		err = ctx.Err()
	}
	return all, err
}

// Step migrates up to maxRows rows of the partition, on the master of its replica set. It returns the number of tasks
// among them, and whether the partition is finished. It can be repeated after any error.
func (p Partition) Step(ctx context.Context, s *storage.Storage, maxRows uint16) (tasks int64, finished bool, err error) {
	args := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32([]byte{argsVersion}, p.hash), maxRows)
	result, err := s.Write(ctx, shard.BucketOf(p.hash, s.BucketCount()), fnMigrate, append(args, p.Key...))
	r := read(result)
	return int64(r.uvarint()), r.Byte() == 1, err
}
