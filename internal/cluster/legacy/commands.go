package legacy

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// fnDrop has the same arguments as today. Only the rows that it meets tell the releases apart.
	fnDrop = "matching.drop"

	argsVersion = 1
	spaceSticky = keyspace.Sticky
)

// spaces are those with the rows of a partition.
var spaces = []storage.Space{
	rows.SpaceBacklog, rows.SpaceDeferred, rows.SpaceTimers, rows.SpaceWhen, rows.SpaceLeases, rows.SpaceIDs, rows.SpaceDead,
	rows.SpaceEnded, rows.SpacePasses,
}

// commands are the functions in a log of level 1. Their callers are gone, so only their effect on the rows matters.
var commands = map[string]struct {
	apply func(tx *storage.Tx, args []byte) error
	known func(args []byte) error
}{
	"matching.take":          {take, knownArgs},
	"matching.write":         {write, knownBatch},
	fnDrop:                   {drop, knownHead},
	"matching.queue.create":  {onRow(rows.SpaceQueues, createRow), knownArgs},
	"matching.queue.swap":    {onRow(rows.SpaceQueues, swapRow), knownArgs},
	"matching.queue.delete":  {onRow(rows.SpaceQueues, deleteRow), knownArgs},
	"matching.sticky.use":    {onRow(spaceSticky, putRow), knownArgs},
	"matching.sticky.forget": {onRow(spaceSticky, deleteRow), knownArgs},
}

// RegisterFunctions lets a store replay a log of level 1, and migrate its rows.
func RegisterFunctions(r *storage.Registry) {
	for name, c := range commands {
		r.RegisterRetired(name, func(tx *storage.Tx, args []byte) ([]byte, error) { return nil, c.apply(tx, args) }, c.known)
	}
	r.RegisterMigration(fnMigrate, migrate, knownArgs)
}

var (
	errOtherVersion = errors.New("legacy: the arguments have another version")
	errNoEffect     = errors.New("legacy: the command has no effect")
)

func knownArgs(args []byte) error {
	if len(args) == 0 || args[0] != argsVersion {
		return errOtherVersion
	}
	return nil
}

// knownBatch tells a batch of level 1 by its meta row. The arguments around that have not changed.
func knownBatch(args []byte) error {
	var w rows.Write
	if w.Decode(args) != nil || len(w.Meta) == 0 || w.Meta[0] != metaVersion {
		return errOtherVersion
	}
	return nil
}

func knownHead(args []byte) error { return new(rows.Write).Decode(args) }

// take raises the range id of a partition, or creates it. Arguments: version | hash 4 | uid 8 | key.
func take(tx *storage.Tx, args []byte) error {
	r := read(args[1:])
	hash, uid, key := r.U32(), r.U64(), r.Rest
	row, ok, err := tx.Get(rows.SpaceMeta, key)
	m := meta{Meta: rows.NewMeta(uid)}
	if ok {
		m, err = decodeMeta(row)
	}
	if err != nil || r.Bad {
		return errors.Join(err, errNoEffect)
	}
	m.RangeID, m.Batch = m.RangeID+1, 0
	return tx.Put(rows.SpaceMeta, hash, key, m.encode())
}

// fenced decodes a batch if it is from the partition's latest owner, and returns the number of the one before.
func fenced(tx *storage.Tx, args []byte) (w rows.Write, last uint64, err error) {
	_ = w.Decode(args) // they are known
	row, _, err := tx.Get(rows.SpaceMeta, w.Key)
	r := read(row)
	if err != nil || r.Byte() != metaVersion || r.U64() != w.UID || r.U64() != w.RangeID {
		return w, 0, errors.Join(err, errNoEffect)
	}
	return w, r.U64(), nil
}

func write(tx *storage.Tx, args []byte) error {
	w, last, err := fenced(tx, args)
	if err != nil || w.Batch != last+1 {
		return errors.Join(err, errNoEffect)
	}
	to := withHash{tx, w.Hash}
	if err := to.Put(rows.SpaceMeta, w.Key, w.Meta); err != nil {
		return err
	}
	return w.Apply(to)
}

func drop(tx *storage.Tx, args []byte) error {
	w, _, err := fenced(tx, args)
	if err != nil {
		return err
	}
	for _, space := range spaces {
		if err := tx.DeleteRange(space, binary.BigEndian.AppendUint64(nil, w.UID), rows.UIDEnd(w.UID)); err != nil {
			return err
		}
	}
	return tx.Delete(rows.SpaceMeta, w.Key)
}

// withHash is a transaction whose rows all have one hash.
type withHash struct {
	*storage.Tx
	hash uint32
}

func (t withHash) Put(space storage.Space, key, value []byte) error {
	return t.Tx.Put(space, t.hash, key, value)
}

// A rowChange returns what becomes of a row, nil to delete it. stored is nil if there is none.
type rowChange func(stored, arg []byte) ([]byte, error)

// onRow makes a function on one row. Arguments: version | hash 4 | key length 2 | key | the argument of change.
func onRow(space storage.Space, change rowChange) func(*storage.Tx, []byte) error {
	return func(tx *storage.Tx, args []byte) error {
		r := read(args[1:])
		hash, key := r.U32(), r.Bytes(int(r.U16()))
		stored, _, err := tx.Get(space, key)
		if err != nil || r.Bad {
			return errors.Join(err, errNoEffect)
		}
		row, err := change(stored, r.Rest)
		switch {
		case err != nil:
			return err
		case row == nil:
			return tx.Delete(space, key)
		}
		return tx.Put(space, hash, key, row)
	}
}

func putRow(_, row []byte) ([]byte, error)  { return row, nil }
func deleteRow(_, _ []byte) ([]byte, error) { return nil, nil }

func createRow(stored, row []byte) ([]byte, error) {
	if stored != nil {
		return nil, errNoEffect
	}
	return row, nil
}

// swapRow replaces a row that is still as its caller saw it. Argument: length 4 | expected row | new row.
func swapRow(stored, arg []byte) ([]byte, error) {
	r := read(arg)
	if expected := r.Bytes(int(r.U32())); r.Bad || stored == nil || !bytes.Equal(stored, expected) {
		return nil, errNoEffect
	}
	return r.Rest, nil
}
