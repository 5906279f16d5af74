package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The space operations has four kinds of rows, told apart by the byte after the uid. Running operations are apart from
// ended ones, so that loading a root does not read its history.
const (
	operationRunning byte = iota + 1
	operationEnded
	operationPart
	operationErased // see ErasedMark
)

// Operation is a change of many tasks. Its row is in the root of their queue.
type Operation struct {
	ID string // chosen by the client; it can be used again once the operation is forgotten
	// Number is random. It names the parts, so that those of an earlier operation with this ID are never continued.
	Number  uint64
	EndedAt int64  // unix nanoseconds; 0 while it runs
	Data    string // a v1.StoredOperation
}

func (o *Operation) Fields() []any { return []any{&o.ID, &o.Number, &o.EndedAt, &o.Data} }

func (o *Operation) Key(uid uint64) (keyspace.Space, []byte) {
	kind := operationRunning
	if o.EndedAt != 0 {
		kind = operationEnded
	}
	return SpaceOperations, append(operationsAt(uid, kind), o.ID...)
}

// OperationPart is the progress of an operation in one partition. It is written with the changes that it counts.
type OperationPart struct {
	Number uint64 // of the operation
	// Phase and Cursor say where the scan continues; package bulkrules defines them.
	Phase  uint8
	Cursor string
	// End is the key at which the scan ends, if it has one.
	End string
	// Pending are the ids of tasks to look at before the scan continues, one after the other.
	Pending                    string
	Examined, Changed, Skipped int64
	Done                       bool
	Extensions                 Extensions
}

// AddUnreadable counts tasks that were not selected because their payloads are encrypted or offloaded.
func (p *OperationPart) AddUnreadable(n int64) {
	p.Extensions = p.Extensions.With(partTagUnreadable, binary.AppendVarint(nil, p.Unreadable()+n))
}

// Unreadable returns how many tasks AddUnreadable has counted.
func (p *OperationPart) Unreadable() int64 {
	value, _ := p.Extensions.Get(partTagUnreadable)
	n, _ := binary.Varint(value)
	return n
}

// Flag counts a task that was changed although its failure was handled, or its run had started.
func (p *OperationPart) Flag() {
	p.Extensions = p.Extensions.With(partTagFlagged, binary.AppendVarint(nil, p.Flagged()+1))
}

// Flagged returns how many tasks Flag has counted.
func (p *OperationPart) Flagged() int64 {
	value, _ := p.Extensions.Get(partTagFlagged)
	n, _ := binary.Varint(value)
	return n
}

// Skip counts a skipped task. Package bulkrules defines the reasons.
func (p *OperationPart) Skip(reason uint8) {
	counts := p.Skips()
	counts = append(counts, make([]int64, max(int(reason)+1-len(counts), 0))...)
	counts[reason]++
	var value []byte
	for _, n := range counts {
		value = binary.AppendVarint(value, n)
	}
	p.Skipped, p.Extensions = p.Skipped+1, p.Extensions.With(partTagSkips, value)
}

// Skips returns the number of skipped tasks by reason. It lacks those skipped below feature.ExtensibleRows.
func (p *OperationPart) Skips() (counts []int64) {
	value, _ := p.Extensions.Get(partTagSkips)
	for r := (Reader{Rest: value}); len(r.Rest) > 0 && !r.Bad; {
		counts = append(counts, r.varint())
	}
	return counts
}

func (p *OperationPart) Fields() []any {
	return []any{&p.Number, &p.Phase, &p.Cursor, &p.End, &p.Pending, &p.Examined, &p.Changed, &p.Skipped, &p.Done, &p.Extensions}
}

func (p *OperationPart) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceOperations, binary.BigEndian.AppendUint64(operationsAt(uid, operationPart), p.Number)
}

func operationsAt(uid uint64, kind byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uid), kind)
}

// GetOperation returns an operation, running or ended, or nil.
func GetOperation(v View, uid uint64, id string) (*Operation, error) {
	for _, o := range []*Operation{{ID: id}, {ID: id, EndedAt: 1}} {
		if ok, err := Get(v, uid, o); ok || err != nil {
			return o, err
		}
	}
	return nil, nil
}

// RunningOperations returns the operations of a root that have not ended.
func RunningOperations(v View, uid uint64) ([]*Operation, error) {
	return operationRows[Operation](v, uid, operationRunning)
}

// EndedOperations returns the ended operations that a root still remembers.
func EndedOperations(v View, uid uint64) ([]*Operation, error) {
	return operationRows[Operation](v, uid, operationEnded)
}

// OperationParts returns the parts that a partition has. They outlast their operations until the next one begins.
func OperationParts(v View, uid uint64) ([]*OperationPart, error) {
	return operationRows[OperationPart](v, uid, operationPart)
}

