package rows

import (
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Entry is a task that a walk visits. Most tasks of a search are passed over, so the rows of one are read only on demand.
//
// Seq, State, At, Gone and Ended are always set, and so are ID and AddedAt of a task that is gone. ReadState and ReadHead
// add the rest, except for Body, Key and Ties, which only DecodeEntries sets.
type Entry struct {
	Found
	Head Head

	w   *walker
	row []byte // of the task's state, or of its id if it is gone
	// body is whole for a fresh task. For others it is a copy of the head.
	body                []byte
	haveState, haveHead bool
	// void says that the row does not stand for a task, or for one that the walk visits elsewhere.
	void bool
}

// EntryOf returns an entry for a task that has been read whole, outside of a walk.
func EntryOf(f *Found) (*Entry, error) {
	head := f.Body
	head.Payload = nil
	e := &Entry{Found: *f, haveState: true, haveHead: true, body: head.Append(make([]byte, 0, f.Size-len(f.Body.Payload)))}
	return e, e.Head.read(e.body)
}

// begin makes e the task with this row.
func (e *Entry) begin(w *walker, r stateRow) error {
	*e = Entry{w: w}
	e.Seq, e.State, e.Loc = r.seq, r.state, deferred
	if r.state != StoredScheduled {
		e.row, e.haveState = r.value, true
		return e.setState(r.state, r.value)
	}
	// The space when has only the time. Whether a task is due can be told from that, without its timer.
	if len(r.value) != 8 {
		return Corrupt("time of a timer")
	}
	e.At = int64(binary.BigEndian.Uint64(r.value))
	return nil
}

// beginEnded makes e an element of a list of ended tasks.
func (e *Entry) beginEnded(w *walker, id routing.TaskID, seq uint64) error {
	*e = Entry{w: w, haveState: true, haveHead: true, void: true}
	w.key = AppendIDKey(w.key[:0], w.m.UID, id)
	value, ok, err := w.get(SpaceIDs)
	if err != nil || !ok {
		return err
	}
	e.ID, e.row = id, value
	err = e.setEnded(value)
	// The id may belong to a later task by now. Merged adds are in the lists too, but have never been tasks.
	e.void = e.Seq != seq || e.Ended == EndingMerged
	return err
}

func (f *Found) setEnded(value []byte) error {
	var row IDRow
	err := row.Decode(value)
	f.Gone, f.Ended, f.Seq, f.AddedAt, f.Loc = true, row.Ending, row.Seq, row.AddedAt, row.Loc
	return err
}

// ReadState sets what the row of the task's state has, such as Attempt and LastError. If ok is false, the caller must
// pass over the entry: it is the body of a leased task, which the walk visits with the leases.
func (e *Entry) ReadState() (ok bool, err error) {
	if e.haveState {
		return !e.void, nil
	}
	w := e.w
	e.haveState = true
	if e.State == StoredFresh {
		// A body stays in the backlog during the first lease.
		if w.m.Counts.Leased > 0 {
			w.key = appendSeqKey(w.key[:0], w.m.UID, e.Seq)
			_, e.void, err = w.get(SpaceLeases)
		}
		return !e.void, err
	}
	w.key = AppendTimerKey(w.key[:0], w.m.UID, e.At, e.Seq)
	value, ok, err := w.get(SpaceTimers)
	if err != nil {
		return false, err
	}
	if !ok {
		return false, Corrupt("timer without its row")
	}
	// The value does not survive the next read.
	w.timer = append(w.timer[:0], value...)
	e.row = w.timer
	return true, e.setState(StoredScheduled, e.row)
}

// ReadHead sets Head, ID, AddedAt and Size.
func (e *Entry) ReadHead() error {
	if e.haveHead {
		return nil
	}
	body, err := e.wholeBody()
	if err == nil {
		err = e.Head.read(body)
	}
	if err != nil {
		return err
	}
	e.haveHead, e.ID, e.AddedAt, e.Size = true, routing.TaskID(body[2:]), BodyAddedAt(body), len(body)
	if e.State == StoredFresh {
		return nil
	}
	// The head must outlast ReadState. Leaving out the payload keeps the copy small.
	e.w.head = append(e.w.head[:0], body[:e.Head.size]...)
	e.body = e.w.head
	return e.Head.read(e.body)
}

// wholeBody returns the body with its payload. It is valid until the next read.
func (e *Entry) wholeBody() ([]byte, error) {
	if e.State == StoredFresh {
		return e.body, nil
	}
	e.w.key = e.Loc.AppendBodyKey(e.w.key[:0], e.w.m.UID, e.Seq)
	body, ok, err := e.w.get(e.Loc.Space())
	// A body and its state are deleted in one batch, so no view can see just one of them.
	if err == nil && !ok {
		err = Corrupt("task without a body")
	}
	return body, err
}

// entryEnded stands in the place of the state of an encoded entry that is gone.
const entryEnded = 0xff

// Append appends the task's rows for DecodeEntries, with or without its payload. ReadState and ReadHead must have
// succeeded. The rows travel as they are stored, so a new field of one needs no change here.
func (e *Entry) Append(b []byte, payload bool) (_ []byte, err error) {
	if e.Gone {
		return appendText(append(append(b, entryEnded), e.ID[:]...), e.row), nil
	}
	body := e.body[:e.Head.size]
	if payload {
		if body, err = e.wholeBody(); err != nil {
			return nil, err
		}
	}
	b = append(b, byte(e.State), e.Loc.byte())
	for _, n := range [...]uint64{e.Loc.Pass, e.Seq, uint64(e.At), uint64(e.Size)} {
		b = binary.AppendUvarint(b, n)
	}
	return appendText(appendText(b, e.row), body), nil
}

// DecodeEntries returns the tasks that Entry.Append has written, as FindTask would find them. Their payloads alias b.
func DecodeEntries(b []byte) (tasks []Found, err error) {
	r := Reader{Rest: b}
	for len(r.Rest) > 0 && !r.Bad && err == nil {
		var f Found
		if state := r.Byte(); state == entryEnded {
			copy(f.ID[:], r.Bytes(len(f.ID)))
			err = f.setEnded(r.strBytes())
		} else {
			err = f.readEntry(&r, storedState(state))
		}
		tasks = append(tasks, f)
	}
	if err != nil {
		return nil, err
	}
	return tasks, r.end("tasks of a search")
}

func (f *Found) readEntry(r *Reader, state storedState) error {
	f.Loc = locationOf(r.Byte())
	f.Loc.Pass, f.Seq, f.At, f.Size = r.uvarint(), r.uvarint(), int64(r.uvarint()), int(r.uvarint())
	if err := f.setState(state, r.strBytes()); err != nil {
		return err
	}
	err := f.Body.Decode(r.strBytes())
	// These repeat parts of the body for the partition, which gets the StoredTask alone.
	f.ID, f.AddedAt, f.Key, f.Ties = f.Body.ID, f.Body.AddedAt, f.Body.FairKey, f.Body.Ties
	return err
}
