package rows

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Batch builds one fenced write: rows to put, move and delete, which take effect together or not at all. The rows are
// encoded directly into the arguments of the function matching.write, without an intermediate form:
//
//	version 2 | hash 4 | uid 8 | range id 8 | batch 8 | operations length 4 | key length 2 |
//	partition key | operations | meta row
//
// The hash is the partition key's; the store keeps it with every row. Batch numbers are consecutive, and start at 1
// under each range id. An operation is
//
//	kind 1 | space 1 | key length 2 | key | value length 4 | value
//
// The value of a range deletion is the end of the range, that of a move is the new space and key, and a deletion has
// none.
type Batch struct {
	// Args are the arguments. Their memory is reused by the next Begin.
	Args  []byte
	Ops   int // number of operations
	opsAt int // where they start in Args
	// SeparateBodies says that large bodies are written to the space bodies. It needs feature.SeparateBodies.
	SeparateBodies bool
	// replaced has the bodies that ReplaceBody has written, by sequence number.
	replaced map[uint64][]byte
	// parked has where the bodies were that the store is to park, by sequence number.
	parked map[uint64]Location
}

// WriteVersion is the first byte of the arguments of all functions of package matching. What a function does with
// arguments of one version must never change, because members of a replica set may run different versions of the
// program and still have to end up with the same rows. Another kind of operation needs a new version, and so does a
// change of the bytes of a row that a function creates itself, such as the meta row in matching.take. Members that do
// not know a version stop.
const WriteVersion = 2

// AttachVersion takes the place of WriteVersion in a batch with an opAttach. It needs feature.FailureHandlers.
const AttachVersion = 3

// ArchiveVersion does the same for a batch that may also have an opArchive. It needs feature.History.
const ArchiveVersion = 4

// Kinds of operations. Their numbers are in the log.
const (
	OpPut byte = iota + 1
	opDelete
	OpDeleteRange
	opMove
	opAttach  // see failure.go
	opArchive // see archive.go
)

const (
	batchAt  = 1 + 4 + 8 + 8 // offset of the batch number in Args
	opsLenAt = batchAt + 8
)

// Begin starts a batch of the partition with this store key, under the range id of its owner.
func (b *Batch) Begin(hash uint32, uid, rangeID uint64, key string) {
	a := append(b.Args[:0], WriteVersion)
	a = binary.BigEndian.AppendUint32(a, hash)
	a = binary.BigEndian.AppendUint64(a, uid)
	a = binary.BigEndian.AppendUint64(a, rangeID)
	// Seal fills in the batch number and the length of the operations. A number must not be given out earlier: a batch
	// that stays empty is never written, and its number would be missing in the sequence that the store checks.
	a = append(a, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	a = binary.BigEndian.AppendUint16(a, uint16(len(key)))
	a = append(a, key...)
	b.opsAt = len(a)
	b.Args, b.replaced = a, nil
	clear(b.parked)
}

// Seal ends the batch. m.Batch must be its number. The meta row comes last, since it describes the partition after all
// operations.
func (b *Batch) Seal(m *Meta) {
	// The header has fixed-width slots for these two, so they can be filled in without moving the operations.
	binary.BigEndian.PutUint64(b.Args[batchAt:], m.Batch)
	binary.BigEndian.PutUint32(b.Args[opsLenAt:], uint32(len(b.Args)-b.opsAt))
	b.Args = m.Append(b.Args)
}

// Fence returns a batch that only raises the range id in a meta row, which MetaIdentity must have accepted. The store
// refuses it if the partition has changed since the row was read.
func Fence(id routing.Partition, meta []byte) []byte {
	uid, rangeID, batch, _ := MetaIdentity(meta)
	var b Batch
	b.Begin(id.Hash(), uid, rangeID, id.Key())
	// It takes the place of the owner's next batch, so the store accepts only one of the two.
	binary.BigEndian.PutUint64(b.Args[batchAt:], batch+1)
	a := append(b.Args, meta[0])
	for _, n := range [...]uint64{uid, rangeID + 1, 0} {
		a = binary.BigEndian.AppendUint64(a, n)
	}
	// The rest of the row is copied without being decoded, because it may be what needs the repair.
	return append(a, meta[metaFixed:]...)
}

// Op starts an operation. The caller appends the key to Args and calls EndKey with the returned offset. For a value, it
// then calls BeginValue, appends the value to Args, and calls EndValue. Building in place saves a copy of every row.
func (b *Batch) Op(kind byte, space keyspace.Space) (keyAt int) {
	// The length of the key is only known at its end, so EndKey fills in the two bytes that are left for it here.
	b.Ops++
	b.Args = append(b.Args, kind, byte(space), 0, 0)
	return len(b.Args)
}

// EndKey ends the key that Op started.
func (b *Batch) EndKey(keyAt int) {
	binary.BigEndian.PutUint16(b.Args[keyAt-2:], uint16(len(b.Args)-keyAt))
}

// BeginValue starts the value of an operation; see Op.
func (b *Batch) BeginValue() (valueAt int) {
	// Reserving the length lets the caller encode straight into Args, without a buffer of its own.
	b.Args = append(b.Args, 0, 0, 0, 0)
	return len(b.Args)
}

// EndValue ends the value that BeginValue started.
func (b *Batch) EndValue(valueAt int) {
	binary.BigEndian.PutUint32(b.Args[valueAt-4:], uint32(len(b.Args)-valueAt))
}

// PutPass writes how far a fairness key has advanced.
func (b *Batch) PutPass(uid uint64, priority uint8, key string, pass uint64) {
	k := b.Op(OpPut, SpacePasses)
	b.Args = appendPassKey(b.Args, uid, priority, key)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, FormatV1)
	b.Args = binary.AppendUvarint(b.Args, pass)
	b.EndValue(v)
}

