package rows

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
)

// The versions of the meta row. Below feature.ExtensibleRows, a row is written in the lowest one that can express it.
const (
	// MetaVersion is the last version, in which all optional fields are tagged; see Meta.Tagged.
	MetaVersion = 7
	// metaWithTimers is the version of a row with all untagged fields.
	metaWithTimers = 6
	// metaWithoutTimers is the version of a row without TimerCounts.
	metaWithoutTimers = 5
	// metaWithoutHeld is the version of a row that counts no held tasks.
	metaWithoutHeld = 4
	// metaWithoutBytes is the version of a row whose Bytes are 0, such as the one that matching.take creates.
	metaWithoutBytes = 3
	// metaFixed is the length of the fields that fence: version, uid, range id and batch.
	metaFixed = 1 + 3*8
)

// The tags of the meta row.
const (
	metaTagBytes Tag = iota + 1
	metaTagHeld
	metaTagTimers
	metaTagSpared
	metaTagLetters
)

// version returns the version in which m is stored.
func (m *Meta) version() byte {
	switch {
	case m.Tagged:
		return MetaVersion
	case m.hasTimers():
		return metaWithTimers
	case m.Counts.Held != 0:
		return metaWithoutTimers
	case m.Bytes != 0:
		return metaWithoutHeld
	}
	return metaWithoutBytes
}

func (m *Meta) hasTimers() bool { return m.Counts.Scheduled != 0 && !m.Timers.Unknown }

// Append appends the stored form of m.
func (m *Meta) Append(b []byte) []byte {
	version := m.version()
	// The fields that fence have fixed positions, because MetaIdentity reads them for every write without decoding
	// the rest.
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, m.UID)
	b = binary.BigEndian.AppendUint64(b, m.RangeID)
	b = binary.BigEndian.AppendUint64(b, m.Batch)
	b = binary.AppendUvarint(b, m.NextSeq)
	b = binary.AppendVarint(b, m.LastAdded)
	// The number of fresh tasks is the sum over the priorities and is not stored again.
	b = binary.AppendVarint(b, m.Counts.Scheduled)
	b = binary.AppendVarint(b, m.Counts.Leased)
	b = binary.AppendVarint(b, m.Counts.Dead)
	if version == MetaVersion {
		return m.appendTagged(m.appendPriorities(b))
	}
	if version >= metaWithoutTimers {
		b = binary.AppendVarint(b, m.Counts.Held)
	}
	if version == metaWithTimers {
		b = m.Timers.append(b)
	}
	if version >= metaWithoutHeld {
		b = binary.AppendVarint(b, m.Bytes)
	}
	if b = m.Spared.append(m.appendPriorities(b)); m.FirstLetter != 0 {
		b = m.appendLetters(b)
	}
	return b
}

func (m *Meta) appendPriorities(b []byte) []byte {
	b = append(b, m.Used)
	for used := m.Used; used != 0; used &= used - 1 {
		l := &m.Priorities[bits.TrailingZeros8(used)]
		b = binary.AppendVarint(b, l.Fresh)
		b = binary.AppendUvarint(b, l.Base)
		b = binary.AppendUvarint(b, l.Last)
		b = binary.AppendUvarint(b, l.Low)
	}
	return b
}

func (m *Meta) appendLetters(b []byte) []byte {
	if b = binary.AppendUvarint(b, m.FirstLetter); m.WorkedAt != 0 {
		b = binary.AppendVarint(b, m.WorkedAt)
	}
	return b
}

func (m *Meta) appendTagged(b []byte) []byte {
	var room [128]byte // The row is part of every batch, so its values are not allocated.
	value := room[:0]
	if m.Bytes != 0 {
		b = appendExtension(b, metaTagBytes, binary.AppendVarint(value, m.Bytes))
	}
	if m.Counts.Held != 0 {
		b = appendExtension(b, metaTagHeld, binary.AppendVarint(value, m.Counts.Held))
	}
	if m.hasTimers() {
		b = appendExtension(b, metaTagTimers, m.Timers.append(value))
	}
	if m.Spared != (Spared{}) {
		b = appendExtension(b, metaTagSpared, m.Spared.appendCounts(value))
	}
	if m.FirstLetter != 0 {
		b = appendExtension(b, metaTagLetters, m.appendLetters(value))
	}
	return append(b, m.Extensions...)
}

