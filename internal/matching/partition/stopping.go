package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task that is cancelled during its lease ends at once, but its worker is still at it. So the lease stays behind, and keeps
// the slot of its key, its share of the queue's concurrency and its unique value, until the worker confirms that it has
// stopped: by completing, failing or releasing the task. An extension tells the worker of the cancellation, and keeps the slot
// for one more heartbeat.

// usualHeartbeat is the longest heartbeat that is assumed of a worker that has promised none.
const usualHeartbeat = int64(15 * time.Second)

// stopping has the leases of cancelled tasks.
type stopping struct {
	leaseTable
	values map[rows.UniqueName]int // how many of them each value has
}

// heartbeatOf returns the time within which a worker that is still at work extends its lease again, in nanoseconds.
func heartbeatOf(l *heldLease) int64 {
	if l.Heartbeat > 0 {
		return min(int64(l.Heartbeat)*int64(time.Second), l.Duration)
	}
	return min(l.Duration/3, usualHeartbeat)
}

// keepSlot is called before a lease is taken from its worker, and keeps what other tasks are waiting for. With
// owesHandler, the task's failure handler is one of them.
func (c *Partition) keepSlot(b *Batch, seq uint64, owesHandler bool) {
	l := c.leases.bySeq[seq]
	if l == nil || !c.m.Tagged {
		return
	}
	k := c.keyOf(l.Constraints)
	counted := c.slots != nil || (c.gate != nil && c.gate.CountsRunning())
	if !owesHandler && !counted && l.Constraints.GetUnique() == "" && (k == nil || (!k.Ordered() && !c.queue.KeyLimits.Limit(k.Name))) {
		return
	}
	s := &heldLease{seq: seq, Lease: l.Lease}
	s.Deadline, s.LastError = l.ends, ""
	// A worker that breaks its promise is gone, and cancelling is how an operator gets rid of its long lease.
	if l.Heartbeat > 0 {
		s.Deadline = min(s.Deadline, c.time()+missedHeartbeats*int64(l.Heartbeat)*int64(time.Second))
	}
	s.ends = s.Deadline
	if k != nil {
		c.keys.Change(k).Tasks++
		c.takeKeySlot(s.Constraints)
	}
	if owesHandler {
		s.Constraints = s.Constraints.With(rows.FlagOwesHandler)
		b.KeepCancelled(l.Loc, c.m.UID, seq)
		b.moved += int(l.Size)
	}
	c.addStopping(s)
	b.PutRow(rows.SpaceStopping, c.m.UID, seq, &s.Lease)
}

func (c *Partition) addStopping(l *heldLease) {
	c.stopping.add(l)
	c.countLease(l.Constraints)
	if l.Constraints.GetUnique() != "" {
		c.stopping.values[l.Constraints.UniqueName()]++
	}
}

// loadStopping takes over from the previous owner, like loadLeases.
func (c *Partition) loadStopping(all []rows.StoredLease, by int64) {
	for _, l := range all {
		c.addStopping(&heldLease{seq: l.Seq, ends: min(l.Deadline+by, c.time()+l.Duration) + leaseGrace, Lease: l.Lease})
	}
}

// settleStopping takes the word of a worker whose lease is gone, in case its task was cancelled.
func (c *Partition) settleStopping(kind settleKind, it *settleItem) {
	l := c.stopping.bySeq[it.Seq]
	if l == nil || l.Nonce != it.Nonce {
		return
	}
	if kind != SettleExtend {
		c.stopped(l)
		return
	}
	l.Deadline = c.time() + heartbeatOf(l)
	if it.Last && it.LeaseTime > 0 {
		l.Duration = int64(it.LeaseTime)
		l.Deadline = c.time() + l.Duration
	}
	l.ends = l.Deadline
	c.stopping.moved(l)
	c.open().PutRow(rows.SpaceStopping, c.m.UID, l.seq, &l.Lease)
}

// stopped frees what a cancelled task has kept.
func (c *Partition) stopped(l *heldLease) {
	b := c.open()
	c.stopping.remove(l)
	b.DeleteRow(rows.SpaceStopping, c.m.UID, l.seq)
	if l.Constraints.Has(rows.FlagOwesHandler) {
		b.PutCancellation(c.m.UID, rows.TaskStream(c.id.Queue), c.m.NextSeq, l.seq, cancellation(l.Attempt))
		c.sendFailure(b)
	}
	if k := c.keyOf(l.Constraints); k != nil {
		c.endKeyLease(b, l.Constraints)
		c.keys.Change(k).Tasks--
	}
	if l.Constraints.GetUnique() != "" {
		name := l.Constraints.UniqueName()
		if c.stopping.values[name]--; c.stopping.values[name] == 0 {
			delete(c.stopping.values, name)
		}
		c.unique.Reconsider(&b.Batch, l.ref(), c.time())
	}
}

func (c *Partition) expireStopping() {
	for at, ok := c.stopping.first(); ok && at <= c.time(); at, ok = c.stopping.first() {
		c.stopped(c.stopping.heap[0])
	}
}

func (c *Partition) stoppingWake() int64 {
	if at, ok := c.stopping.first(); ok {
		return at - c.time()
	}
	return rows.Never
}

// running returns the number of tasks that workers may be at.
func (c *Partition) running() int { return c.leases.len() + c.stopping.len() }
