package rows

import (
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The space operations has three kinds of rows, told apart by the byte after the uid. Running operations are apart from
// ended ones, so that loading a root does not read its history.
const (
	operationRunning byte = iota + 1
	operationEnded
	operationPart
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
	// Phase and Cursor say where the scan continues; package bulk defines them.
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

// partTagSkips is the tag of the counts that Skips returns, as varints.
const partTagSkips Tag = 1

// Skip counts a skipped task. Package bulk defines the reasons.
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
