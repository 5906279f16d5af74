package rows

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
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
	// EndingPurged matters only to dependents. The row of the id has EndingCancelled instead.
	EndingPurged
	// EndingSelected is removal by an operation. Dependents are told when it ends. The row of the id has
	// EndingCancelled too.
	EndingSelected
	// EndingSuperseded says that another task with the same unique value does the work. It needs feature.Superseding.
	EndingSuperseded
)

// MaxHeirs bounds the chain of superseded tasks that is followed.
const MaxHeirs = 1000

// EndingMerged marks the id of an add that never became a task, because another one had its unique value.
const EndingMerged Ending = 16

// IDRow is a row of the space ids.
type IDRow struct {
	Seq     uint64
	AddedAt int64 // unix nanoseconds
	// Loc is where the body was put when the task was added. It may have been moved since; see GetBody.
	Loc    Location
	Ending Ending
	// A repeated add gets these as its answer, even if the task has ended. Plain tasks store neither.
	Sequence uint64         // see Constraints
	Into     routing.TaskID // for EndingMerged and EndingSuperseded
	// AdmittedAt is when the task last stopped waiting for its key and entered the backlog, in unix nanoseconds, or 0.
	AdmittedAt int64
	// ExpiredAt is for EndingExpired: when the task was dropped, or 0 in an older row. It is stored in the place of AdmittedAt.
	ExpiredAt int64
	// Departure is set for EndingMoved if the task has left as a dead letter. It needs feature.Results.
	Departure *Departure
}

// Departure is what a queue remembers of a task that has died there and left for a dead-letter queue.
type Departure struct {
	To, Kind string
	Attempts int32
	DeadAt   int64 // unix nanoseconds
	Error    string
	Cause    Cause
	Parts    ErrorParts
}

func (d *Departure) Fields() []any {
	c, p := &d.Cause, &d.Parts
	return []any{&d.To, &d.Kind, &d.Attempts, &d.DeadAt, &d.Error, (*uint8)(&c.Kind), &c.ParentQueue, &c.ParentID,
		&p.Type, &p.Message, &p.Stack, &p.Details, &p.DetailsFormat}
}

// Recalls reports whether the row of an id stands for a completed task that had been forgotten when an add was merged into
// its window. Such a row is merged into itself, and so leads to no task.
func (i *IDRow) Recalls(id routing.TaskID) bool { return i.Ending == EndingMerged && i.Into == id }

func (i *IDRow) hasInto() bool { return i.Ending == EndingMerged || i.Ending == EndingSuperseded }

// Append appends the stored form of i.
func (i *IDRow) Append(b []byte) []byte {
	if i.Departure != nil {
		b = appendText(append(b, formatV3), Encode(i.Departure))
	}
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
	if i.hasInto() {
		b = append(b, i.Into[:]...)
	}
	at := cmp.Or(i.ExpiredAt, i.AdmittedAt)
	if i.Sequence != 0 || at != 0 {
		b = binary.BigEndian.AppendUint64(b, i.Sequence)
	}
	if at != 0 {
		b = binary.BigEndian.AppendUint64(b, uint64(at))
	}
	return b
}

// Decode replaces i by the row b.
func (i *IDRow) Decode(b []byte) error {
	r := Reader{Rest: b}
	version := r.Byte()
	var departure *Departure
	if version == formatV3 {
		departure = new(Departure)
		if err := Decode(r.strBytes(), departure); err != nil {
			return err
		}
		version = r.Byte()
	}
	*i = IDRow{Seq: r.U64(), AddedAt: int64(r.U64()), Loc: locationOf(r.Byte()), Ending: Ending(r.Byte()), Departure: departure}
	if version == formatV2 {
		i.Loc.Pass = r.U64()
	} else if version != FormatV1 {
		return Corrupt("task id")
	}
	// A merged add has no task of its own, so lookups of its id are sent on to the original.
	if i.hasInto() {
		copy(i.Into[:], r.Bytes(16))
	}
	// The field is optional, so that the rows of plain tasks keep their size and older ones still load.
	if len(r.Rest) > 0 {
		i.Sequence = r.U64()
	}
	if len(r.Rest) > 0 && i.Ending == EndingExpired {
		i.ExpiredAt = int64(r.U64())
	} else if len(r.Rest) > 0 {
		i.AdmittedAt = int64(r.U64())
	}
	return r.end("task id")
}

// IDKnown reports whether an add with the id of row is a repetition of the add that wrote it. now is in unix
// nanoseconds.
func IDKnown(v View, uid uint64, id routing.TaskID, row IDRow, now int64) (bool, error) {
	// The clock that stamped the row may have been behind.
	if now-row.AddedAt < DedupWindow || young(id, now) {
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

// young reports whether an id is a UUID of version 7 that was made well within the last DedupWindow. No
// add of it can be older than that.
func young(id routing.TaskID, now int64) bool {
	age := time.Unix(0, now).Sub(time.UnixMilli(int64(binary.BigEndian.Uint64(id[:]) >> 16)))
	return id[6]>>4 == 7 && age > -time.Second && age < time.Duration(DedupWindow)-time.Minute
}
