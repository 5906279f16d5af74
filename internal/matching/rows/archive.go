package rows

import (
	"bytes"
	"encoding/binary"
)

// When the attempts of a task count anew, their rows are appended to its archive. That is one row with a list of items, the oldest
// first, each a type and a record. The store does the copying, so the partition needs no read.

// The types of the items.
const (
	archivedAttempt byte = iota + 1
	archivedRedrive
)

// Beyond these limits an archive loses its oldest items. They are part of ArchiveVersion.
const (
	archiveItems = 100
	archiveBytes = 256 << 10
)

// Redrive is an item of an archive.
type Redrive struct {
	At         int64 // unix nanoseconds
	Attempts   int32 // with which the task had died
	Extensions Extensions
}

func (r *Redrive) Fields() []any { return []any{&r.At, &r.Attempts, &r.Extensions} }

// Archive is what has happened to a task before its attempts last began to count.
type Archive struct {
	Attempts []Attempt
	Redrives []Redrive
}

func archiveKey(uid, seq uint64) []byte {
	return binary.BigEndian.AppendUint64(appendHistoryKey(nil, uid, historyArchive), seq)
}

// ArchiveAttempts copies the history of task seq, of which so many attempts have ended, to its archive. It sees the rows as they
// were before the batch. redrive may be nil.
func (b *Batch) ArchiveAttempts(uid, seq uint64, ended int32, redrive *Redrive) {
	b.Args[0] = ArchiveVersion
	k := b.Op(opArchive, SpaceHistory)
	b.Args = append(b.Args, archiveKey(uid, seq)...)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = binary.BigEndian.AppendUint32(b.Args, uint32(ended))
	if redrive != nil {
		b.Args = appendText(append(b.Args, archivedRedrive), Encode(redrive))
	}
	b.EndValue(v)
}

// DeleteArchive deletes the archive of task seq, if there is one.
func (b *Batch) DeleteArchive(uid, seq uint64) {
	b.Change(Change{SpaceHistory, archiveKey(uid, seq), nil})
}

// archiveRows carries out an opArchive.
func archiveRows(to Writer, key, args []byte) error {
	r := Reader{Rest: args}
	ended := int32(r.U32())
	if r.Bad || ended < 0 || len(key) != historyPrefix+8 {
		return Corrupt("operation")
	}
	row, _, err := to.Get(SpaceHistory, key)
	if err != nil {
		return err
	}
	row = bytes.Clone(row)
	for done := max(ended-KeptAttempts, 0); done < ended; done++ {
		attempt, ok, err := to.Get(SpaceAttempts, appendAttemptKey(nil, binary.BigEndian.Uint64(key), LastSeq(key), done+1))
		if err != nil {
			return err
		}
		if ok {
			row = appendText(append(row, archivedAttempt), attempt)
		}
	}
	row = trimArchive(append(row, r.Rest...))
	if len(row) == 0 {
		return to.Delete(SpaceHistory, key)
	}
	return to.Put(SpaceHistory, key, row)
}

func trimArchive(row []byte) []byte {
	var tails [][]byte
	for r := (Reader{Rest: row}); len(r.Rest) > 0 && !r.Bad; {
		tails = append(tails, r.Rest)
		r.Byte()
		r.strBytes()
	}
	for _, tail := range tails[max(len(tails)-archiveItems, 0):] {
		if len(tail) <= archiveBytes {
			return tail
		}
	}
	return nil
}

// GetArchive returns the archive of task seq, which is empty for most tasks.
func GetArchive(v View, uid, seq uint64) (Archive, error) {
	row, _, err := v.Get(SpaceHistory, archiveKey(uid, seq))
	if err != nil {
		return Archive{}, err
	}
	return decodeArchive(row)
}

func decodeArchive(row []byte) (a Archive, err error) {
	for r := (Reader{Rest: row}); len(r.Rest) > 0 && err == nil; {
		switch r.Byte() {
		case archivedAttempt:
			var attempt Attempt
			err = Decode(r.strBytes(), &attempt)
			a.Attempts = append(a.Attempts, attempt)
		case archivedRedrive:
			var redrive Redrive
			err = Decode(r.strBytes(), &redrive)
			a.Redrives = append(a.Redrives, redrive)
		default:
			err = Corrupt("archive")
		}
	}
	return a, err
}

func (c *checker) archive(key, value []byte) {
	if _, err := decodeArchive(value); err != nil || len(key) != historyPrefix+8 {
		c.discard("the row cannot be read")
		return
	}
	// A redriven task that waited for its key can be back in the backlog, where its number does not lead to it.
	seq := LastSeq(key)
	if k := c.keptRow(seq); k != nil && !k.Retention().Has(MayHaveArchive) {
		c.discard("the row leads to no task")
		return
	}
	c.Census.LastArchived = max(c.Census.LastArchived, seq)
}
