package backup

import (
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// maxCensus is how many queues a Census counts. It leaves out any others.
const maxCensus = 10_000

// Census sums up the queues of a backup.
type Census struct {
	// Tasks are by the key of the queue's root. They tell a Salvage what each queue has lost.
	Tasks map[string]int64
	// Kept counts the ended tasks that are kept whole.
	Kept int64
	// Frozen counts the queues that are.
	Frozen int
	// SequenceCeiling is the highest fanout.SequenceCeiling.
	SequenceCeiling uint64

	bucket uint32
	roots  map[uint64]string // of the partitions in the bucket, by uid
}

// NewCensus returns an empty one.
func NewCensus() *Census { return &Census{Tasks: map[string]int64{}, roots: map[uint64]string{}} }

// Add takes the next records. A partition's meta row comes before its others.
func (c *Census) Add(records []byte) error {
	return record.Each(records, func(r record.Record) error {
		if r.Deletes() {
			return record.ErrInvalid
		} else if r.Bucket() != c.bucket {
			c.bucket = r.Bucket()
			clear(c.roots)
		}
		key, _, value := r.Row()
		switch space := shard.Space(r.Space()); space {
		case rows.SpaceQueues:
			if q, err := queuerow.Decode(value); err == nil {
				c.count(routing.Root(q.GetNamespace(), q.GetName()).Key(), 0)
				c.SequenceCeiling = max(c.SequenceCeiling, fanout.SequenceCeiling(q))
				if q.GetFrozenAt() != 0 {
					c.Frozen++
				}
			}
		case stateSpace:
			if origin := new(v1.StoredOrigin); string(key) == string(keyOrigin) && decode(value, origin) == nil {
				c.SequenceCeiling = max(c.SequenceCeiling, fanout.SequenceCeiling(&v1.StoredQueue{SequenceBase: origin.GetSequenceBase()}))
			}
		case rows.SpaceMeta:
			id, _ := routing.ParseKey(string(key))
			uid, _, _, _ := rows.MetaIdentity(value)
			c.roots[uid] = id.Sibling(0).Key()
		case rows.SpaceKeptBodies:
			c.Kept++
		case rows.SpaceBacklog, rows.SpaceDeferred:
			if uid, _ := rows.UIDOf(space, key); c.roots[uid] != "" {
				c.count(c.roots[uid], 1)
			}
		}
		return nil
	})
}

func (c *Census) count(root string, tasks int64) {
	if _, known := c.Tasks[root]; known || len(c.Tasks) < maxCensus {
		c.Tasks[root] += tasks
	}
}
