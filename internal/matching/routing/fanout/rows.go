package fanout

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// NamespaceBucket is the bucket that has the rows of a namespace's queues.
func (q *Queues) NamespaceBucket(namespace string) shard.BucketID {
	return shard.BucketOf(namespaceHash(namespace), q.router.BucketCount())
}

func queueNotFound(queue string) error {
	return reason.New(codes.NotFound, reason.QueueNotFound, map[string]string{"queue": queue}, "queue %q does not exist", queue)
}

// errNoStore: see QueuesOptions.Router.
var errNoStore = reason.New(codes.Unimplemented, reason.UnknownMethod, nil, "a direct client supports only calls that concern tasks; send this call to a frontend")

// GetRow reads a queue's row.
func (q *Queues) GetRow(ctx context.Context, namespace, queue string) (row *v1.StoredQueue, err error) {
	row, _, err = q.getQueueRow(ctx, namespace, queue)
	return row, err
}

// getQueueRow also returns the row as it is stored.
func (q *Queues) getQueueRow(ctx context.Context, namespace, queue string) (decoded *v1.StoredQueue, stored []byte, err error) {
	if q.router == nil {
		return nil, nil, errNoStore
	}
	stored, err = views.Rows(ctx, q.router, q.NamespaceBucket(namespace), router.CallMR, func(v *storage.View) ([]byte, error) {
		row, ok, err := v.Get(rows.SpaceQueues, queueKey(namespace, queue))
		if err == nil && !ok {
			err = queueNotFound(queue)
		}
		return bytes.Clone(row), err
	})
	if err == nil {
		decoded, err = queuerow.Decode(stored)
	}
	return decoded, stored, q.StoreError(err)
}

// callQueue runs one of the functions on queue rows.
func (q *Queues) callQueue(ctx context.Context, fn string, queue *v1.StoredQueue) error {
	row, err := queuerow.Encode(queue)
	if err != nil {
		return err
	}
	_, err = q.callQueueRow(ctx, fn, queue, row)
	return err
}

func (q *Queues) callQueueRow(ctx context.Context, fn string, queue *v1.StoredQueue, row []byte) ([]byte, error) {
	if q.router == nil {
		return nil, errNoStore
	}
	args := QueueArgs(namespaceHash(queue.GetNamespace()), queueKey(queue.GetNamespace(), queue.GetName()), row)
	result, err := q.router.Call(ctx, q.NamespaceBucket(queue.GetNamespace()), router.CallRW, fn, args)
	return result, q.StoreError(err)
}

// CreateOnUse creates a queue that somebody uses and that was missing a moment ago, unless the disks are
// nearly full: the write could wait for space for as long as its caller does.
func (q *Queues) CreateOnUse(ctx context.Context, namespace, queue string) (*v1.StoredQueue, error) {
	if q.router.NoRoom(q.NamespaceBucket(namespace)) {
		return nil, apierr.ErrNoRoom(queue)
	}
	row, err := q.CreateRow(ctx, namespace, queue, nil)
	if reason.Of(err) == reason.QueueAlreadyExists {
		return q.GetRow(ctx, namespace, queue)
	}
	return row, err
}

// createdInARow is after how many new queues in a row the next unknown one is created without looking for it first.
const createdInARow = 32

// newRow is the row of a queue that this process has created, and what Queues.changes was before.
type newRow struct {
	*v1.StoredQueue
	changes uint64
}

// rowToUse returns the row of a queue. With create, it may create the queue, and then leaves the row in e.
func (q *Queues) rowToUse(ctx context.Context, e *queueEntry, namespace, queue string, create bool) (row *v1.StoredQueue, err error) {
	create = create && q.AutoCreate()
	if !create || q.created.Load() < createdInARow {
		if row, err = q.GetRow(ctx, namespace, queue); !create || reason.Of(err) != reason.QueueNotFound {
			q.created.Store(0)
			return row, err
		}
	}
	changes := q.changes.Load()
	if q.router.NoRoom(q.NamespaceBucket(namespace)) {
		err = apierr.ErrNoRoom(queue)
	} else if row, err = q.CreateRow(ctx, namespace, queue, nil); err == nil {
		q.created.Add(1)
		e.created.Store(&newRow{row, changes})
		return row, nil
	}
	// What refuses a new queue must not refuse one that exists.
	q.created.Store(0)
	row, readErr := q.GetRow(ctx, namespace, queue)
	if readErr != nil && reason.Of(err) != reason.QueueAlreadyExists {
		return nil, err
	}
	return row, readErr
}

// NewRow returns the row of a queue that this process has just created, once. It returns nil if RowChanged was called since.
func (q *Queues) NewRow(namespace, queue string) *v1.StoredQueue {
	q.table.mu.Lock()
	e := q.table.now[QueueName{namespace, queue}]
	q.table.mu.Unlock()
	if e == nil {
		return nil
	}
	row := e.created.Swap(nil)
	if row == nil || row.changes != q.changes.Load() || q.now()-row.GetCreatedAt().AsTime().UnixNano() > int64(time.Second) {
		return nil
	}
	return row.StoredQueue
}

// RowChanged says that the row of some queue has been changed.
func (q *Queues) RowChanged() { q.changes.Add(1) }

