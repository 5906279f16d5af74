package storage

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// A chunk holds rows of one bucket that is being moved: fresh (1 byte), then for each row
//
//	0, key           the row has been deleted
//	1, key, value    the row exists
//
// Unless the chunk is fresh, a row may be preceded by what it replaces, which saves the destination a lookup:
//
//	2                nothing
//	3, hash          a row with this rowHash (8 bytes)
//
// Keys and values are preceded by their lengths and are those of the engine, the key without its
// bucket. A key occurs only once in a chunk. A fresh chunk has only rows that exist, in the
// order of their keys, and they come after all that the destination has of the bucket.
const (
	rowGone         = 0
	rowThere        = 1
	replacesNothing = 2
	replacesRow     = 3
)

// rowHash is what a row adds to the sum of its bucket: XXH64 over the key, without its bucket, and
// the value. It is the same on every replica set.
func rowHash(key, value []byte) uint64 {
	var d xxhash.Digest
	d.Reset()
	var n [4]byte
	// With the length of the key in front, moving a byte between key and value changes the hash.
	binary.BigEndian.PutUint32(n[:], uint32(len(key)))
	_, _ = d.Write(n[:])
	_, _ = d.Write(key)
	_, _ = d.Write(value)
	return d.Sum64()
}

// chunkMaker builds chunks and counts what the destination has after them.
type chunkMaker struct {
	b     []byte
	given *shard.Progress
}

func newChunk(given *shard.Progress, fresh bool, room int) chunkMaker {
	return chunkMaker{appendFlag(make([]byte, 0, room), fresh), given}
}

// there adds a row and returns what it adds to the sum.
func (c *chunkMaker) there(key, value []byte) (hash uint64) {
	c.b = append(c.b, rowThere)
	c.b = appendText(appendText(c.b, key), value)
	hash = rowHash(key, value)
	c.given.Rows++
	c.given.Sum += hash
	return hash
}

// takeBack subtracts the former value of a row that is about to be sent again.
func (c *chunkMaker) takeBack(hash uint64) {
	c.given.Rows--
	c.given.Sum -= hash
}

// replaces tells the destination what it has for the key of the next row.
func (c *chunkMaker) replaces(old sentRow) {
	if old.there {
		c.b = binary.BigEndian.AppendUint64(append(c.b, replacesRow), old.hash)
	} else {
		c.b = append(c.b, replacesNothing)
	}
}

func (c *chunkMaker) gone(key []byte) {
	c.b = append(c.b, rowGone)
	c.b = appendText(c.b, key)
}

func (c *chunkMaker) empty() bool { return len(c.b) <= 1 }

// chunkArgs are the arguments of fnChunk: bucket, transfer, number (varints) and the chunk.
func chunkArgs(b shard.BucketID, transfer, seq uint64, chunk []byte) []byte {
	args := make([]byte, 0, 24+len(chunk))
	args = binary.AppendUvarint(args, uint64(b))
	args = binary.AppendUvarint(args, transfer)
	args = binary.AppendUvarint(args, seq)
	return append(args, chunk...)
}

// applyChunk adds a chunk to a RECEIVING bucket. The result is an outcome.
func (s *Storage) applyChunk(tx *Tx, args []byte) ([]byte, error) {
	in := decoder{b: args}
	ev, fresh := in.chunkEvent(), in.flag()
	if in.bad {
		return nil, errUnreadable
	}
	return s.takeChunk(tx, ev, func(taken *shard.Progress) error { return takeRows(tx, ev.Bucket, &in, fresh, taken) })
}

// chunkEvent reads what chunkArgs has put before the chunk.
func (d *decoder) chunkEvent() shard.Event {
	return shard.Event{Kind: shard.EventChunk, Bucket: shard.BucketID(d.number()), Transfer: d.number(), Seq: d.number()}
}

// takeChunk applies an EventChunk. If it is the chunk's turn, write adds its rows and counts them.
func (s *Storage) takeChunk(tx *Tx, ev shard.Event, write func(taken *shard.Progress) error) ([]byte, error) {
	b := ev.Bucket
	if err := s.room(b); err != nil {
		return nil, err
	}
	was := s.table.row(b)
	row, effect, err := was.Step(ev)
	if err != nil {
		return nil, err
	}
	// A chunk that arrives again has no effect, and its rows must not be written: a later chunk may
	// have changed or deleted them.
	if effect == shard.EffectTake {
		if err := write(&row.Taken); err != nil {
			return nil, err
		}
	}
	// The number of the next chunk is stored together with the rows. A new master can therefore
	// continue where this one stopped, and never takes a chunk twice.
	if row != was {
		if err := putRow(tx, b, row); err != nil {
			return nil, err
		}
		s.table.progress(b, row)
	}
	return encodeOutcomes([]stepOutcome{{row: row}}), nil
}

