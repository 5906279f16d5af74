package legacy

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"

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

// ErrMoving says that it is not decided yet which replica set has to migrate a partition.
var ErrMoving = errors.New("waiting for the other side of bucket moves that were interrupted")

// Partitions returns those that a replica set has to migrate. The rows of buckets that have left are not among them.
func Partitions(ctx context.Context, s *storage.Storage) (all []Partition, err error) {
	var moving error
	err = s.ScanAll(ctx, rows.SpaceMeta, func(row storage.Row) bool {
		m, err := decodeMeta(row.Value)
		switch state, _ := s.BucketState(row.Bucket); {
		case err != nil, state == shard.Garbage, state == shard.Absent:
		case state.CanRead() && !state.Passing():
			all = append(all, Partition{string(row.Key), m.Counts.Tasks(), m.tasks, row.Hash})
		default: // Even a SENT bucket comes back if its destination refuses it.
			moving = ErrMoving
		}
		return ctx.Err() == nil
	})
	return all, cmp.Or(err, ctx.Err(), moving)
}

// Step migrates up to maxRows rows of the partition, on the master of its replica set. It returns the number of tasks
// among them, and whether the partition is finished. It can be repeated after any error.
func (p Partition) Step(ctx context.Context, s *storage.Storage, maxRows uint16) (tasks int64, finished bool, err error) {
	args := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint32([]byte{argsVersion}, p.hash), maxRows)
	result, err := s.Write(ctx, shard.BucketOf(p.hash, s.BucketCount()), fnMigrate, append(args, p.Key...))
	r := read(result)
	return int64(r.uvarint()), r.Byte() == 1, err
}
