package backup

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/access/keys"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/record"
)

// salvagedBy is who has paused a queue whose settings are lost. ResumeRestored leaves it so.
const salvagedBy = "switchyard restore --salvage"

// Salvage makes a usable store out of a backup that lacks ranges of rows. A first pass shows it all rows and gaps, Plan decides,
// and the second pass goes through Mend. The store then repairs the Damaged partitions before it opens. It does no I/O.
type Salvage struct {
	// Damaged is set by Plan.
	Damaged []routing.Partition

	buckets    uint32
	census     map[string]int64
	gaps       [][2][]byte
	queues     map[routing.Partition]int32 // the number of partitions, by the root
	partitions map[uint64]*remnant         // by uid
	kept       map[taskRef]bool            // the completed tasks of partitions that may lack others
	apiKeys    int64
	added      []record.Record // stand-ins that Mend has yet to insert, sorted
}

// remnant is what is left of a partition.
type remnant struct {
	id             routing.Partition // zero until it is known
	hash           uint32
	lacksTasks     bool
	meta, ordered  bool
	counted, tasks int64  // by the meta row, and by the bodies
	sequence       uint64 // the highest
}

func (p *remnant) mayLackTasks() bool { return !p.meta || p.tasks < p.counted }

// Loss is what a damaged backup lacks.
type Loss struct {
	Tasks   int64 `json:"tasks"`
	APIKeys int64 `json:"api_keys"`
	// Queues are those that are affected. UnknownQueues counts those of which not even the name is left.
	Queues        []*QueueLoss `json:"queues"`
	UnknownQueues int64        `json:"unknown_queues"`
	// Buckets are the ranges of buckets that may lack rows.
	Buckets [][2]uint32 `json:"buckets"`
}

// QueueLoss is what one queue lacks.
type QueueLoss struct {
	Namespace string `json:"namespace"`
	Queue     string `json:"queue"`
	Salvaged  int64  `json:"salvaged_tasks"`
	Tasks     int64  `json:"lost_tasks"`
	// AtMost equals Tasks if that is exact. Otherwise the loss is between the two.
	AtMost int64 `json:"lost_tasks_at_most"`
	// Uncounted is the number of partitions whose counts are lost too.
	Uncounted int `json:"uncounted_partitions"`
	// Settings are lost, and Schedules may be.
	Settings  bool `json:"settings"`
	Schedules bool `json:"schedules"`
}

// NewSalvage begins the first pass over a backup with so many buckets. census is Census.Tasks, or nil.
func NewSalvage(buckets uint32, census map[string]int64) *Salvage {
	return &Salvage{buckets: buckets, census: census, queues: map[routing.Partition]int32{}, partitions: map[uint64]*remnant{}, kept: map[taskRef]bool{}}
}

// Gap notes that the records in [from, to) are lost. A nil end is that of the backup.
func (s *Salvage) Gap(from, to []byte) {
	if len(from) == 0 {
		from = record.Start(1)
	}
	if to == nil {
		to = append(record.Start(s.buckets), 0xff, 0xff)
	}
	s.gaps = append(s.gaps, [2][]byte{from, to})
}

// Add notes a row that is intact.
func (s *Salvage) Add(r record.Record) {
	key, hash, value := r.Row()
	switch space := shard.Space(r.Space()); space {
	case keys.SpaceKeys:
		s.apiKeys++
	case rows.SpaceQueues:
		if q, err := queuerow.Decode(value); err == nil {
			s.queues[routing.Root(q.GetNamespace(), q.GetName())] = queuerow.KnownPartitions(q)
		}
	case rows.SpaceMeta:
		var m rows.Meta
		_ = m.Decode(value) // The uid comes first, and the counts are only for the report.
		id, _ := routing.ParseKey(string(key))
		s.partitions[m.UID] = &remnant{id: id, hash: hash, meta: true, counted: m.Counts.Tasks()}
	case rows.SpaceKept:
		if uid, ok := s.partitionOf(r); ok && s.partitions[uid].mayLackTasks() {
			s.kept[taskRef{uid, rows.LastSeq(key)}] = true
		}
	default:
		uid, ok := s.partitionOf(r)
		if !ok {
			return
		}
		p := s.partitions[uid]
		if p == nil {
			p = &remnant{hash: hash}
			s.partitions[uid] = p
		}
		if _, body, _ := rows.TaskRow(space, key); body {
			p.tasks++
			if t := rows.BodyConstraints(value); t.GetKey() != "" {
				p.ordered = t.Lane == rows.GroupLane
				p.sequence = max(p.sequence, t.Sequence)
			}
		}
	}
}

