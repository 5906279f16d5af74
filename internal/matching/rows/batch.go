package rows

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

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

// PutBody writes an encoded body. stored is the copy in the batch, which the caller may still change until the next
// operation moves Args.
func (b *Batch) PutBody(loc Location, uid, seq uint64, body []byte) (stored []byte) {
	k := b.Op(OpPut, loc.Space())
	b.Args = loc.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, body...)
	b.EndValue(v)
	return b.Args[v:]
}

// DeleteBody deletes the body at loc.
func (b *Batch) DeleteBody(loc Location, uid, seq uint64) {
	k := b.Op(opDelete, loc.Space())
	b.Args = loc.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
}

// ParkBody moves the body of a task that is no longer fresh out of the backlog.
func (b *Batch) ParkBody(from Location, uid, seq uint64) { b.moveBody(from, SpaceDeferred, uid, seq) }

// KeepBody moves the body of an ended task to those that are kept.
func (b *Batch) KeepBody(from Location, uid, seq uint64) { b.moveBody(from, SpaceKeptBodies, uid, seq) }

func (b *Batch) moveBody(from Location, to keyspace.Space, uid, seq uint64) {
	// A move would take the row as it was before the batch.
	if body, ok := b.replaced[seq]; ok {
		b.DeleteBody(from, uid, seq)
		b.Change(Change{to, appendSeqKey(nil, uid, seq), body})
		return
	}
	// For the same reason, a second move starts where the first did.
	if origin, ok := b.parked[seq]; ok && from.Deferred {
		b.DeleteBody(from, uid, seq)
		from = origin
	}
	if to == SpaceDeferred {
		if b.parked == nil {
			b.parked = map[uint64]Location{}
		}
		b.parked[seq] = from
	}
	// The store moves the row, because the partition no longer has the body: it was handed to the worker. It would also
	// be a waste to send it through the log a second time.
	k := b.Op(opMove, from.Space())
	b.Args = from.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, byte(to))
	b.Args = appendSeqKey(b.Args, uid, seq)
	b.EndValue(v)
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

// ReplaceBody overwrites the body of a task. The batch refers to body until the next Begin.
func (b *Batch) ReplaceBody(loc Location, uid, seq uint64, body []byte) {
	b.PutBody(loc, uid, seq, body)
	// A move in the store takes the row as it was before the batch. ParkBody needs the new body, or a move later in
	// this batch would bring back the old one.
	if b.replaced == nil {
		b.replaced = map[uint64][]byte{}
	}
	b.replaced[seq] = body
}

// Operations is a part of a batch's Args that consists of whole operations. As a View it has only the rows that they
// put, which is enough to find a task that they add before it is stored.
type Operations []byte

func (o Operations) Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error) {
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

// Write is a Batch as the store receives it. All slices alias the arguments. internal/matching/functions.go checks the
// range id and the batch number, writes the meta row, and then calls Apply.
type Write struct {
	Hash                uint32
	UID, RangeID, Batch uint64
	Key, Meta           []byte // of the partition's meta row, and its new value
	// Ops are the operations that Next has not returned yet.
	Ops []byte
}

// Decode splits the arguments. It does not look into the operations.
func (w *Write) Decode(args []byte) error {
	r := Reader{Rest: args}
	// The master refuses an unknown version before the call enters the log, and a member that finds one there stops;
	// see knownWrite in package matching. This check protects those that apply writes without a registry, such as
	// simulations.
	if v := r.Byte(); v < WriteVersion || v > ArchiveVersion {
		return fmt.Errorf("matching: write has version %d, but this program supports %d", v, ArchiveVersion)
	}
	w.Hash, w.UID, w.RangeID, w.Batch = r.U32(), r.U64(), r.U64(), r.U64()
	n := int(r.U32())
	w.Key = r.Bytes(int(r.U16()))
	w.Ops = r.Bytes(n)
	w.Meta = r.Rest
	if r.Bad {
		return Corrupt("write")
	}
	return nil
}

// Writer is the transaction that a write is applied to. It copies keys and values.
type Writer interface {
	Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error)
	Put(space keyspace.Space, key, value []byte) error
	Delete(space keyspace.Space, key []byte) error
	DeleteRange(space keyspace.Space, from, to []byte) error
}

