package partition

import (
	"cmp"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Results, and completed tasks that are kept whole. Memory has only their counts and the time when the first is due. The job
// ForgetKept finds them in the store.

// forgetLag is how long after the first kept task is due the job begins, so that each of its writes removes many.
const forgetLag = int64(time.Second)

// Completion is what a worker leaves of a task that it completes.
type Completion struct {
	Result  *rows.Value // nil: none
	Options rows.Options
	// Attempt is the one that has completed the task.
	Attempt rows.Attempt
}

// keeps reports whether anything stays of a completed task. Nobody could find it in a sticky queue.
func (c *Partition) keeps(result *rows.Value, o rows.Options) bool {
	return (result != nil || cmp.Or(o.KeepCompleted, int64(c.queue.KeepCompleted)) > 0) && c.m.Tagged && c.id.Sticky == ""
}

// keep is erase for a completed task for which keeps is true. The task has left its state, and still has its failed attempts.
func (c *Partition) keep(b *Batch, t *rows.StoredTask, done *Completion) {
	// As in noteEnded, the later clock is the safe one.
	now := max(c.wall, c.now)
	k := &rows.Kept{Seq: t.Seq, ID: t.ID, AddedAt: t.AddedAt, CompletedAt: c.wall, Attempt: done.Attempt.Number}
	if done.Result != nil {
		k.ResultUntil, k.ResultSize = now+cmp.Or(done.Options.KeepResult, int64(c.queue.KeepResult)), done.Result.Size()
		b.PutRow(rows.SpaceResults, c.m.UID, t.Seq, done.Result)
	}
	if whole := cmp.Or(done.Options.KeepCompleted, int64(c.queue.KeepCompleted)); whole > 0 {
		k.BodyUntil, k.BodySize, k.Failures = now+whole, int64(t.Size), t.EndedAttempts()
		k.StartedAt, k.Worker = done.Attempt.StartedAt, done.Attempt.Worker
		k.Version = done.Attempt.Extensions.WorkerVersion()
		k.NoteJournal(t.Ties)
		b.KeepBody(t.Loc, c.m.UID, t.Seq)
		b.moved += t.Size
		c.disk.grow(t.Size)
	} else {
		b.DeleteBody(t.Loc, c.m.UID, t.Seq)
		b.DeleteAttempts(c.m.UID, t.Seq, t.EndedAttempts())
	}
	c.countBytes(-t.Size - t.ErrorSize)
	c.disk.grow(rowOverhead)
	c.changeKept(b, nil, k)
	c.stepper().report(b, refOf(t), rows.OutcomeCompleted, done.Result, rows.ErrorParts{})
	c.onEnded(b, refOf(t), rows.EndingNone)
	c.noteErased(t.Seq)
}

// changeKept is Batch.ChangeKept with the counts.
func (c *Partition) changeKept(b *Batch, old, now *rows.Kept) {
	b.ChangeKept(c.m.UID, old, now)
	count := func(k *rows.Kept, n int64) {
		c.m.Kept.Tasks += n
		c.m.Kept.BodyBytes += n * k.BodySize
		c.countBytes(int(n * (k.BodySize + k.ResultSize)))
	}
	if now != nil {
		count(now, 1)
		for lane, at := range now.Due() {
			c.m.Kept.First[lane], c.keptSince[lane] = earliest(c.m.Kept.First[lane], at), earliest(c.keptSince[lane], at)
		}
	}
	if old != nil {
		count(old, -1)
	}
	if old.Whole() && !now.Whole() && old.HasJournal() {
		c.stepper().removeAfter(b, old.Seq, old.CompletedAt+rows.OutcomeWindow-c.wall)
	}
}

// earliest returns the earlier of two times, of which 0 stands for none.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// keptDueAt returns when the job ForgetKept is needed.
func (c *Partition) keptDueAt() int64 {
	switch k := &c.m.Kept; {
	case k.Tasks == 0:
		return rows.Never
	case k.BodyBytes > c.queue.KeepBytes:
		return atOnce
	default:
		return earliest(k.First[rows.ResultLane], k.First[rows.BodyLane]) + forgetLag
	}
}

func (c *Partition) startForgetting() {
	if c.keptDueAt() <= c.early() && !c.closing {
		c.needJob(Job{Kind: ForgetKept}, NoNews)
	}
}

// ReviewKept begins a round of the job ForgetKept. When it is answered, a read sees all kept tasks that it counts.
type ReviewKept struct {
	Request
	First [rows.KeptLanes]int64 // result; see rows.KeptCounts
	// Excess is a result: so many bytes of bodies are to go before their time.
	Excess int64
}

func (r *ReviewKept) step(c *Partition) {
	r.First, c.keptSince = c.m.Kept.First, [rows.KeptLanes]int64{}
	// Going a little below the limit saves a round for every completion.
	if limit := c.queue.KeepBytes; c.m.Kept.BodyBytes > limit {
		r.Excess = c.m.Kept.BodyBytes - limit + limit/32
	}
	c.answerOnceDurable(r)
}

// KeptChange is what becomes of a kept task.
type KeptChange struct {
	Old, New *rows.Kept // New is nil if nothing stays
	// HasID says that the row of the task's id has not been taken by a later add.
	HasID bool
}

// ChangeKept ends a round that ReviewKept has begun. Nothing else changes a kept task, so the rows are as they were read.
type ChangeKept struct {
	Request
	Changes []KeptChange
	// Readers are those whose tasks have ended.
	Readers []rows.ResultReader
	// Next is the first time in each lane that the round has left as it was, or 0.
	Next [rows.KeptLanes]int64
}

func (r *ChangeKept) step(c *Partition) {
	for i := range r.Readers {
		c.open().Change(rows.Delete(c.m.UID, &r.Readers[i]))
	}
	for _, change := range r.Changes {
		b := c.open()
		if c.changeKept(b, change.Old, change.New); change.New == nil && change.HasID {
			c.forgetID(b, change.Old.ID)
		}
	}
	// This comes last, so that no batch has marks beyond rows that a later one was to delete.
	c.open()
	for lane := range rows.KeptLanes {
		c.m.Kept.First[lane] = earliest(r.Next[lane], c.keptSince[lane])
	}
	// Counts without rows would start the job again and again.
	if k := &c.m.Kept; k.First[rows.BodyLane] == 0 {
		if k.BodyBytes = 0; k.First[rows.ResultLane] == 0 {
			k.Tasks = 0
		}
	}
	c.answerOnceDurable(r)
}