// partitionOf returns the uid in a row that certainly belongs to a partition. In a space that is shared with users, only
// the partition's earlier rows show that. No partition has the uid 0, under which Add notes an unreadable meta row.
func (s *Salvage) partitionOf(r record.Record) (uid uint64, ok bool) {
	key, _, _ := r.Row()
	uid, ok = rows.UIDOf(shard.Space(r.Space()), key)
	return uid, ok && (!shard.Space(r.Space()).Shared() || (uid != 0 && s.partitions[uid] != nil))
}

// touches reports whether a gap may have had rows whose keys begin with prefix.
func (s *Salvage) touches(space shard.Space, hash uint32, prefix []byte) bool {
	key := newRecord(s.buckets, space, hash, prefix, nil).Key
	return slices.ContainsFunc(s.gaps, func(g [2][]byte) bool {
		return bytes.Compare(key, g[1]) < 0 && (bytes.Compare(g[0], key) <= 0 || bytes.HasPrefix(g[0], key))
	})
}

// Plan ends the first pass. had is what the backup had when it was whole.
func (s *Salvage) Plan(had *v1.BackupCounts, now time.Time) (*Loss, error) {
	loss := &Loss{Tasks: had.GetTasks(), APIKeys: had.GetApiKeys() - s.apiKeys, UnknownQueues: had.GetQueues() - int64(len(s.queues)), Queues: []*QueueLoss{}}
	for _, g := range s.gaps {
		loss.Buckets = append(loss.Buckets, [2]uint32{binary.BigEndian.Uint32(g[0]), binary.BigEndian.Uint32(g[1])})
	}
	byQueue := s.identify()
	for _, root := range slices.SortedFunc(maps.Keys(byQueue), func(a, b routing.Partition) int { return cmp.Compare(a.Key(), b.Key()) }) {
		damaged := len(s.Damaged)
		q, err := s.planQueue(root, byQueue[root], now)
		if err != nil {
			return nil, err
		}
		loss.Tasks -= q.Salvaged
		if q.Settings {
			loss.UnknownQueues--
		}
		if q.Settings || q.Tasks > 0 || q.Uncounted > 0 || len(s.Damaged) > damaged {
			loss.Queues = append(loss.Queues, q)
		}
	}
	slices.SortFunc(s.added, func(a, b record.Record) int { return bytes.Compare(a.Key, b.Key) })
	s.bound(loss)
	return loss, nil
}

// bound sets the most that each queue can have lost.
func (s *Salvage) bound(loss *Loss) {
	unexplained := loss.Tasks
	for _, q := range loss.Queues {
		unexplained -= q.Tasks
	}
	for _, q := range loss.Queues {
		q.AtMost = q.Tasks
		// Even if no partition is uncounted, one of a sticky queue may have gone without a trace.
		if _, exact := s.census[routing.Root(q.Namespace, q.Queue).Key()]; !exact {
			q.AtMost += max(unexplained, 0)
		}
	}
}

// identify names the partitions that have lost their meta rows, by the hash in their other rows. It returns the uids of each queue.
func (s *Salvage) identify() map[routing.Partition][]uint64 {
	byQueue := map[routing.Partition][]uint64{}
	nameless := map[uint32]uint64{}
	for root := range s.queues {
		byQueue[root] = nil
	}
	for key := range s.census {
		if root, ok := routing.ParseKey(key); ok {
			byQueue[root] = nil
		}
	}
	for uid, p := range s.partitions {
		root := p.id.Sibling(0)
		if p.meta {
			byQueue[root] = append(byQueue[root], uid)
		} else {
			nameless[p.hash] = uid
		}
	}
	for root := range byQueue {
		for n := int32(0); n < cmp.Or(s.queues[root], routing.MaxPartitions) && len(nameless) > 0; n++ {
			id := root.Sibling(n)
			if uid, ok := nameless[id.Hash()]; ok && s.touches(rows.SpaceMeta, id.Hash(), []byte(id.Key())) {
				delete(nameless, id.Hash())
				s.partitions[uid].id = id
				byQueue[root] = append(byQueue[root], uid)
				s.added = append(s.added, newRecord(s.buckets, rows.SpaceMeta, id.Hash(), []byte(id.Key()), rows.LostMeta(uid)))
			}
		}
	}
	return byQueue
}