// Apply carries out the operations, those of each space in order. It runs on every member of the replica set, so its
// effect may depend only on the arguments and the rows. After an error, the caller must discard the transaction.
func (w *Write) Apply(to Writer) error {
	// A batch alternates between spaces, task by task. The store inserts a row much faster right behind the previous
	// one, so stretches of operations are sorted by space. Each element has a space, and below it an offset.
	stretch := make([]uint64, 0, 512)
	for rest := (Write{Ops: w.Ops}); len(rest.Ops) > 0; {
		at := len(w.Ops) - len(rest.Ops)
		kind, space, _, _, err := rest.Next()
		if err != nil {
			return err
		}
		order := uint64(space)
		twoSpaces := kind == opMove || kind == opAttach || kind == opArchive
		if twoSpaces {
			order = math.MaxUint32 // It ends the stretch and stays last.
		}
		stretch = append(stretch, order<<32|uint64(at))
		if !twoSpaces && len(stretch) < cap(stretch) && len(rest.Ops) > 0 {
			continue
		}
		slices.Sort(stretch)
		for _, op := range stretch {
			if err := w.applyAt(to, uint32(op)); err != nil {
				return err
			}
		}
		stretch = stretch[:0]
	}
	return nil
}

// applyAt carries out the operation at an offset of w.Ops.
func (w *Write) applyAt(to Writer, at uint32) error {
	op := Write{Ops: w.Ops[at:]}
	kind, space, key, value, _ := op.Next() // Apply has read it before
	switch kind {
	case OpPut:
		return to.Put(space, key, value)
	case opDelete:
		return to.Delete(space, key)
	case OpDeleteRange:
		return to.DeleteRange(space, key, value)
	case opMove:
		// It may need a row that an earlier operation of this batch has put.
		return moveRow(to, w.Ops[:at], space, key, value)
	case opArchive:
		return archiveRows(to, key, value)
	case opAttach:
		return attachRow(to, w.Ops[:at], space, key, value)
	}
	// A newer program would have announced a new kind of operation by a new version of the arguments.
	return Corrupt("operation")
}

// moveRow gives a row another space and key. before are the operations of the same batch that precede the move.
func moveRow(to Writer, before []byte, space keyspace.Space, key, target []byte) error {
	if len(target) == 0 {
		return Corrupt("operation")
	}
	row, ok, err := to.Get(space, key)
	if err != nil {
		return err
	}
	// A transaction reads the rows as they were before the command. While earlier writes are slow, a task can be added
	// and leased, and its lease can expire, all in one batch. Its body is then still among the operations.
	if !ok {
		for w := (Write{Ops: before}); len(w.Ops) > 0; {
			kind, s, k, v, err := w.Next()
			if err != nil {
				return err
			}
			if kind == OpPut && s == space && bytes.Equal(k, key) {
				row, ok = v, true
			}
		}
	}
	// The task would be lost without a trace if this were ignored.
	if !ok {
		return Corrupt("missing row to move")
	}
	// The value that Get returned is valid only until the next call.
	if err := to.Put(keyspace.Space(target[0]), target[1:], bytes.Clone(row)); err != nil {
		return err
	}
	// If the row came from this batch, it is both put and deleted by it, and the later operation counts.
	return to.Delete(space, key)
}

// Next removes the first operation from w.Ops and returns it.
func (w *Write) Next() (kind byte, space keyspace.Space, key, value []byte, err error) {
	r := Reader{Rest: w.Ops}
	kind = r.Byte()
	space = keyspace.Space(r.Byte())
	key = r.Bytes(int(r.U16()))
	if kind != opDelete {
		value = r.Bytes(int(r.U32()))
	}
	// A reader that has run out of bytes returns zeros and remembers it, so one check covers all fields.
	if r.Bad {
		return 0, 0, nil, nil, Corrupt("operation")
	}
	w.Ops = r.Rest
	return kind, space, key, value, nil
}
