package partition

import (
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/unique"
)

// replacedBody is the new body of a task, with the number of the batch that writes it.
type replacedBody struct {
	body  []byte
	batch uint64
}

// replace gives the content of an item to a task that has not started. The task keeps its options.
func (c *Partition) replace(b *Batch, t *waitingTask, it *AddItem) {
	var newer rows.Body
	if err := newer.Decode(it.Body); err != nil {
		// This process has just encoded it, so the cause is a bug and not the user's input.
		panic("matching: the body of an add cannot be read in " + c.id.String())
	}
	// The kind goes with the payload, which another handler might not understand.
	t.Body.Kind, t.Body.Payload, t.Body.Format, t.Body.Headers = newer.Kind, newer.Payload, newer.Format, newer.Headers
	// An operation that is removing tasks has to tell that the content is newer than itself.
	ties := *t.Body.Ties
	ties.Replaced, t.Body.Ties = c.m.NextSeq, &ties
	body := t.Body.Append(make([]byte, 0, len(it.Body)))
	b.ReplaceBody(t.Loc, c.m.UID, t.Seq, body)
	c.countBytes(len(body) - t.Size)
	t.Size = len(body)

	// The task stays wherever it is, in memory or on its way there. If it had to be read again instead, a steady stream
	// of adds could keep it from ever being handed out. Only bodies that outgrow the memory have to leave.
	if due := c.ready.due[t.Seq]; due != nil && len(body) > len(due.body) && c.ready.dueBytes-due.size() > c.limits.WindowBytes/2 {
		c.unfetch(due)
	}
	c.ready.replaceBody(&t.StoredTask, body)
	c.trimWindow()
	if c.unique.replaced == nil {
		c.unique.replaced = map[uint64]replacedBody{}
	}
	c.unique.replaced[t.Seq] = replacedBody{body, b.number}
	// A lookup that has seen the old body would subtract the wrong size, or move the old payload to another queue.
	c.touchLookups(t.Seq)

	if rule := it.rule(); rule.Mode == unique.Debounce {
		// The quiet time never makes a task start before its own run_at.
		c.debounce(b, t, max(rule.Start(t.AddedAt, c.wall), t.Body.RunAt, c.wall))
	}
	// t describes the task as it is now, so further adds of this round can build on it.
	t.look = c.lookAnew()
}

// debounce lets a task start at another time of the wall clock, which is not in the past.
func (c *Partition) debounce(b *Batch, t *waitingTask, at int64) {
	// A task that has reached its longest delay keeps its place. One that was postponed beyond its time to live would
	// expire with all the adds that it stands for.
	if at == max(t.At, t.Held.At, c.wall) || t.Body.ExpiresAt != 0 && at >= t.Body.ExpiresAt {
		return
	}
	c.startAt(b, &t.StoredTask, at, rows.Scheduled{})
}

// replaceBody changes the body of a task, if it is here.
func (q *readyQueue) replaceBody(stored *rows.StoredTask, body []byte) {
	t, bytes := q.due[stored.Seq], &q.dueBytes
	if stored.State == rows.StoredFresh {
		t, bytes = q.findFresh(stored.Loc.Position(stored.Seq), stored.Key), &q.bytes
	}
	if t != nil {
		*bytes += len(body) - len(t.body)
		// The old bytes are not overwritten, because a batch may still refer to them.
		t.body = body
	}
}

// currentBody returns the body of a task for which a read has returned read.
func (c *Partition) currentBody(seq uint64, read []byte) []byte {
	if r, ok := c.unique.replaced[seq]; ok {
		return r.body
	}
	return read
}

// trimReplaced forgets the bodies that are durable, unless a read that began earlier may still bring their tasks.
func (c *Partition) trimReplaced() {
	// Bodies come from three kinds of reads: of the backlog, of lines, and of due tasks. Only the last kind names its
	// tasks in advance.
	if len(c.unique.replaced) > 0 && !c.win.reading {
		seen := c.durable
		if c.lines.reading > 0 {
			seen = c.lines.from
		}
		maps.DeleteFunc(c.unique.replaced, func(seq uint64, r replacedBody) bool {
			return r.batch <= seen && (c.fetches == 0 || c.fetching[seq] == nil)
		})
	}
}