// checkNewName refuses a name that HTTP cannot reach. The frontend lets it pass, because queues of an earlier release may
// have it.
func checkNewName(r, field, name string) error {
	if name != "." && name != ".." {
		return nil
	}
	return reason.New(codes.InvalidArgument, r, map[string]string{"field": field}, "%s is %q, which has a special meaning in URL paths", field, name)
}

func (q *Queues) CreateRow(ctx context.Context, namespace, queue string, c *v1.QueueConfig) (*v1.StoredQueue, error) {
	if err := cmp.Or(checkNewName(reason.InvalidNamespace, "namespace", namespace), checkNewName(reason.InvalidQueueName, "queue", queue)); err != nil {
		return nil, err
	}
	now := convert.Timestamp(q.now())
	if c == nil {
		c = &v1.QueueConfig{}
	}
	n := cmp.Or(c.GetPartitions(), q.defaultPartitions(namespace))
	row := &v1.StoredQueue{Namespace: namespace, Name: queue, Config: c, CreatedAt: now, UpdatedAt: now, WritePartitions: n, ReadPartitions: n,
		SequenceBase: q.sequenceBase.Load()}
	if err := q.admitPartitions(row, 0); err != nil {
		return nil, err
	}
	encoded, err := queuerow.Encode(row)
	if err != nil {
		return nil, err
	}
	if err := q.putLimited(ctx, queueRows, namespace, namespaceHash(namespace), queueKey(namespace, queue), encoded); err != nil {
		if reason.Of(err) == reason.QueueAlreadyExists {
			err = reason.New(codes.AlreadyExists, reason.QueueAlreadyExists, map[string]string{"queue": queue}, "queue %q already exists", queue)
		}
		return nil, err
	}
	return row, nil
}

// configureTime bounds how long a change waits for partitions that cannot be told of it.
const configureTime = 5 * time.Second

// ChangeRow reads a queue's row, lets change alter it, writes it back unless
// somebody else changed it meanwhile (then it starts again), and tells the queue's
// partitions.
func (q *Queues) ChangeRow(ctx context.Context, namespace, queue string, change func(*v1.StoredQueue) error) (*v1.StoredQueue, error) {
	for {
		row, stored, err := q.getQueueRow(ctx, namespace, queue)
		if err != nil {
			return nil, err
		}
		if err := change(row); err != nil {
			return nil, err
		}
		// Partitions tell the newer row by it, so it grows also when clocks differ.
		row.UpdatedAt = convert.Timestamp(max(q.now(), row.GetUpdatedAt().AsTime().UnixNano()+1))
		fresh, err := queuerow.Encode(row)
		if err != nil {
			return nil, err
		}
		result, err := q.callQueueRow(ctx, FnQueueSwap, row, swapArgs(stored, fresh))
		if err != nil {
			return nil, err
		}
		if !bytes.Equal(result, swapped) {
			continue
		}
		q.forgetCounts(namespace, queue)
		// The row has changed, even if the caller has given up meanwhile.
		tell, cancel := context.WithTimeout(context.WithoutCancel(ctx), configureTime)
		defer cancel()
		q.configure(tell, row)
		return row, nil
	}
}

// queueKey is the key of a queue's row; all queues of a namespace lie in the
// bucket of the namespace, so listing them is one scan.
func queueKey(namespace, queue string) []byte {
	b := make([]byte, 0, len(namespace)+1+len(queue))
	b = append(b, namespace...)
	b = append(b, 0)
	return append(b, queue...)
}

// namespaceHash decides the bucket of a namespace's queue rows.
func namespaceHash(namespace string) uint32 { return shard.MPCRC32String(namespace) }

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

// RegisterFunctions adds the functions on the rows of queues to a store's registry. They call written with the key
// of a queue that they may have changed.
func RegisterFunctions(reg *storage.Registry, written func(key []byte)) {
	noted := func(fn func(*storage.Tx, []byte) ([]byte, error)) func(*storage.Tx, []byte) ([]byte, error) {
		return func(tx *storage.Tx, args []byte) ([]byte, error) {
			if _, key, _, err := splitQueueArgs(args); err == nil {
				written(key)
			}
			return fn(tx, args)
		}
	}
	reg.RegisterVersioned(FnQueueCreate, noted(createQueueRow), rows.KnownArgs)
	reg.RegisterVersioned(FnQueueCreateWithin, noted(queueRows.putWithin), rows.KnownArgs)
	reg.RegisterVersioned(FnQueueSwap, noted(swapQueueRow), rows.KnownArgs)
	reg.RegisterVersioned(FnQueueDelete, noted(deleteQueueRow), rows.KnownArgs)
	reg.RegisterVersioned(FnStickyUse, useSticky, rows.KnownArgs)
	reg.RegisterVersioned(FnStickyUseWithin, stickyRows.putWithin, rows.KnownArgs)
	reg.RegisterVersioned(FnStickyForget, forgetStickyRow, rows.KnownArgs)
	reg.RegisterRead(fnScan, scanRows)
	reg.RegisterRead(fnScanText, scanText)
	reg.RegisterRead(fnScanCounting, scanCounting)
	reg.RegisterRead(fnSearch, searchRows)
	reg.RegisterRead(fnSearchFull, searchFully)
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
