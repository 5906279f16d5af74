package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
)

// Attempts that end well, at a wait or a continuation, leave no row. So the head of a journal has the start of the first of them.

func (j *Journal) firstStart() int64 {
	value, _ := j.Extensions.Get(journalTagStart)
	at, _ := binary.Varint(value)
	return at
}

func (j *Journal) setFirstStart(at int64) {
	j.Extensions = j.Extensions.With(journalTagStart, binary.AppendVarint(nil, at))
}

// NoteFirstStart stores when the edit's lease began, in unix nanoseconds, if this is the first advance of the run. hadSteps says
// that the task had FlagSteps before, which a signal can also cause. It needs feature.FullSearch.
func (e *JournalEdit) NoteFirstStart(uid uint64, at int64, hadSteps bool) {
	head := &Journal{Seq: e.Task.Seq}
	space, key := head.Key(uid)
	i := slices.IndexFunc(e.Changes, func(c Change) bool { return c.Space == space && bytes.Equal(c.Key, key) })
	if i < 0 || Decode(e.Changes[i].Value, head) != nil || head.firstStart() != 0 || (hadSteps && head.Advances > 1) {
		return
	}
	head.setFirstStart(at)
	e.Changes[i] = Put(uid, head)
}

// FirstStart returns when a worker first had the task, in unix nanoseconds, or 0 if none has. If that is no longer known, it returns
// the time of the add. Attempts that were released do not count. drift is as in WallTime. ReadState and ReadHead must have succeeded.
func (e *Entry) FirstStart(drift int64) (int64, error) {
	var starts []int64
	if e.hasSteps() {
		head := &Journal{Seq: e.Seq}
		e.w.Effort += lookupEffort
		if _, err := Get(e.w.v, e.w.m.UID, head); err != nil {
			return 0, err
		}
		if head.Advances > 0 {
			starts = append(starts, cmp.Or(head.firstStart(), e.AddedAt))
		}
	}
	failed, err := e.failedAttempts()
	if len(failed) > 0 && failed[0].Number == 1 {
		starts = append(starts, failed[0].StartedAt)
	} else if len(failed) > 0 {
		starts = append(starts, e.AddedAt)
	}
	if e.Gone && e.Kept.StartedAt != 0 {
		starts = append(starts, e.Kept.StartedAt)
	} else if !e.Gone && e.State == StoredLeased {
		starts = append(starts, e.StartedAt+drift)
	}
	if len(starts) == 0 {
		return 0, err
	}
	return slices.Min(starts), err
}
