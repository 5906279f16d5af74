package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// setPriority gives a task that is not leased another priority. It must not have changed since a lookup found it. If it
// is ready or waits for its key, it goes to the end of its new priority.
func (c *Partition) setPriority(b *Batch, f *rows.Found, priority uint8) {
	t, next := &f.StoredTask, f.Body
	next.Priority = priority
	// Outside of groups, a key counts its tasks by priority. The old constraints are still needed to take the task out of there.
	otherLane := t.Constraints.GetKey() != "" && t.Constraints.Lane != rows.GroupLane
	if otherLane {
		constraints := *t.Constraints
		constraints.Lane, next.Constraints = priority, &constraints
	}
	body := next.Append(make([]byte, 0, t.Size+8))
	c.countBytes(len(body) - t.Size)
	// Reads prefer the body of a recent replacement to the stored one.
	c.replaced.update(t.Seq, body, b)
	if t.State == rows.StoredFresh {
		c.leaveState(b, t)
		c.requeue(b, t, next.Constraints, body)
		return
	}
	b.ReplaceBody(t.Loc, c.m.UID, t.Seq, t.Size, body)
	switch {
	case t.State == rows.StoredScheduled:
		// If it is due, memory has the old body. Scheduling it anew has the new one read, once that is durable.
		c.leaveState(b, t)
		if t.Admitted {
			c.takeKeySlot(next.Constraints)
		}
		c.schedule(b, t.Seq, t.At, rows.Scheduled{Admitted: t.Admitted, Attempt: f.Attempt, LastError: f.LastError})
	case t.State == rows.StoredHeld && t.Held.Reasons == rows.HeldByKey && otherLane:
		c.leaveState(b, t)
		c.holdForKey(b, &ready.Task{Seq: t.Seq, Body: body, Outside: true, DueAt: t.Held.At, Attempt: f.Attempt, LastError: f.LastError}, rows.TaskRef{Seq: t.Seq, ID: t.ID, Constraints: next.Constraints})
	default:
		// Its state does not depend on its priority, but a lookup or a read of its line may have the old body.
		c.touch(t.Seq)
	}
}

// requeue puts a task that has just left the backlog back there, at the position that its new body calls for. Going
// through the timer index would be simpler, but that ignores priorities beyond the few tasks that are in memory.
func (c *Partition) requeue(b *Batch, t *rows.StoredTask, constraints *rows.Constraints, body []byte) {
	// A ready task keeps its slot.
	if constraints.GetKey() != "" {
		c.takeKeySlot(constraints)
	}
	priority, key, weight := rows.BodyShare(body)
	loc := rows.Location{Priority: priority, Pass: c.ready.AssignPass(&b.Batch, priority, key, weight)}
	b.DeleteBody(t.Loc, c.m.UID, t.Seq, t.Size)
	b.ReplaceBody(loc, c.m.UID, t.Seq, 0, body)
	b.PutID(c.m.UID, t.ID, &rows.IDRow{Seq: t.Seq, AddedAt: t.AddedAt, Loc: loc, Sequence: constraints.GetSequence()})
	c.m.Count(priority, 1)
	// Reads must ignore the task at its old position, but not at this one.
	c.removedFresh[t.Seq] = removal{b.number, loc}
	c.ready.AddFresh(ready.Task{Seq: t.Seq, Loc: loc, ReadyAt: t.AddedAt, Body: body, Batch: b.number}, key, weight, c.turn())
}
