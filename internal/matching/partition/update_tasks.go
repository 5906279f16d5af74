package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Operations change many tasks, a page at a time; package bulkrules has the protocol. Their rows are not kept in memory.
// Like tasks, they are found by a lookup and changed only if nobody else has been first, so they have entries among the
// touched tasks, under numbers that no task can have.

// operationsMark stands for the set of a root's operations.
const operationsMark = 0

// operationMark stands for the row of an operation, and partMark for that of its part.
func operationMark(number uint64) uint64 { return number>>2 | 2<<62 }
func partMark(number uint64) uint64      { return number>>2 | 3<<62 }

// PutOperation writes the row of an operation in a root. While it has not ended, it has a background job.
type PutOperation struct {
	Request
	Look      uint64 // BeginLookup.Number
	Operation rows.Operation
	New       bool              // the lookup has found no operation with its ID
	Forget    []*rows.Operation // ended ones to delete, to make room for a new one
	Stale     bool              // result: nothing was written, because the lookup is out of date
}

func (r *PutOperation) step(c *Partition) { c.putOperation(r) }

func (c *Partition) putOperation(r *PutOperation) {
	o, mark := &r.Operation, operationMark(r.Operation.Number)
	// Two new ones could have the same ID, or exceed the limit together.
	if r.New {
		mark = operationsMark
	}
	r.Stale = c.lookups.ChangedSince(r.Look, mark)
	if !r.Stale {
		b := c.open()
		c.lookups.Touch(mark)
		for _, old := range r.Forget {
			b.Change(rows.Delete(c.m.UID, old))
		}
		// An ended operation has another key.
		if o.EndedAt != 0 {
			b.Change(rows.Delete(c.m.UID, &rows.Operation{ID: o.ID}))
		} else if r.New {
			c.needJob(Job{Kind: RunOperation, Operation: o.ID}, 0)
		}
		b.Change(rows.Put(c.m.UID, o))
	}
	c.lookups.End()
	c.answerOnceDurable(r)
}

// UpdateTasks applies a page of an operation.
type UpdateTasks struct {
	Request
	Look uint64 // BeginLookup.Number
	Plan *bulkrules.Plan
	// Page is what the lookup has found. Its Part is also the result.
	bulkrules.Page
	// Queue is the destination of a move, and Specs has the body of the message for each task.
	Queue string
	Specs [][]byte
	// Forget are parts to delete, because their operations have ended.
	Forget []*rows.OperationPart
	Stale  bool // result: nothing was done, because another step has come first
}

func (r *UpdateTasks) step(c *Partition) { c.updateTasks(r) }

func (c *Partition) updateTasks(u *UpdateTasks) {
	if u.Stale = c.lookups.ChangedSince(u.Look, partMark(u.Part.Number)); !u.Stale {
		// The whole page goes into one batch, however large that gets. If a crash could separate a change from the cursor,
		// the next owner would repeat it.
		b := c.open()
		c.operation = u.Part.Number
		c.applyPage(b, u)
		c.operation = 0
		if !c.m.Tagged {
			u.Part.Extensions = "" // Older nodes could not read the row.
		}
		b.Change(rows.Put(c.m.UID, &u.Part))
		c.lookups.Touch(partMark(u.Part.Number))
		for _, old := range u.Forget {
			b.Change(rows.Delete(c.m.UID, old))
			c.lookups.Touch(partMark(old.Number))
		}
	}
	c.lookups.End()
	if u.Plan.Action == bulkrules.Redrive && c.successorComing() {
		c.answerReturned(u, []*timers.Timer{nil})
		return
	}
	c.answerOnceDurable(u)
}

func (c *Partition) applyPage(b *Batch, u *UpdateTasks) {
	var again []byte
	var taken takenBack
	behind := map[string]bool{}
	for i := range u.Tasks {
		t := &u.Tasks[i]
		// The lookup has found no dependent of a task to move, but one may have been added since.
		linked := u.Plan.Action == bulkrules.Move && c.watches.bySeq[t.Seq] > 0
		changed := c.lookups.ChangedSince(u.Look, t.Seq) && (u.Plan.Action != bulkrules.Move || !c.lookups.FollowAdmission(u.Look, &t.StoredTask))
		// Ending the page at a task that has changed would be simpler, but with busy workers it would make no progress.
		if key := t.Constraints.GetKey(); changed || linked || behind[key] || taken.full() {
			// The later tasks of its key must not arrive in another queue before it. But they wait only for a task that may
			// still be moved: a fast worker takes the first task of a key during every lookup.
			if u.Plan.Action == bulkrules.Move && key != "" && !behind[key] {
				if c.leases.bySeq[t.Seq] != nil {
					u.Skip(bulkrules.SkipLeased) // If it were pending, its lease could end before the next step, and it would follow them.
					continue
				}
				behind[key] = !c.lookups.Erased(t.Seq)
			}
			again = append(again, t.ID[:]...)
			continue
		}
		// A sign of life may have come since the silent leases were listed.
		if l := c.leases.bySeq[t.Seq]; u.Plan.Filter.Silent && (l == nil || !c.unattended(l)) {
			u.Part.Examined++
			continue
		}
		tasks := int64(1)
		switch u.Plan.Action {
		case bulkrules.Cancel, bulkrules.Drop:
			if u.Plan.Purge {
				t.KeepCompleted = keepNothing
			}
			c.endStoredIn(b, &t.StoredTask, rows.EndingSelected)
		case bulkrules.Release:
			tasks = c.takeBack(b, c.leases.bySeq[t.Seq], &taken)
		case bulkrules.Redrive:
			c.stepper().redrive(b, t, u.Plan.FromStep)
		case bulkrules.RunNow, bulkrules.Delay:
			c.startFoundAt(b, t, u.Plan.At)
		case bulkrules.SetPriority:
			c.setPriority(b, t, u.Plan.Priority)
		case bulkrules.Move:
			c.moveOut(b, &t.StoredTask, u.Queue, u.Specs[i])
		}
		u.Part.Examined++
		u.Part.Changed += tasks
		if u.Flagged[t.Seq] {
			u.Part.Flag()
		}
	}
	// They were found before the tasks that are still pending.
	u.Part.Pending = string(again) + u.Part.Pending
	u.Passed(taken.ids)
}