func (s *Salvage) planQueue(root routing.Partition, uids []uint64, now time.Time) (*QueueLoss, error) {
	hash, key := fanout.RowOf(root)
	count, hasRow := s.queues[root]
	q := &QueueLoss{Namespace: root.Namespace, Queue: root.Queue, Settings: !hasRow && s.touches(rows.SpaceQueues, hash, key),
		Schedules: s.touches(rows.SpaceSchedules, root.Hash(), nil)}
	standIn := &v1.StoredQueue{Namespace: root.Namespace, Name: root.Queue, Config: &v1.QueueConfig{}, Paused: true, PausedBy: salvagedBy, PausedAt: timestamppb.New(now)}
	count = cmp.Or(count, routing.DefaultPartitions)
	counted := map[routing.Partition]bool{}
	for _, uid := range uids {
		p := s.partitions[uid]
		q.Salvaged += p.tasks
		q.Tasks += max(p.counted-p.tasks, 0)
		count = max(count, p.id.Number+1)
		counted[p.id] = p.meta
		standIn.Config.Ordered = standIn.Config.Ordered || p.ordered
		standIn.SequenceBase = max(standIn.SequenceBase, p.sequence)
		prefix := binary.BigEndian.AppendUint64(nil, uid)
		p.lacksTasks = p.mayLackTasks() && (s.touches(rows.SpaceBacklog, p.hash, prefix) || s.touches(rows.SpaceDeferred, p.hash, prefix))
		if !p.meta || slices.ContainsFunc(rows.PartitionSpaces, func(space shard.Space) bool { return s.touches(space, p.hash, prefix) }) {
			s.Damaged = append(s.Damaged, p.id)
		}
	}
	for n := range count {
		if id := root.Sibling(n); !counted[id] && s.touches(rows.SpaceMeta, id.Hash(), []byte(id.Key())) {
			q.Uncounted++
		}
	}
	if had, ok := s.census[root.Key()]; ok {
		q.Tasks = max(had-q.Salvaged, 0)
	}
	if !q.Settings {
		return q, nil
	}
	row, err := fanout.LostRow(standIn, count, now)
	s.added = append(s.added, newRecord(s.buckets, rows.SpaceQueues, hash, key, row))
	return q, err
}

// Mend returns the next records of the second pass with the stand-ins for lost rows, and without the rows that nothing leads to.
func (s *Salvage) Mend(records []byte) (mended []byte, err error) {
	err = record.Each(records, func(r record.Record) error {
		for ; len(s.added) > 0 && bytes.Compare(s.added[0].Key, r.Key) < 0; s.added = s.added[1:] {
			mended = s.added[0].Append(mended)
		}
		if s.keeps(r) {
			mended = r.Append(mended)
		}
		return nil
	})
	return mended, err
}

func (s *Salvage) keeps(r record.Record) bool {
	uid, ok := s.partitionOf(r)
	if !ok {
		return true
	}
	p := s.partitions[uid]
	if p == nil || p.id.Queue == "" {
		return false
	} else if !p.lacksTasks || shard.Space(r.Space()) != rows.SpaceIDs {
		return true
	}
	// An ID without a body means that its task was completed. The repair writes the IDs of the remaining tasks again.
	var id rows.IDRow
	_, _, value := r.Row()
	return id.Decode(value) == nil && (id.Ending != rows.EndingNone || s.kept[taskRef{uid, id.Seq}])
}

// Rest returns the records that end the second pass.
func (s *Salvage) Rest() (records []byte) {
	for _, r := range s.added {
		records = r.Append(records)
	}
	return records
}
