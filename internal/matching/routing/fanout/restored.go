package fanout

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// A restored store does not know which sequence numbers the lost one gave out after the backup, so it leaves out all that are
// plausible: those of some changes of the number of partitions, and one for each microsecond since sequenceEra, which puts a
// later restore above an earlier one. The jump is no larger, so that programs which read the numbers as doubles
// still get them exactly.
const (
	lostChanges, lostManagedChanges = 64, 512
	// sequencesPerChange is how far such a change advances the numbers.
	sequencesPerChange = 2 << rows.EpochShift
	// sequenceEra is the start of 2026, in unix microseconds.
	sequenceEra = 1_767_225_600_000_000
)

// Restore says how a restore changes the rows of queues.
type Restore struct {
	// Backup and Now are the times of the backup and of the restore.
	Backup, Now time.Time
	// PausedBy pauses the queues in that name, unless it is empty.
	PausedBy string
	// Frozen keeps them at the time of the backup. Jump makes sequence numbers jump. Both need feature.Fourth.
	Frozen, Jump bool
	// Floor is the highest SequenceCeiling in any backup that is known. With it, all of them give the same base.
	Floor uint64
}

// SequenceBase returns a base above all sequence numbers that a queue may have given out since the backup.
func (r Restore) SequenceBase(q *v1.StoredQueue) uint64 {
	return max(SequenceCeiling(q), r.Floor) + uint64(max(r.Now.UnixMicro()-min(sequenceEra, r.Backup.UnixMicro()), 0))
}

// SequenceCeiling is the part of Restore.SequenceBase that follows from a queue's row.
func SequenceCeiling(q *v1.StoredQueue) uint64 {
	changes := uint64(lostChanges)
	if queuerow.Managed(q) {
		changes = lostManagedChanges
	}
	// A key keeps the epoch in which it began, but in the lost store it may have begun again in the latest.
	changes += uint64(q.GetKeyPlacement().GetChanges())
	return q.GetSequenceBase() + changes*sequencesPerChange
}

// Row returns the row of a queue as the restored store gets it.
func (r Restore) Row(row []byte) ([]byte, error) {
	q, err := queuerow.Decode(row)
	if err != nil {
		return nil, err
	}
	return r.Encode(q)
}

// Encode is Row for a row that is decoded already, which it changes.
func (r Restore) Encode(q *v1.StoredQueue) ([]byte, error) {
	if r.PausedBy != "" && !q.GetPaused() {
		q.Paused = true
		q.PausedAt = timestamppb.New(r.Now)
		q.PausedBy = r.PausedBy
	}
	if r.Frozen && q.GetFrozenAt() == 0 {
		q.FrozenAt = r.Backup.UnixNano()
	}
	if r.Jump {
		q.SequenceBase = r.SequenceBase(q)
	}
	return queuerow.Encode(q)
}

// RowOf returns the hash and the key of a queue's row.
func RowOf(root routing.Partition) (hash uint32, key []byte) {
	return namespaceHash(root.Namespace), queueKey(root.Namespace, root.Queue)
}

// LostRow returns a row for a queue of which only partitions are left. Any of them may have any ID or key.
func LostRow(q *v1.StoredQueue, partitions int32, now time.Time) ([]byte, error) {
	q.CreatedAt = timestamppb.New(now)
	q.WritePartitions = partitions
	if err := queuerow.Overtake(q, queuerow.Revision{Partitions: partitions}, now.UnixNano()); err != nil {
		return nil, err
	}
	return queuerow.Encode(q)
}

// StoreRestored says that a backup has replaced all queues. sequenceBase is for new ones, which the lost store may have had too.
func (q *Queues) StoreRestored(sequenceBase uint64) {
	q.sequenceBase.Store(sequenceBase)
	q.table.mu.Lock()
	q.table.now = map[QueueName]*queueEntry{}
	q.table.before = nil
	q.table.mu.Unlock()
	if q.restored != nil {
		q.restored()
	}
}

// Thaw lets time pass again for a frozen queue, which stays paused.
func (q *Queues) Thaw(ctx context.Context, namespace, queue string) error {
	_, err := q.ChangeRow(ctx, namespace, queue, func(row *v1.StoredQueue) error {
		row.FrozenAt = 0
		return nil
	})
	return err
}