func operationRows[T any, P interface {
	*T
	Record
}](v View, uid uint64, kind byte) (all []P, err error) {
	var bad error
	err = v.Scan(SpaceOperations, operationsAt(uid, kind), operationsAt(uid, kind+1), false, func(_, value []byte) bool {
		r := P(new(T))
		bad, all = Decode(value, r), append(all, r)
		return bad == nil
	})
	return all, cmp.Or(err, bad)
}

// operation checks a row of the space operations.
func (c *checker) operation(key, value []byte) {
	if len(key) > 8 && key[8] == operationErased {
		c.intact(&ErasedMark{}, "; an erasure that is running may miss the relatives of a task")
		return
	}
	if len(key) == 17 && key[8] == operationPart {
		if Decode(value, &OperationPart{}) != nil {
			// Without its row, a running operation would begin again here, and change tasks a second time.
			c.report("the row cannot be read", "end the operation in this partition")
			c.set(c.space, key, Encode(&OperationPart{Number: LastSeq(key), Done: true}))
		}
		return
	}
	var o Operation
	err := Decode(value, &o)
	if _, want := o.Key(c.UID); err != nil || string(want) != string(key) {
		c.discard("the row cannot be read")
	}
}

// Index is a space in which a task's key never changes, so a scan of it sees no task twice, even
// over many views. The backlog and the timer index are not such spaces.
type Index keyspace.Space

// The indexes.
const (
	IndexIDs      = Index(SpaceIDs)      // all tasks, by id
	IndexDeferred = Index(SpaceDeferred) // delayed, retrying, held and dead tasks, and some others, in order of addition
	IndexHeld     = Index(SpaceHeld)     // held tasks, in order of addition
	IndexDead     = Index(SpaceDead)     // dead tasks, in order of addition
	IndexLeased   = Index(SpaceLeases)   // leased tasks, in order of addition
	IndexGroups   = Index(SpaceLines)    // in an ordered queue, the tasks of each group in their order
)

// IndexRow is a row of an index.
type IndexRow struct {
	Key string // without the uid
	// Seq is the sequence number of its task. It is 0 if the row alone shows that there is none.
	Seq uint64
	id  routing.TaskID
	row IDRow
}

// Rows returns up to limit rows with keys in [from, to). An empty to stands for the end.
func (x Index) Rows(v View, uid uint64, from, to string, limit int) (found []IndexRow, err error) {
	prefix, end := binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid)
	if to != "" {
		end = append(bytes.Clone(prefix), to...)
	}
	var bad error
	err = v.Scan(keyspace.Space(x), append(prefix, from...), end, false, func(key, value []byte) bool {
		if len(key) < 16 {
			bad = Corrupt("key of a task")
			return false
		}
		s := IndexRow{Key: string(key[8:]), Seq: LastSeq(key)}
		switch x {
		case IndexGroups:
			copy(s.id[:], value)
		case IndexLeased:
			var l Lease
			bad = l.decode(value)
			s.id = l.ID
		case IndexIDs:
			copy(s.id[:], key[8:])
			// The id of a merged add leads to a task that has a row of its own.
			if s.Seq, bad = 0, s.row.Decode(value); s.row.Ending == EndingNone {
				s.Seq = s.row.Seq
			}
		}
		found = append(found, s)
		return bad == nil && len(found) < limit
	})
	return found, cmp.Or(err, bad)
}

// Task reads the task of a row. v must be the view that returned the row. ok is false if it has ended.
func (x Index) Task(v View, uid uint64, s *IndexRow) (f Found, ok bool, err error) {
	switch x {
	case IndexDead:
		return findDead(v, uid, s.Seq)
	case IndexIDs:
		f, ok, err = findByRow(v, uid, s.id, s.row)
	case IndexGroups, IndexLeased:
		f, ok, err = FindTask(v, uid, s.id)
	default:
		f.Seq, f.Loc = s.Seq, deferred
		if ok, err = f.fillBody(v, uid); ok {
			err = f.findState(v, uid)
		}
	}
	return f, ok && !f.Gone, err
}

// LeasedByKey returns the ids of the leased tasks of each key, in order of addition. It reads all leases of the partition,
// which are no more than its owner keeps in memory.
func LeasedByKey(v View, uid uint64) (map[string][]routing.TaskID, error) {
	ids := map[string][]routing.TaskID{}
	var bad error
	err := v.Scan(SpaceLeases, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(_, value []byte) bool {
		var l Lease
		if bad = l.decode(value); bad == nil && l.Constraints.GetKey() != "" {
			ids[l.Constraints.Key] = append(ids[l.Constraints.Key], l.ID)
		}
		return bad == nil
	})
	return ids, cmp.Or(err, bad)
}
