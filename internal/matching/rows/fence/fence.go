package fence

import (
	"context"
	"encoding/binary"
	"math/rand/v2"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// The names of the functions. Write takes the arguments of a rows.Batch.
const (
	Write  = "matching.write"
	fnTake = "matching.take"
	fnDrop = "matching.drop"
)

// Register adds the functions to a store's registry. Those that change a partition's tasks call written with its key.
func Register(reg *storage.Registry, written func(key []byte)) {
	reg.RegisterVersioned(fnTake, take, rows.KnownArgs)
	reg.RegisterVersioned(Write, func(tx *storage.Tx, args []byte) ([]byte, error) { return write(tx, args, written) }, knownWrite)
	reg.RegisterVersioned(fnDrop, func(tx *storage.Tx, args []byte) ([]byte, error) { return drop(tx, args, written) }, knownWrite)
}

// Take fences the previous owner of a partition, and returns its meta row. It creates a partition that does not exist.
func Take(ctx context.Context, store *router.Router, id routing.Partition) (m rows.Meta, err error) {
	row, err := call(ctx, store, id, fnTake, takeArgs(id.Hash(), max(rand.Uint64(), 1), id.Key()))
	if err == nil {
		err = m.Decode(row)
	}
	return m, err
}

// Drop deletes all rows of a partition, if the range ID is the newest.
func Drop(ctx context.Context, store *router.Router, id routing.Partition, uid, rangeID uint64) error {
	var b rows.Batch
	b.Begin(id.Hash(), uid, rangeID, id.Key())
	_, err := call(ctx, store, id, fnDrop, b.Args)
	return err
}

func call(ctx context.Context, store *router.Router, id routing.Partition, fn string, args []byte) ([]byte, error) {
	return store.Call(ctx, shard.BucketOf(id.Hash(), store.BucketCount()), router.CallRW, fn, args)
}

// knownWrite is KnownArgs of a batch. The partition's meta row in it is read by the writes that follow, so
// its version counts, too.
func knownWrite(args []byte) error {
	if err := rows.KnownArgs(args); err != nil && args[0] != rows.AttachVersion && args[0] != rows.ArchiveVersion {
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

// ErrMoved is what a former owner gets.
var ErrMoved = reason.New(codes.Unavailable, reason.PartitionMoved, nil,
	"another node has taken over this partition of the queue; retry")

// errGap rejects a write whose predecessor is missing. The owner then reloads the partition.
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
		return 0, ErrMoved
	}
	if err := storedMeta(row); err != nil {
		return 0, err
	}
	uid, rangeID, batch, ok := rows.MetaIdentity(row)
	if !ok || uid != w.UID || rangeID != w.RangeID {
		return 0, ErrMoved
	}
	return batch, nil
}

// write carries out a batch if its range id is the newest and it follows the last one.
// When the store changes its master, writes of one owner can arrive after others of
// its were lost; and one can arrive twice.
//
// Both promises of a queue rest on these two checks: docs/design/how-a-task-survives.md and docs/design/one-owner.md go
// through what would go wrong without them.
func write(tx *storage.Tx, args []byte, written func([]byte)) ([]byte, error) {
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
	written(w.Key)
	return nil, w.Apply(txRows{tx, w.Hash})
}

// Apply is Write for a store that is closed for a restore.
func Apply(tx *storage.Tx, args []byte) ([]byte, error) { return write(tx, args, func([]byte) {}) }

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
func drop(tx *storage.Tx, args []byte, written func([]byte)) ([]byte, error) {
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
	written(w.Key)
	return nil, tx.Delete(rows.SpaceMeta, w.Key)
}