// progress records how far a RECEIVING bucket has got. No reader may use its rows yet, and nobody
// waits for this change, so the command needs neither Flush nor a notification. That matters,
// because Flush would commit the rows of every chunk on its own.
func (t *bucketTable) progress(b shard.BucketID, r shard.Row) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rows[b] = r
}

// replaced reads what the next row of a chunk replaces, if the chunk says so.
func (d *decoder) replaced(fresh bool) (old sentRow, known bool) {
	if fresh {
		return old, true
	}
	if len(d.b) == 0 || d.b[0] != replacesNothing && d.b[0] != replacesRow {
		return old, false
	}
	if old.there = d.byte() == replacesRow; old.there {
		old.hash = d.fixed64()
	}
	return old, true
}

// chunkRow reads the next row of a chunk.
func (d *decoder) chunkRow(fresh bool) (kind byte, key, value []byte) {
	kind = d.byte()
	key = d.text()
	if kind == rowThere {
		value = d.text()
	}
	// A row that can be read but makes no sense has to be refused too: once it is in the log, it
	// stops every member.
	if kind > rowThere || kind == rowGone && fresh || len(key) == 0 || kind == rowThere && len(value) < hashLen {
		d.bad = true
	}
	return kind, key, value
}

// readable reports whether a chunk can be decoded, and so may be logged.
func readable(chunk []byte) bool {
	in := decoder{b: chunk}
	fresh := in.flag()
	for len(in.b) > 0 && !in.bad {
		in.replaced(fresh)
		in.chunkRow(fresh)
	}
	return !in.bad
}

// takeRows writes the rows of a chunk and keeps their number and sum up to date.
func takeRows(tx *Tx, b shard.BucketID, in *decoder, fresh bool, taken *shard.Progress) error {
	key := binary.BigEndian.AppendUint32(nil, uint32(b))
	for len(in.b) > 0 {
		old, known := in.replaced(fresh)
		kind, name, value := in.chunkRow(fresh)
		if in.bad {
			return errUnreadable
		}
		key = append(key[:prefixLen-1], name...)
		if !known {
			stored, ok, err := tx.tx.Get(key)
			if err != nil {
				return err
			}
			old = sentRow{hash: rowHash(name, stored), there: ok}
		}
		// A row that is replaced must leave the number and the sum before its successor enters them.
		if old.there {
			taken.Rows--
			taken.Sum -= old.hash
		}
		if kind == rowGone {
			copy(tx.tx.Delete(len(key)), key)
			continue
		}
		k, v := tx.tx.Put(len(key), len(value))
		// Rows are written as they are, with the hash of their sharding key in front of the value.
		// Tx.Put would add another one.
		copy(k, key)
		copy(v, value)
		taken.Rows++
		taken.Sum += rowHash(name, value)
	}
	return nil
}

// bucketReader reads the rows of one bucket. Its keys are the engine's without the bucket.
type bucketReader struct {
	r   engine.Reader
	key []byte
}

func readBucket(r engine.Reader, b shard.BucketID) bucketReader {
	return bucketReader{r, binary.BigEndian.AppendUint32(nil, uint32(b))}
}

func (x *bucketReader) get(key string) ([]byte, bool, error) {
	x.key = append(x.key[:prefixLen-1], key...)
	return x.r.Get(x.key)
}

// scan calls fn with the rows from one key on up to another, which is excluded; "" is the end of
// the bucket.
func (x *bucketReader) scan(from, to string, fn func(key, value []byte) bool) error {
	begin := append(bytes.Clone(x.key[:prefixLen-1]), from...)
	end := binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(x.key)+1)
	if to != "" {
		end = append(bytes.Clone(x.key[:prefixLen-1]), to...)
	}
	return x.r.Scan(begin, end, false, func(k, v []byte) bool { return fn(k[prefixLen-1:], v) })
}
