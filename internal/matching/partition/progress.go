package partition

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Progress says how far an attempt has come. It is not stored, and is never changed once the partition has it.
type Progress struct {
	Fraction    float64
	HasFraction bool
	Text        string
	At          int64 // unix nanoseconds; set by the partition
}

// report takes the progress and the checkpoint of a lease.
func (c *Partition) report(l *heldLease, it *settleItem) {
	if it.Progress != nil {
		p := *it.Progress
		// Callers tell by the time which progress they have seen.
		if p.At = c.wall; l.progress != nil {
			p.At = max(p.At, l.progress.At+1)
		}
		l.progress = &p
		c.wakeAwaits(l.ID, ForProgress)
	}
	if it.Value == nil {
		return
	}
	old, has := c.checkpoints[l.seq]
	if it.Refused = !has && len(c.checkpoints) >= MaxCheckpoints; it.Refused {
		return
	}
	b := c.open()
	b.SetCheckpoint(c.m.UID, l.seq, it.Value)
	c.endWait(b, l)
	if c.checkpoints == nil {
		c.checkpoints = map[uint64]int32{}
	}
	c.checkpoints[l.seq] = int32(it.Value.Size())
	c.m.Checkpoints = int64(len(c.checkpoints))
	c.countBytes(int(it.Value.Size()) - int(old))
}

// MaxCheckpoints is how many tasks of a partition can have a checkpoint, since memory has the size of each.
const MaxCheckpoints = 250_000

// dropCheckpoint deletes the checkpoint of a task that has ended.
func (c *Partition) dropCheckpoint(b *Batch, seq uint64) {
	if size, ok := c.checkpoints[seq]; ok {
		b.SetCheckpoint(c.m.UID, seq, nil)
		delete(c.checkpoints, seq)
		c.m.Checkpoints = int64(len(c.checkpoints))
		c.countBytes(-int(size))
	}
}

// DescribeProgress asks for the progress of tasks that a read has found. It is answered at once.
type DescribeProgress struct {
	Request
	Tasks    []*rows.Found
	Progress []*Progress // result: one for each, or nil
}

func (r *DescribeProgress) step(c *Partition) {
	r.Progress = make([]*Progress, len(r.Tasks))
	for i, t := range r.Tasks {
		if l := c.leases.bySeq[t.Seq]; l != nil && t.State == rows.StoredLeased && l.Attempt == t.Attempt {
			r.Progress[i] = l.progress
		}
	}
	c.answerNow(r, nil)
}
