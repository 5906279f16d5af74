package journal

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// fewRows is how many rows of a journal are deleted one by one. Ranges that are deleted by the thousand slow down all reads.
const fewRows = 256

// Do carries out a chore that is due.
func (r *Run) Do(c *rows.Chore) {
	r.delete(c)
	switch h := &r.task.Held; {
	case c.Kind == rows.ChoreResume && h.Suspended() && *h.Chore(c.Seq) == *c:
		if h.Reasons&rows.HeldToRewind != 0 {
			r.rewind()
		} else {
			r.Time = max(r.Time, c.At)
			r.resolve(r.step(r.head.Waiting))
		}
		r.edit.Resume = true
	case c.Kind == rows.ChoreCancel:
		r.cancel(r.between(1, rows.SeqEnd))
	case c.Kind == rows.ChoreRemove:
		r.remove()
	}
}

// rewind reopens the failures that no step has followed.
func (r *Run) rewind() {
	for _, s := range r.between(1, rows.SeqEnd) {
		if s.State == rows.StepFailed && s.Type != rows.StepChild && s.Advances == r.head.Advances {
			r.save(s, rows.StepRetrying)
		}
	}
	r.head.Failed = false
}

// remove deletes the journal and the log, unless the task is kept whole. The end of that brings another chore.
func (r *Run) remove() {
	kept, err := rows.GetKept(r.View, r.UID, r.task.Seq)
	if r.err = cmp.Or(r.err, err); kept.Whole() {
		return
	}
	keys, err := rows.JournalKeys(r.View, r.UID, r.task.Seq, fewRows)
	r.err, r.edit.Bytes, r.Effort = cmp.Or(r.err, err), -r.head.Size(), r.Effort+r.head.Size()
	if r.edit.DeleteAll = len(keys) == fewRows; r.edit.DeleteAll {
		return
	}
	for _, key := range keys {
		r.edit.Changes = append(r.edit.Changes, rows.Change{Space: rows.SpaceJournals, Key: key})
	}
}

// RedriveFrom runs a dead or retrying task again without a step and the later ones, and returns their number.
func (r *Run) RedriveFrom(name string) (discarded int32, _ error) {
	retrying := r.task.State == rows.StoredScheduled && r.task.Attempt > 0
	if r.task.State != rows.StoredDead && !retrying {
		return 0, refusal(reason.TaskNotDead, "task %s is neither dead nor waiting for a retry", r.task.ID)
	}
	first := r.named(name, false)
	if first == nil {
		return 0, refusal(reason.StepNotFound, "task %s has no such step", r.task.ID)
	}
	later := r.between(first.Number, rows.SeqEnd)
	r.cancel(later)
	for _, s := range later {
		if s.Type == rows.StepSignal {
			continue
		}
		if r.discard(s); s.Type != rows.StepChild {
			discarded++
		}
	}
	// Otherwise a wrong signal could never be corrected.
	if signal := r.named(first.Signal, true); signal != nil {
		r.discard(signal)
	}
	r.head.Epoch++
	r.head.Advances++ // Earlier failures stay, since they have led to this step.
	r.head.Waiting, r.head.Failed, r.edit.Redrive, r.edit.Resume = 0, false, !retrying, retrying
	if retrying {
		r.edit.Task.Held = rows.Held{Attempt: r.task.Attempt, LastError: r.task.LastError}
	}
	return discarded, nil
}
