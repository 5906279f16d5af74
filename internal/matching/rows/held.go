package rows

import (
	"cmp"
	"encoding/binary"
)

// HoldReasons say what a held task waits for. Their bits are on disk.
type HoldReasons uint8

// The reasons to hold a task. Its key is the last gate that a task passes, so HeldByKey never occurs with another one.
const (
	HeldByKey HoldReasons = 1 << iota
	HeldByDependency
	HeldByRunAgain
)

// Held is a row of the space held: a task that waits for other tasks. Its body is deferred.
type Held struct {
	Reasons HoldReasons
	Attempt int32 // attempts so far
	// At is the earliest start, as a time of the timer index, or 0. It is negative if a worker has had the task; see OwnTime.
	At        int64
	LastError string
	// Place is where a task that is HeldByKey stands in the line of its key.
	Place Location
}

// Append appends the stored form of h.
func (h *Held) Append(b []byte) []byte {
	b = append(b, FormatV1, byte(h.Reasons), h.Place.Priority)
	b = binary.AppendUvarint(b, h.Place.Pass)
	b = binary.AppendVarint(b, h.At)
	b = binary.AppendUvarint(b, uint64(h.Attempt))
	return appendString(b, h.LastError)
}

func (h *Held) decode(b []byte) error {
	r := Reader{Rest: b}
	version := r.Byte()
	*h = Held{Reasons: HoldReasons(r.Byte()), Place: Location{Priority: r.Byte(), Pass: r.uvarint()}}
	h.At, h.Attempt, h.LastError = r.varint(), int32(r.uvarint()), r.str()
	// Nothing would ever release a task that is held for no reason.
	if version != FormatV1 || h.Reasons == 0 || h.Place.Priority > MaxPriority {
		return Corrupt("held task")
	}
	return r.end("held task")
}

// waitingHeld appends held tasks to tasks; see WaitingTasks.
func waitingHeld(v View, uid, from, before uint64, limit int, tasks []StoredTask) ([]StoredTask, error) {
	var bad error
	err := v.Scan(SpaceHeld, appendSeqKey(nil, uid, from), appendSeqKey(nil, uid, before), false, func(key, value []byte) bool {
		t := StoredTask{Seq: LastSeq(key), State: StoredHeld, Loc: deferred}
		if bad = t.Held.decode(value); bad == nil {
			_, bad = t.readBody(v, uid)
		}
		// The error counts towards the partition's bytes, so whoever removes the task has to subtract it.
		t.ErrorSize, t.Attempt = len(t.Held.LastError), t.Held.Attempt
		tasks = append(tasks, t)
		return bad == nil && len(tasks) < limit
	})
	return tasks, cmp.Or(err, bad)
}

// readBody fills in what only the body of a waiting task knows. The body is valid until the next read of v.
func (t *StoredTask) readBody(v View, uid uint64) ([]byte, error) {
	body, ok, err := v.Get(t.Loc.Space(), t.Loc.AppendBodyKey(nil, uid, t.Seq))
	if err != nil {
		return nil, err
	}
	// A body and its state are deleted in one batch, so no view can see just one of them.
	if !ok {
		return nil, Corrupt("waiting task without a body")
	}
	// BodyID comes first because it checks the body. The other accessors rely on that.
	if t.ID, err = BodyID(body); err != nil {
		return nil, err
	}
	t.AddedAt, t.Size, t.Ties = BodyAddedAt(body), len(body), BodyTies(body)
	return body, nil
}
