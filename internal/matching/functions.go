package matching

import (
	"encoding/binary"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/diagnose/depth"
	"github.com/switchyard-dev/switchyard/internal/matching/alarm"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/repair"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FunctionPrefix begins the names of all functions that the queues have in the store.
const FunctionPrefix = "matching."

// Names of the functions that this package registers with the store.
const (
	fnTake  = "matching.take"
	fnWrite = "matching.write"
	fnDrop  = "matching.drop"
	fnCheck = "matching.check"
)

// RegisterFunctions adds the functions that queues need to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	queues.RegisterFunctions(reg)
	depth.RegisterFunctions(reg)
	alarm.RegisterFunctions(reg)
	reg.RegisterVersioned(fnTake, take, queues.KnownArgs)
	reg.RegisterVersioned(fnWrite, write, knownWrite)
	reg.RegisterVersioned(fnDrop, drop, knownWrite)
	reg.RegisterRead(fnCheck, func(v *storage.View, args []byte) ([]byte, error) { return repair.ReadPage(v, args) })
}

// knownWrite is KnownArgs of a batch. The partition's meta row in it is read by the writes that follow, so
// its version counts, too.
func knownWrite(args []byte) error {
	if err := queues.KnownArgs(args); err != nil {
		return err
	}
	var w rows.Write
	if w.Decode(args) != nil {
		return nil
	}
	return rows.KnownMeta(w.Meta)
}

// takeArgs: version | hash 4 | uid 8 (for a partition that is new) | key.
func takeArgs(hash uint32, uid uint64, key string) []byte {
	a := []byte{rows.WriteVersion}
	a = binary.BigEndian.AppendUint32(a, hash)
	a = binary.BigEndian.AppendUint64(a, uid)
	return append(a, key...)
}

// take raises a partition's range id, making the partition if there is none, and
// returns its meta row.
func take(tx *storage.Tx, args []byte) ([]byte, error) {
	r := rows.Reader{Rest: args}
	version, hash, uid, key := r.Byte(), r.U32(), r.U64(), r.Rest
	if r.Bad || version != rows.WriteVersion {
		return nil, rows.Corrupt("take")
	}
	m := rows.NewMeta(uid)
	old, ok, err := tx.Get(rows.SpaceMeta, key)
	if err != nil {
		return nil, err
	}
	if ok {
		if err := storedMeta(old); err != nil {
			return nil, err
		}
		if err := m.Decode(old); err != nil {
			return nil, err
		}
	}
	m.RangeID++
	m.Batch = 0
	row := m.Append(nil)
	return row, tx.Put(rows.SpaceMeta, hash, key, row)
}

// storedMeta returns the error of a function that has found a meta row of another version.
func storedMeta(row []byte) error {
	switch err := rows.KnownMeta(row); err {
	case nil:
		return nil
	case rows.ErrNotMigrated:
		return storage.ErrNotMigrated
	default:
		return engine.Fatal(err)
	}
}

var errMoved = reason.New(codes.Unavailable, reason.PartitionMoved, nil,
	"another node has taken over this partition of the queue; retry")

// errGap is what a write gets that would have to wait for one before it: the owner
// starts again from what has been written.
var errGap = reason.New(codes.Unavailable, reason.PartitionMoved, nil,
	"an earlier write to this partition of the queue is missing; retry")

// checkRange refuses an owner that doesn't hold the newest range id. It returns the number
// of the last write under it.
func checkRange(tx *storage.Tx, w *rows.Write) (batch uint64, err error) {
	row, ok, err := tx.Get(rows.SpaceMeta, w.Key)
	if err != nil {
		return 0, err
	}
	if !ok {
		return 0, errMoved
	}
	if err := storedMeta(row); err != nil {
		return 0, err
	}
	uid, rangeID, batch, ok := rows.MetaIdentity(row)
	if !ok || uid != w.UID || rangeID != w.RangeID {
		return 0, errMoved
	}
	return batch, nil
}

// write carries out a batch if its range id is the newest and it follows the last one.
// When the store changes its master, writes of one owner can arrive after others of
// its were lost; and one can arrive twice.
//
// Both promises of a queue rest on these two checks: docs/how-a-task-survives.md and docs/one-owner.md go
// through what would go wrong without them.
func write(tx *storage.Tx, args []byte) ([]byte, error) {
	var w rows.Write
	if err := w.Decode(args); err != nil {
		return nil, err
	}
	last, err := checkRange(tx, &w)
	if err != nil {
		return nil, err
	}
	if w.Batch != last+1 {
		return nil, errGap
	}
	if err := tx.Put(rows.SpaceMeta, w.Hash, w.Key, w.Meta); err != nil {
		return nil, err
	}
	return nil, w.Apply(txRows{tx, w.Hash})
}

// txRows is a transaction whose rows all have one hash.
type txRows struct {
	*storage.Tx
	hash uint32
}

func (t txRows) Put(space storage.Space, key, value []byte) error {
	return t.Tx.Put(space, t.hash, key, value)
}

// drop deletes a partition with all its rows if the range id is the newest. Its
// argument is a batch; only the head counts.
func drop(tx *storage.Tx, args []byte) ([]byte, error) {
	var w rows.Write
	if err := w.Decode(args); err != nil {
		return nil, err
	}
	if _, err := checkRange(tx, &w); err != nil {
		return nil, err
	}
	from := binary.BigEndian.AppendUint64(nil, w.UID)
	to := rows.UIDEnd(w.UID)
	for _, s := range rows.PartitionSpaces {
		if err := tx.DeleteRange(s, from, to); err != nil {
			return nil, err
		}
	}
	return nil, tx.Delete(rows.SpaceMeta, w.Key)
}
