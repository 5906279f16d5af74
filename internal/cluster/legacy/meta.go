package legacy

import (
	"encoding/binary"
	"errors"
	"math/bits"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const metaVersion = 2

// meta is the meta row of a partition at level 1.
type meta struct {
	rows.Meta
	// progress follows the row while the partition is being migrated. Both change in one write.
	progress
}

// progress is how far the migration of a partition has come.
type progress struct {
	phase   uint64 // index in phases
	from    []byte // the next key of that phase; empty for its beginning
	tasks   int64  // converted so far
	bytes   int64  // for Meta.Bytes
	retries int64  // for TimerCounts.Retries
}

// errPrehistoric is about what 15dfdb1 could still read from the versions before it.
var errPrehistoric = errors.New("it was stored by a version before the first release, 15dfdb1; drain and delete the queue with that release first")

// reader adds varints to rows.Reader.
type reader struct{ rows.Reader }

func read(b []byte) *reader { return &reader{rows.Reader{Rest: b}} }

func (r *reader) uvarint() uint64 {
	v, n := binary.Uvarint(r.Rest)
	r.Bad = r.Bad || n <= 0
	r.Bytes(n)
	return v
}

func (r *reader) varint() int64 {
	v, n := binary.Varint(r.Rest)
	r.Bad = r.Bad || n <= 0
	r.Bytes(n)
	return v
}

func decodeMeta(b []byte) (m meta, err error) {
	const sizeOfVersion1 = 73
	r := read(b)
	if version := r.Byte(); version == 1 && len(b) == sizeOfVersion1 {
		return m, errPrehistoric
	} else if version != metaVersion {
		return m, rows.Corrupt("partition meta")
	}
	m.UID, m.RangeID, m.Batch = r.U64(), r.U64(), r.U64()
	m.NextSeq, m.LastAdded = r.uvarint(), r.varint()
	m.Counts.Scheduled, m.Counts.Leased, m.Counts.Dead = r.varint(), r.varint(), r.varint()
	withoutPass := r.uvarint() // the first task in the backlog that has none
	if m.Used = r.Byte(); m.Used >= 1<<len(m.Priorities) {
		return m, rows.Corrupt("partition meta")
	}
	for used := m.Used; used != 0; used &= used - 1 {
		p := &m.Priorities[bits.TrailingZeros8(used)]
		p.Fresh, p.Base, p.Last, p.Low = r.varint(), r.uvarint(), r.uvarint(), r.uvarint()
		m.Counts.Fresh += p.Fresh
	}
	if len(r.Rest) > 0 {
		m.progress = progress{phase: r.uvarint(), tasks: r.varint(), bytes: r.varint(), retries: r.varint(), from: append([]byte(nil), r.Rest...)}
	}
	switch {
	case r.Bad:
		return m, rows.Corrupt("partition meta")
	case withoutPass != 0:
		return m, errPrehistoric
	}
	return m, nil
}

func (m *meta) encode() []byte {
	b := []byte{metaVersion}
	for _, n := range [...]uint64{m.UID, m.RangeID, m.Batch} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	b = binary.AppendUvarint(b, m.NextSeq)
	for _, n := range [...]int64{m.LastAdded, m.Counts.Scheduled, m.Counts.Leased, m.Counts.Dead} {
		b = binary.AppendVarint(b, n)
	}
	b = append(b, 0, m.Used)
	for used := m.Used; used != 0; used &= used - 1 {
		p := &m.Priorities[bits.TrailingZeros8(used)]
		b = binary.AppendVarint(b, p.Fresh)
		for _, n := range [...]uint64{p.Base, p.Last, p.Low} {
			b = binary.AppendUvarint(b, n)
		}
	}
	if m.phase == 0 && len(m.from) == 0 {
		return b
	}
	b = binary.AppendUvarint(b, m.phase)
	for _, n := range [...]int64{m.tasks, m.bytes, m.retries} {
		b = binary.AppendVarint(b, n)
	}
	return append(b, m.from...)
}
