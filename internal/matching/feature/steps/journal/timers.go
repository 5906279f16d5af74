package journal

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// fewRows is how many rows of a journal are deleted one by one. Ranges that are deleted by the thousand slow down all reads.
const fewRows = 256

// Do carries out a timer that is due.
func (r *Run) Do(c *rows.JournalTimer) {
	r.delete(c)
	switch h := &r.task.Held; {
	case c.Kind == rows.TimerResume && h.Suspended() && *h.JournalTimer(c.Seq) == *c:
		if h.Reasons&rows.HeldToRewind != 0 {
			r.rewind()
		} else {
			r.Time = max(r.Time, c.At)
			r.endDueWaits()
		}
		r.edit.Resume = true
	case c.Kind == rows.TimerCancel:
		r.cancel(r.current())
	case c.Kind == rows.TimerRemove:
		r.remove()
	}
}

// remove deletes the journal and the log, unless the task is kept whole. The end of that brings another timer.
func (r *Run) remove() {
	kept, err := rows.GetKept(r.View, r.UID, r.task.Seq)
	r.err = cmp.Or(r.err, err)
	if kept.Whole() {
		return
	}
	keys, err := rows.JournalKeys(r.View, r.UID, r.task.Seq, fewRows)
	r.err = cmp.Or(r.err, err)
	r.edit.Bytes = -r.head.Size()
	r.Effort += r.head.Size()
	if r.edit.DeleteAll = len(keys) == fewRows; r.edit.DeleteAll {
		return
	}
	for _, key := range keys {
		r.edit.Changes = append(r.edit.Changes, rows.Change{Space: rows.SpaceJournals, Key: key})
	}
}
