package rows

import (
	"encoding/binary"
	"time"
)

// DedupWindow is how long after an add the task's id is remembered, in nanoseconds, even if the task has ended. An
// add with the same id has no effect during that time.
const DedupWindow = int64(10 * time.Minute)

// EndedSize is the size of an element of a row in the space ended: task id and sequence number.
const EndedSize = 16 + 8

// Ending says how a task ended. The row of an id is written when the task is added and is not touched by a completion,
// the most frequent ending. So EndingNone means either that the task exists, or, if it has no body, that it was
// completed.
type Ending uint8

// The endings. Their numbers are on disk.
const (
	EndingNone Ending = iota
	EndingCancelled
	EndingExpired
	EndingMoved
)

// EndingMerged marks the id of an add that never became a task, because another one had its unique value.
const EndingMerged Ending = 16

// IDRow is a row of the space ids.
type IDRow struct {
	Seq     uint64
	AddedAt int64 // unix nanoseconds
	// Loc is where the body was put when the task was added. It may have been moved since; see GetBody.
	Loc    Location
	Ending Ending
	Into   Original // for EndingMerged
}

const idRowSize = 1 + 8 + 8 + 1 + 1

// Append appends the stored form of i.
func (i *IDRow) Append(b []byte) []byte {
	// Every task has this row, so a location without a pass uses the form that is 8 bytes shorter.
	version := byte(FormatV1)
	if i.Loc.Pass != 0 {
		version = formatV2
	}
	b = append(b, version)
	b = binary.BigEndian.AppendUint64(b, i.Seq)
	b = binary.BigEndian.AppendUint64(b, uint64(i.AddedAt))
	b = append(b, i.Loc.byte(), byte(i.Ending))
	if version == formatV2 {
		b = binary.BigEndian.AppendUint64(b, i.Loc.Pass)
	}
	if i.Ending == EndingMerged {
		b = i.Into.append(b)
	}
	return b
}

// Decode replaces i by the row b.
func (i *IDRow) Decode(b []byte) error {
	if i.Into = (Original{}); len(b) == idRowSize+originalSize && Ending(b[18]) == EndingMerged {
		i.Into.read(&Reader{Rest: b[idRowSize:]})
		b = b[:idRowSize]
	}
	switch {
	case len(b) == idRowSize && b[0] == FormatV1:
		i.Loc.Pass = 0
	case len(b) == idRowSize+8 && b[0] == formatV2:
		i.Loc.Pass = binary.BigEndian.Uint64(b[idRowSize:])
	default:
		return Corrupt("task id")
	}
	i.Seq = binary.BigEndian.Uint64(b[1:])
	i.AddedAt = int64(binary.BigEndian.Uint64(b[9:]))
	// locationOf knows only the byte and would reset the pass.
	pass := i.Loc.Pass
	i.Loc = locationOf(b[17])
	i.Loc.Pass = pass
	i.Ending = Ending(b[18])
	return nil
}

// IDKnown reports whether an add with the id of row is a repetition of the add that wrote it. now is in unix
// nanoseconds.
func IDKnown(v View, uid uint64, row IDRow, now int64) (bool, error) {
	if now-row.AddedAt < DedupWindow {
		return true, nil
	}
	// Beyond the window an id may be reused, but only once its task has ended: two tasks with one id would share
	// this row, and a lookup by id could find only one of them.
	if row.Ending != EndingNone {
		return false, nil
	}
	_, ok, err := GetBody(v, uid, &row.Loc, row.Seq)
	return ok, err
}
