package partition

import (
	"bytes"
	"cmp"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Results, and ended tasks that are kept whole. Memory has only their counts and the time when the first is due. The job
// ForgetKept finds them in the store.

// forgetLag is how long after the first kept task is due the job begins, so that each of its writes removes many.
const forgetLag = int64(time.Second)

// keepNothing is the retention of a task that is not kept, whatever its queue says.
const keepNothing = -1

// Completion is what a worker leaves of a task that it completes.
type Completion struct {
	Result  *rows.Value // nil: none
	Options rows.Options
	// Attempt is the one that has completed the task.
	Attempt rows.Attempt
	Kind    string
	Body    []byte // nil: only the store has it
}

// maxHeldBodyBytes limits the bodies that the leases of a partition hold.
const maxHeldBodyBytes = 2 << 20

// holdBody keeps a small body with its new lease if the task is going to be kept. Sending it through the log again costs less than
// a read on each member.
func (c *Partition) holdBody(l *heldLease, body []byte, o rows.Options) {
	if len(body) < rows.SeparateBytes && c.leases.bodyBytes < maxHeldBodyBytes && c.keeps(nil, o) {
		l.body = bytes.Clone(body)
	}
}

func (c *Partition) keepsExtras() bool { return c.keepsHistory && !c.disk.isFull() }

// retention returns for how long a task with its own setting is kept whole after an ending, in nanoseconds, and whether that is
// extra; see rows.Retention.
func (c *Partition) retention(own int64, how rows.Ending) (d int64, extra bool) {
	d, extra = c.wantedRetention(own, how)
	if d <= 0 || (extra && !c.keepsExtras()) {
		return 0, false
	}
	return d, extra
}

// wantedRetention is retention by the settings alone.
func (c *Partition) wantedRetention(own int64, how rows.Ending) (d int64, extra bool) {
	d = cmp.Or(own, int64(c.queue.KeepCompleted))
	extra = how != rows.EndingNone
	if d == 0 && !c.queue.KeepCompletedSet {
		d = int64(c.limits.KeepCompleted)
		extra = true
	}
	return d, extra
}

// noteUnkept is called for a task that ends without being kept whole. If the disk is the reason, the history has a gap.
func (c *Partition) noteUnkept(own int64, how rows.Ending) {
	if !c.disk.isFull() || !c.notesTrimming || c.id.Sticky != "" {
		return
	}
	if d, _ := c.wantedRetention(own, how); d > 0 {
		c.m.Trimmed = c.m.Trimmed.With(c.wall, max(c.wall, c.now)+d, rows.TrimmedForSpace)
	}
}

// keeps reports whether anything stays of a completed task. Nobody could find it in a sticky queue.
func (c *Partition) keeps(result *rows.Value, o rows.Options) bool {
	whole, _ := c.retention(o.KeepCompleted, rows.EndingNone)
	return (result != nil || whole > 0) && c.m.Tagged && c.id.Sticky == ""
}

// newKept begins the row of a task that ends now.
func (c *Partition) newKept(t *rows.StoredTask, attempt int32) *rows.Kept {
	return &rows.Kept{Seq: t.Seq, ID: t.ID, AddedAt: t.AddedAt, CompletedAt: c.wall, Attempt: attempt}
}

// name makes the unique value of a task that ends lead to what is kept of it, or to nothing if k is nil.
func (c *Partition) name(b *Batch, t *rows.StoredTask, k *rows.Kept, how rows.Ending) {
	if !c.keepsHistory || t.Constraints.GetUnique() == "" || how == rows.EndingSuperseded {
		return
	}
	if k != nil {
		k.SetName(t.Constraints.UniqueName(), t.State == rows.StoredDead)
		key := k.NameKey(c.m.UID)
		b.PutName(key, t.Seq)
		if c.namedSince != nil {
			c.namedSince[key] = true
		}
	} else if c.m.Kept.Tasks > 0 {
		for _, key := range t.Constraints.UniqueName().IndexKeys(c.m.UID) {
			b.DeleteName(key)
		}
	}
}

// keepWhole keeps the body and the attempts of a task that ends, for d nanoseconds. body may be nil. last is the attempt that ends
// with the task, if any.
func (c *Partition) keepWhole(b *Batch, k *rows.Kept, t *rows.StoredTask, body []byte, last rows.Attempt, d int64, r rows.Retention) {
	k.BodyUntil = max(c.wall, c.now) + d
	k.BodySize = int64(t.Size)
	k.Failures = t.EndedAttempts()
	k.StartedAt = last.StartedAt
	k.Worker = last.Worker
	k.Version = last.Extensions.WorkerVersion()
	k.NoteJournal(t.Constraints)
	if t.Seq <= c.m.LastArchived {
		r.Flags |= rows.MayHaveArchive | rows.Unmeasured
	}
	if r.Has(rows.ExtraBody) && k.HasJournal() {
		r.Flags |= rows.Unmeasured
	}
	k.SetRetention(r)
	b.KeepBody(t.Loc, c.m.UID, t.Seq, body)
	b.moved += t.Size - len(body)
	c.disk.grow(t.Size)
}

// keepUnfinished keeps a task that ends without being completed, if its retention says so, and reports whether it did.
func (c *Partition) keepUnfinished(b *Batch, t *rows.StoredTask, last rows.Attempt, how rows.Ending) bool {
	d, _ := c.retention(t.KeepCompleted, how)
	if d == 0 {
		c.noteUnkept(t.KeepCompleted, how)
		return false
	}
	k := c.newKept(t, t.Attempt)
	c.keepWhole(b, k, t, nil, last, d, rows.Retention{Ending: how, Flags: rows.ExtraBody})
	c.name(b, t, k, how)
	c.changeKept(b, nil, k)
	return true
}

// deleteWhole deletes what keepWhole would keep.
func (c *Partition) deleteWhole(b *Batch, t *rows.StoredTask) {
	b.DeleteAttempts(c.m.UID, t.Seq, t.EndedAttempts())
	b.DeleteBody(t.Loc, c.m.UID, t.Seq, t.Size)
	if t.Seq <= c.m.LastArchived {
		b.DeleteArchive(c.m.UID, t.Seq)
	}
}

// keep is erase for a completed task for which keeps is true. The task has left its state, and still has its failed attempts.
func (c *Partition) keep(b *Batch, t *rows.StoredTask, done *Completion) {
	// As in noteEnded, the later clock is the safe one.
	now := max(c.wall, c.now)
	k := c.newKept(t, done.Attempt.Number)
	if done.Result != nil {
		k.ResultUntil, k.ResultSize = now+cmp.Or(done.Options.KeepResult, int64(c.queue.KeepResult)), done.Result.Size()
		b.PutRow(rows.SpaceResults, c.m.UID, t.Seq, done.Result)
	}
	if whole, extra := c.retention(done.Options.KeepCompleted, rows.EndingNone); whole > 0 {
		var r rows.Retention
		if extra {
			r.Flags |= rows.ExtraBody
		}
		if c.keepsHistory && done.Result != nil && done.Options.KeepResult == 0 && !c.queue.KeepResultSet {
			r.Flags |= rows.ResultFollowsBody
		}
		c.keepWhole(b, k, t, done.Body, done.Attempt, whole, r)
	} else {
		c.deleteWhole(b, t)
		c.noteUnkept(done.Options.KeepCompleted, rows.EndingNone)
		if c.keepsHistory && t.Constraints.GetUnique() != "" {
			k.Extensions = k.Extensions.WithKind(done.Kind)
		}
	}
	c.name(b, t, k, rows.EndingNone)
	c.countBytes(-t.Size - t.ErrorSize)
	c.disk.grow(rowOverhead)
	c.changeKept(b, nil, k)
	c.stepper().report(b, t.Ref(), rows.OutcomeCompleted, done.Result, rows.ErrorParts{})
	c.onEnded(b, t.Ref(), rows.EndingNone)
	c.lookups.Erase(t.Seq)
}

// changeKept is Batch.ChangeKept with the counts.
func (c *Partition) changeKept(b *Batch, old, now *rows.Kept) {
	b.ChangeKept(c.m.UID, old, now)
	count := func(k *rows.Kept, n int64) {
		c.m.Kept.Tasks += n
		if k.Retention().Has(rows.Emptied) {
			c.m.Kept.Emptied += n
		}
		sizes := k.Sizes()
		c.m.Kept.BodyBytes += n * sizes.Body
		c.m.Kept.ExtraBytes += n * sizes.Extra
		c.countBytes(int(n * sizes.Total))
	}
	if now != nil {
		count(now, 1)
		for index, at := range now.Due() {
			c.m.Kept.First[index], c.keptSince[index] = earliest(c.m.Kept.First[index], at), earliest(c.keptSince[index], at)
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
	case c.keptExcess() > 0:
		return atOnce
	default:
		return earliest(k.First[rows.ResultIndex], earliest(k.First[rows.BodyIndex], k.First[rows.ExtraIndex])) + forgetLag
	}
}

// keptExcess returns how many bytes are to go before their time.
func (c *Partition) keptExcess() int64 {
	k := &c.m.Kept
	// Going a little below the limit saves a round for every completion.
	if limit := c.queue.KeepBytes; k.LimitedBytes() > limit {
		return max(k.LimitedBytes()-limit+limit/32, c.evicting)
	}
	return c.evicting
}

// EvictHistory has the oldest extra parts of kept tasks removed, because the disks are low on space.
type EvictHistory struct {
	Request
	// Keep is how many extra bytes may stay. A larger number than before does not call an eviction off.
	Keep int64
	// These are results: so many bytes are still to go, and so many have gone since the partition was loaded.
	Left, Evicted int64
}

func (r *EvictHistory) step(c *Partition) {
	c.evicting = max(c.evicting, c.m.Kept.ExtraBytes-r.Keep)
	r.Left = c.evicting
	r.Evicted = c.evicted
	c.answerOnceDurable(r)
}

func (c *Partition) startForgetting() {
	if c.keptDueAt() <= c.early() && !c.closing {
		c.needJob(Job{Kind: ForgetKept}, NoNews)
	}
}

// ReviewKept begins a round of the job ForgetKept. When it is answered, a read sees all kept tasks that it counts.
type ReviewKept struct {
	Request
	First [rows.KeptIndexes]int64 // result; see rows.KeptCounts
	// Excess is a result: so many bytes are to go before their time, extra ones first.
	Excess int64
}

func (r *ReviewKept) step(c *Partition) {
	r.First, c.keptSince = c.m.Kept.First, [rows.KeptIndexes]int64{}
	c.namedSince = map[rows.NameKey]bool{}
	r.Excess = c.keptExcess()
	c.answerOnceDurable(r)
}

// KeptChange is what becomes of a kept task.
type KeptChange struct {
	Old, New *rows.Kept // New is nil if nothing stays
	// HasID says that the row of the task's id has not been taken by a later add.
	HasID bool
	// Names go if the task does.
	Names []rows.NameKey
}

// ChangeKept ends a round that ReviewKept has begun. Nothing else changes a kept task, so the rows are as they were read.
type ChangeKept struct {
	Request
	Changes []KeptChange
	// Readers are those whose tasks have ended.
	Readers []rows.ResultReader
	// Next is the first time in each index that the round has left as it was, or 0.
	Next [rows.KeptIndexes]int64
	// Trimmed is a result: how many bytes keep_completed_bytes has removed early.
	Trimmed int64
}

// noteTrimmed records a change that removes a body before its time.
func (r *ChangeKept) noteTrimmed(c *Partition, change KeptChange) {
	if !change.Old.Whole() || change.New.Whole() || change.Old.BodyUntil <= max(c.wall, c.now) {
		return
	}
	cause := rows.TrimmedForSpace
	if c.evicting == 0 {
		cause = rows.TrimmedBySize
		r.Trimmed += change.Old.LimitedBytes() - change.New.LimitedBytes()
	}
	if c.notesTrimming {
		c.m.Trimmed = c.m.Trimmed.With(change.Old.CompletedAt, change.Old.BodyUntil, cause)
	}
}

// markIfEmptied has a task of which nothing is left counted apart. k may be nil.
func (c *Partition) markIfEmptied(k *rows.Kept) {
	if k != nil && !k.Whole() && !k.HasResult() && c.notesTrimming {
		r := k.Retention()
		r.Flags |= rows.Emptied
		k.SetRetention(r)
	}
}

func (r *ChangeKept) step(c *Partition) {
	extraBefore := c.m.Kept.ExtraBytes
	for i := range r.Readers {
		c.open().Change(rows.Delete(c.m.UID, &r.Readers[i]))
	}
	for _, change := range r.Changes {
		b := c.open()
		r.noteTrimmed(c, change)
		c.markIfEmptied(change.New)
		if c.changeKept(b, change.Old, change.New); change.New == nil && change.HasID {
			c.forgetID(b, change.Old.ID)
		}
		for _, key := range change.Names {
			if change.New == nil && !c.namedSince[key] {
				b.DeleteName(key)
			}
		}
	}
	c.namedSince = nil
	// This comes last, so that no batch has marks beyond rows that a later one was to delete.
	c.open()
	for index := range rows.KeptIndexes {
		c.m.Kept.First[index] = earliest(r.Next[index], c.keptSince[index])
	}
	// Counts without rows would start the job again and again.
	k := &c.m.Kept
	if k.First[rows.BodyIndex] == 0 {
		k.BodyBytes = 0
	}
	if k.First[rows.ExtraIndex] == 0 {
		k.ExtraBytes = 0
	}
	if k.First == [rows.KeptIndexes]int64{} {
		k.Tasks = 0
		k.Emptied = 0
	}
	if c.evicting > 0 {
		removed := max(extraBefore-k.ExtraBytes, 0)
		c.evicted += removed
		c.evicting = max(min(c.evicting-removed, k.ExtraBytes), 0)
	}
	c.answerOnceDurable(r)
}
