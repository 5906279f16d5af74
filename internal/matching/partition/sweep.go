package partition

import (
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The row of an id outlives its task, so that a repeated add is recognised and its outcome is known. Finding the rows that are old enough to go
// by scanning all ids would read those of all waiting tasks as well. So each batch that ends tasks also writes one row
// with a list of them, under its time, and the sweep reads these lists in order.

const (
	// sweepEvery is the time between two sweeps, in nanoseconds.
	sweepEvery = int64(time.Minute)
	// sweepLoads is how many loads of a partition make one that begins with a sweep. A node with many queues may never
	// keep it in memory for sweepEvery.
	sweepLoads = 64
	// sweepRows bounds how many ids one read of a sweep covers, give or take the last list.
	sweepRows = 4096
)

// noteEnded adds the list of the tasks that a batch ends.
func (c *Partition) noteEnded(b *Batch) {
	if len(b.ended) == 0 {
		return
	}
	c.m.LastEnded = max(c.wall, c.now)
	k := b.Op(rows.OpPut, rows.SpaceEnded)
	b.Args = binary.BigEndian.AppendUint64(b.Args, c.m.UID)
	// The later of the two clocks is the safe one. The sweep compares with the earlier one, so a clock that is wrong
	// for a while can only keep ids for longer.
	b.Args = binary.BigEndian.AppendUint64(b.Args, uint64(max(c.wall, c.now)))
	// This makes the key unique among all batches of all owners.
	b.Args = binary.BigEndian.AppendUint64(b.Args, c.m.RangeID<<32|b.number)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, b.ended...)
	b.EndValue(v)
}

// sweepIDs asks for the ids of tasks that ended before a time, in unix nanoseconds.
type sweepIDs struct {
	before int64
	limit  int
}

// sweptIDs answers sweepIDs.
type sweptIDs struct {
	ids  []routing.TaskID // to delete
	end  []byte           // the key behind the last list that was read; nil if there was none
	more bool             // the limit was reached
}

func (e sweptIDs) step(c *Partition) { c.gotSweep(e) }

// idSweep is the state of the sweeps.
type idSweep struct {
	due     bool
	reading bool
	after   uint64 // the batch with the deletions of the last page
}

// planSweep asks for the next page once the last one is deleted. An earlier read would find the same ids, and deleting
// them again would slow down the very write that it is ahead of.
func (c *Partition) planSweep() {
	s := &c.idSweep
	if !s.due || s.reading || s.after > c.durable || c.closing {
		return
	}
	s.reading = true
	// A task ends after it was added. So what ended before the window was added before it, too.
	c.reads = append(c.reads, sweepIDs{before: c.early() - max(rows.DedupWindow, rows.OutcomeWindow), limit: sweepRows})
}

func (c *Partition) gotSweep(r sweptIDs) {
	if !c.ended() {
		return
	}
	c.idSweep = idSweep{due: r.more}
	if r.end == nil {
		return
	}
	b := c.open()
	for _, id := range r.ids {
		c.forgetID(b, id)
	}
	// The lists must go in the same batch, or the sweep would delete the same ids again, perhaps after they were
	// reused. They are a range, from the first one on, and deleting that leaves one tombstone instead of one for each
	// list.
	k := b.Op(rows.OpDeleteRange, rows.SpaceEnded)
	b.Args = binary.BigEndian.AppendUint64(b.Args, c.m.UID)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, r.end...)
	b.EndValue(v)
	c.idSweep.after = b.number
}

// forgetID deletes the row of an id that a read has found to be that of an ended task. The id may have been added again
// since, and its row is then that of the new task.
func (c *Partition) forgetID(b *Batch, id routing.TaskID) {
	if at, ok := c.ids.get(id); !ok || c.early()-at >= rows.DedupWindow {
		b.DeleteID(c.m.UID, id)
	}
}
