package rows

import (
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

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
	s := sorters.Get().(*sorter)
	s.Writer = to
	defer s.release()
	for rest := (Write{Ops: w.Ops}); len(rest.Ops) > 0; {
		before := w.Ops[:len(w.Ops)-len(rest.Ops)]
		kind, space, key, value, err := rest.Next()
		if err != nil {
			return err
		}
		switch kind {
		case OpPut, opDelete, OpDeleteRange:
			s.add(kind, space, key, value)
		case opMove:
			err = moveRow(s, before, space, key, value)
		case opArchive:
			err = archiveRows(s, key, value)
		case opAttach:
			err = attachRow(s, before, space, key, value)
		default:
			// A newer program would have announced a new kind of operation by a new version of the arguments.
			err = Corrupt("operation")
		}
		if err == nil && s.full() {
			err = s.flush()
		}
		if err != nil {
			return err
		}
	}
	return s.flush()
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
		if row, err = currentRow(to, before, space, key); err != nil {
			return err
		}
		ok = row != nil
	}
	// The task would be lost without a trace if this were ignored.
	if !ok {
		return Corrupt("missing row to move")
	}
	newSpace := keyspace.Space(target[0])
	if !newSpace.MayRefer() {
		if row, err = wholeBody(to, before, space, key, row); err != nil {
			return err
		}
	}
	if err := to.Put(newSpace, target[1:], row); err != nil {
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