// ErrNotMigrated is the error of a meta row from before feature.Base. The store migrates those before it takes calls.
var ErrNotMigrated = errors.New("matching: the partition was stored by an earlier release and has not been migrated yet")

// KnownMeta returns an error for a meta row of a version that this program does not read. Unless that is
// ErrNotMigrated, callers in the store must treat it as fatal for the member, since other members may know the version
// and apply the command.
func KnownMeta(b []byte) error {
	switch {
	// An empty row is damaged, not newer. Decode reports it, which fails the call but does not stop the member.
	case len(b) == 0:
	case b[0] < metaWithoutBytes:
		return ErrNotMigrated
	case b[0] > MetaVersion:
		return fmt.Errorf("matching: partition meta has version %d, this program reads version %d: use the one that wrote it", b[0], MetaVersion)
	}
	return nil
}

// Decode replaces m by the row b.
func (m *Meta) Decode(b []byte) error {
	*m = Meta{}
	if err := KnownMeta(b); err != nil {
		return err
	}
	r := Reader{Rest: b}
	version := r.Byte()
	m.UID, m.RangeID, m.Batch = r.U64(), r.U64(), r.U64()
	m.NextSeq, m.LastAdded = r.uvarint(), r.varint()
	m.Counts.Scheduled, m.Counts.Leased, m.Counts.Dead = r.varint(), r.varint(), r.varint()
	m.Timers.Unknown = m.Counts.Scheduled != 0
	var valid bool
	if m.Tagged = version == MetaVersion; m.Tagged {
		valid = m.readPriorities(&r) && m.readTagged(&r)
	} else {
		valid = m.readUntagged(&r, version)
	}
	r.Bad = r.Bad || !valid
	return r.end("partition meta")
}

// The functions that read a part of the row report whether it makes sense.

func (m *Meta) readUntagged(r *Reader, version byte) bool {
	if version >= metaWithoutTimers {
		m.Counts.Held = r.varint()
	}
	if version == metaWithTimers && !m.readTimers(r) {
		return false
	}
	if version >= metaWithoutHeld {
		m.Bytes = r.varint()
	}
	return m.readPriorities(r) && m.Spared.read(r) && (len(r.Rest) == 0 || m.readLetters(r))
}

func (m *Meta) readTagged(r *Reader) bool {
	for last := Tag(0); len(r.Rest) > 0; {
		next := *r
		tag, value := next.extension()
		in, valid := Reader{Rest: value}, true
		switch tag {
		case metaTagBytes:
			m.Bytes = in.varint()
		case metaTagHeld:
			m.Counts.Held = in.varint()
		case metaTagTimers:
			valid = m.readTimers(&in)
		case metaTagSpared:
			valid = m.Spared.readCounts(&in)
		case metaTagLetters:
			valid = m.readLetters(&in)
		default:
			m.Extensions = r.lastExtensions()
			return true
		}
		if !valid || tag <= last || next.Bad || in.Bad || len(in.Rest) > 0 {
			return false
		}
		*r, last = next, tag
	}
	return true
}

func (m *Meta) readTimers(r *Reader) bool {
	m.Timers.Unknown = false
	m.Timers.read(r)
	return m.Counts.Scheduled != 0
}

func (m *Meta) readPriorities(r *Reader) bool {
	// A bit for a priority that does not exist would index Priorities out of range below.
	if m.Used = r.Byte(); m.Used >= 1<<len(m.Priorities) {
		return false
	}
	for used := m.Used; used != 0; used &= used - 1 {
		l := &m.Priorities[bits.TrailingZeros8(used)]
		l.Fresh, l.Base, l.Last, l.Low = r.varint(), r.uvarint(), r.uvarint(), r.uvarint()
		m.Counts.Fresh += l.Fresh
	}
	return true
}

func (m *Meta) readLetters(r *Reader) bool {
	if m.FirstLetter = r.uvarint(); len(r.Rest) == 0 {
		return m.FirstLetter != 0
	}
	m.WorkedAt = r.varint()
	return m.FirstLetter != 0 && m.WorkedAt != 0
}

// MetaIdentity reads only the fields that fence. ok is false if the row is too short or of an unknown version.
func MetaIdentity(b []byte) (uid, rangeID, batch uint64, ok bool) {
	if len(b) < metaFixed || KnownMeta(b) != nil {
		return 0, 0, 0, false
	}
	return binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint64(b[9:]), binary.BigEndian.Uint64(b[17:]), true
}
