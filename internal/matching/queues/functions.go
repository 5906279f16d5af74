package queues

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"google.golang.org/grpc/codes"
)

// Names of the functions on the rows of queues.
const (
	FnQueueCreate       = "matching.queue.create"
	FnQueueCreateWithin = "matching.queue.create_within"
	FnQueueSwap         = "matching.queue.swap"
	FnQueueDelete       = "matching.queue.delete"
	FnStickyUse         = "matching.sticky.use"
	FnStickyUseWithin   = "matching.sticky.use_within"
	FnStickyForget      = "matching.sticky.forget"
)

// RegisterFunctions adds the functions on the rows of queues to a store's registry.
func RegisterFunctions(reg *storage.Registry) {
	reg.RegisterVersioned(FnQueueCreate, createQueueRow, KnownArgs)
	reg.RegisterVersioned(FnQueueCreateWithin, queueRows.putWithin, KnownArgs)
	reg.RegisterVersioned(FnQueueSwap, swapQueueRow, KnownArgs)
	reg.RegisterVersioned(FnQueueDelete, deleteQueueRow, KnownArgs)
	reg.RegisterVersioned(FnStickyUse, useSticky, KnownArgs)
	reg.RegisterVersioned(FnStickyUseWithin, stickyRows.putWithin, KnownArgs)
	reg.RegisterVersioned(FnStickyForget, forgetStickyRow, KnownArgs)
	reg.RegisterRead(fnScan, scanRows)
}

// Queue rows. Arguments: version | hash 4 | key length 2 | key | row.
func QueueArgs(hash uint32, key, row []byte) []byte {
	a := []byte{rows.WriteVersion}
	a = binary.BigEndian.AppendUint32(a, hash)
	a = binary.BigEndian.AppendUint16(a, uint16(len(key)))
	a = append(a, key...)
	return append(a, row...)
}

func splitQueueArgs(args []byte) (hash uint32, key, row []byte, err error) {
	r := rows.Reader{Rest: args}
	version := r.Byte()
	hash = r.U32()
	key = r.Bytes(int(r.U16()))
	if r.Bad || version != rows.WriteVersion {
		return 0, nil, nil, rows.Corrupt("queue arguments")
	}
	return hash, key, r.Rest, nil
}

func createQueueRow(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	if _, ok, err := tx.Get(rows.SpaceQueues, key); err != nil {
		return nil, err
	} else if ok {
		return nil, errQueueExists
	}
	return nil, tx.Put(rows.SpaceQueues, hash, key, row)
}

// swapped is the result of a swap that took place; it is empty when the row was not
// what the caller had seen.
var swapped = []byte{1}

// swapArgs is what swapQueueRow takes for a row: length of the old row 4 | old | new.
func swapArgs(old, fresh []byte) []byte {
	b := binary.BigEndian.AppendUint32(make([]byte, 0, 4+len(old)+len(fresh)), uint32(len(old)))
	b = append(b, old...)
	return append(b, fresh...)
}

// swapQueueRow replaces a queue's row if it is still what its caller has read.
func swapQueueRow(tx *storage.Tx, args []byte) ([]byte, error) {
	hash, key, row, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	r := rows.Reader{Rest: row}
	old := r.Bytes(int(r.U32()))
	if r.Bad {
		return nil, rows.Corrupt("queue arguments")
	}
	now, ok, err := tx.Get(rows.SpaceQueues, key)
	switch {
	case err != nil:
		return nil, err
	case !ok:
		return nil, errNoQueue
	case !bytes.Equal(now, old):
		return nil, nil
	}
	return swapped, tx.Put(rows.SpaceQueues, hash, key, r.Rest)
}

func deleteQueueRow(tx *storage.Tx, args []byte) ([]byte, error) {
	_, key, _, err := splitQueueArgs(args)
	if err != nil {
		return nil, err
	}
	return nil, tx.Delete(rows.SpaceQueues, key)
}

var (
	errQueueExists = reason.New(codes.AlreadyExists, reason.QueueAlreadyExists, nil, "the queue already exists")
	errNoQueue     = reason.New(codes.NotFound, reason.QueueNotFound, nil, "the queue does not exist")
)

// KnownArgs returns an error for arguments in a version that this program does not know; see
// storage.Registry.RegisterVersioned. Whatever else is wrong with them is the function's own error.
func KnownArgs(args []byte) error {
	if len(args) > 0 && args[0] != rows.WriteVersion {
		return fmt.Errorf("matching: the arguments have version %d, but this program supports only version %d", args[0], rows.WriteVersion)
	}
	return nil
}