// DeletePass deletes the row that PutPass wrote.
func (b *Batch) DeletePass(uid uint64, priority uint8, key string) {
	k := b.Op(opDelete, SpacePasses)
	b.Args = appendPassKey(b.Args, uid, priority, key)
	b.EndKey(k)
}

// PutID writes the row of a task's id.
func (b *Batch) PutID(uid uint64, id routing.TaskID, row *IDRow) {
	k := b.Op(OpPut, SpaceIDs)
	b.Args = AppendIDKey(b.Args, uid, id)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = row.Append(b.Args)
	b.EndValue(v)
}

// DeleteID deletes the row of a task's id, after which an add with this id is a new task.
func (b *Batch) DeleteID(uid uint64, id routing.TaskID) {
	k := b.Op(opDelete, SpaceIDs)
	b.Args = AppendIDKey(b.Args, uid, id)
	b.EndKey(k)
}

// PutRow writes a row of a space that is ordered by sequence number.
func (b *Batch) PutRow(space keyspace.Space, uid, seq uint64, row interface{ Append([]byte) []byte }) {
	k := b.Op(OpPut, space)
	b.Args = appendSeqKey(b.Args, uid, seq)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = row.Append(b.Args)
	b.EndValue(v)
}

// DeleteRow deletes a row that PutRow wrote.
func (b *Batch) DeleteRow(space keyspace.Space, uid, seq uint64) {
	k := b.Op(opDelete, space)
	b.Args = appendSeqKey(b.Args, uid, seq)
	b.EndKey(k)
}

// PutTimer lets a task wait until at, a time as described at OwnTime.
func (b *Batch) PutTimer(uid uint64, at int64, seq uint64, s *Scheduled) {
	k := b.Op(OpPut, SpaceTimers)
	b.Args = AppendTimerKey(b.Args, uid, at, seq)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = s.Append(b.Args)
	b.EndValue(v)

	// A lookup by id knows the sequence number but not the time, and finds the first row through this one.
	b.PutRow(SpaceWhen, uid, seq, when(at))
}

// DeleteTimer deletes both rows that PutTimer wrote.
func (b *Batch) DeleteTimer(uid uint64, at int64, seq uint64) {
	k := b.Op(opDelete, SpaceTimers)
	b.Args = AppendTimerKey(b.Args, uid, at, seq)
	b.EndKey(k)
	b.DeleteRow(SpaceWhen, uid, seq)
}

// Operations is a part of a batch's Args that consists of whole operations. As a View it has only the rows that they
// put, which is enough to find a task that they add before it is stored.
type Operations []byte

func (o Operations) Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error) {
	if value, ok, err = o.get(space, key); ok && keyspace.IsReference(space, key, value) {
		return o.get(SpaceBodies, keyspace.AppendReferredKey(nil, key))
	}
	return value, ok, err
}

func (o Operations) get(space keyspace.Space, key []byte) (value []byte, ok bool, err error) {
	for w := (Write{Ops: o}); len(w.Ops) > 0; {
		kind, s, k, v, err := w.Next()
		if err != nil {
			return nil, false, err
		}
		// The last operation on a row counts.
		if s == space && bytes.Equal(k, key) {
			value, ok = v, kind == OpPut
		}
	}
	return value, ok, nil
}

// Scan fails, because operations are not ordered by key.
func (Operations) Scan(keyspace.Space, []byte, []byte, bool, func(key, value []byte) bool) error {
	return errors.ErrUnsupported
}
