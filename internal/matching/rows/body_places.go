package rows

import (
	"bytes"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The place of a body is its row in backlog, deferred or kept bodies. For a large body, that row is a keyspace.Reference, and the
// body itself stays in the space bodies until the task is gone. Large bodies of earlier releases and of backups are in their places.
// A partition cannot tell the two apart, so what it writes must be right for both.

// SeparateBytes is the size from which a body is stored separately. Below it, a second row costs more than the moves do. It is
// part of the format: a smaller body is deleted without its row in bodies.
const SeparateBytes = 1024

// PutBody writes an encoded body. stored is the copy in the batch, which the caller may still change until the next
// operation moves Args.
func (b *Batch) PutBody(loc Location, uid, seq uint64, body []byte) (stored []byte) {
	k := b.Op(OpPut, loc.Space())
	b.Args = loc.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
	return b.endBody(uid, seq, body)
}

func (b *Batch) separates(body []byte) bool { return b.SeparateBodies && len(body) >= SeparateBytes }

// endBody writes the value of a place whose key has been written.
func (b *Batch) endBody(uid, seq uint64, body []byte) (stored []byte) {
	v := b.BeginValue()
	if b.separates(body) {
		b.Args = append(b.Args, keyspace.Reference...)
		b.EndValue(v)
		k := b.Op(OpPut, SpaceBodies)
		b.Args = appendSeqKey(b.Args, uid, seq)
		b.EndKey(k)
		v = b.BeginValue()
	}
	b.Args = append(b.Args, body...)
	b.EndValue(v)
	return b.Args[v:]
}

// ReplaceBody overwrites a body of oldSize bytes. The batch refers to body until the next Begin.
func (b *Batch) ReplaceBody(loc Location, uid, seq uint64, oldSize int, body []byte) {
	if !b.separates(body) {
		b.deleteSeparate(uid, seq, oldSize)
	}
	b.PutBody(loc, uid, seq, body)
	// A move in the store takes the row as it was before the batch, so a later one would bring back the old body.
	if b.replaced == nil {
		b.replaced = map[uint64][]byte{}
	}
	b.replaced[seq] = body
}

// ReplaceKeptBody overwrites the body of an ended task, which has oldSize bytes.
func (b *Batch) ReplaceKeptBody(uid, seq uint64, oldSize int, body []byte) {
	if !b.separates(body) {
		b.deleteSeparate(uid, seq, oldSize)
	}
	b.putBySeq(SpaceKeptBodies, uid, seq, body)
}

// DeleteBody deletes the body at loc, which has size bytes.
func (b *Batch) DeleteBody(loc Location, uid, seq uint64, size int) {
	b.deletePlace(loc, uid, seq)
	b.deleteSeparate(uid, seq, size)
}

func (b *Batch) deletePlace(loc Location, uid, seq uint64) {
	k := b.Op(opDelete, loc.Space())
	b.Args = loc.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
}

// deleteSeparate does not depend on SeparateBodies, because an earlier owner may have learnt of the level sooner.
func (b *Batch) deleteSeparate(uid, seq uint64, size int) {
	if size >= SeparateBytes {
		b.DeleteRow(SpaceBodies, uid, seq)
	}
}

// MoveBody moves a body that is in memory.
func (b *Batch) MoveBody(from, to Location, uid, seq uint64, body []byte) {
	_, parked := b.parked[seq]
	_, replaced := b.replaced[seq]
	// For a small body, this is cheaper than the read of a move.
	if !b.separates(body) || parked || replaced {
		b.deletePlace(from, uid, seq)
		b.PutBody(to, uid, seq, body)
		return
	}
	v := b.beginMove(from, to.Space(), uid, seq)
	b.Args = to.AppendBodyKey(b.Args, uid, seq)
	b.EndValue(v)
}

// ParkBody moves the body of a task that is no longer fresh out of the backlog.
func (b *Batch) ParkBody(from Location, uid, seq uint64) { b.moveStored(from, SpaceDeferred, uid, seq) }

// KeepBody moves the body of an ended task to those that are kept. If body is nil, the store has to read it.
func (b *Batch) KeepBody(from Location, uid, seq uint64, body []byte) {
	if body == nil {
		b.moveStored(from, SpaceKeptBodies, uid, seq)
	} else {
		b.rewrite(from, SpaceKeptBodies, uid, seq, body)
	}
}

func (b *Batch) rewrite(from Location, to keyspace.Space, uid, seq uint64, body []byte) {
	b.deletePlace(from, uid, seq)
	b.putBySeq(to, uid, seq, body)
}

func (b *Batch) putBySeq(to keyspace.Space, uid, seq uint64, body []byte) {
	k := b.Op(OpPut, to)
	b.Args = appendSeqKey(b.Args, uid, seq)
	b.EndKey(k)
	b.endBody(uid, seq, body)
}

// moveStored has the store move a body, which the partition no longer has: it was handed to the worker.
func (b *Batch) moveStored(from Location, to keyspace.Space, uid, seq uint64) {
	if body, ok := b.replaced[seq]; ok {
		b.rewrite(from, to, uid, seq, body)
		return
	}
	// A move takes the row as it was before the batch, so a second one starts where the first did.
	if origin, ok := b.parked[seq]; ok && from.Deferred {
		b.deletePlace(from, uid, seq)
		from = origin
	}
	if to == SpaceDeferred {
		if b.parked == nil {
			b.parked = map[uint64]Location{}
		}
		b.parked[seq] = from
	}
	v := b.beginMove(from, to, uid, seq)
	b.Args = appendSeqKey(b.Args, uid, seq)
	b.EndValue(v)
}

// beginMove starts an opMove. The caller appends the new key, and calls EndValue.
func (b *Batch) beginMove(from Location, to keyspace.Space, uid, seq uint64) (valueAt int) {
	k := b.Op(opMove, from.Space())
	b.Args = from.AppendBodyKey(b.Args, uid, seq)
	b.EndKey(k)
	valueAt = b.BeginValue()
	b.Args = append(b.Args, byte(to))
	return valueAt
}

// wholeBody follows a row if it is a reference. before are the operations of the batch so far.
func wholeBody(to Writer, before []byte, space keyspace.Space, key, row []byte) ([]byte, error) {
	if !keyspace.IsReference(space, key, row) {
		return row, nil
	}
	return currentRow(to, before, SpaceBodies, keyspace.AppendReferredKey(nil, key))
}

// separateBody checks a row of the space bodies. The earlier steps have seen to it that the id of a task leads to its place.
func (c *checker) separateBody(key, value []byte) {
	seq := c.seqOf(key, 16)
	if bytes.Equal(c.get(SpaceKeptBodies, key), value) || bytes.Equal(c.bodyAt(deferred, seq), value) {
		return
	}
	if id, err := BodyID(value); err == nil {
		if row, ok := c.idRow(id); ok && bytes.Equal(c.bodyAt(row.Loc, seq), value) {
			return
		}
	}
	c.discard("the row leads to no task")
}
