package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// While the disks are full, a partition may shrink, but hardly grow. Callers refuse new tasks. Nobody knows beforehand whether running
// a task frees space, so the partition keeps handing out tasks, and counts what they leave behind:
//
//   - A large result, step or checkpoint waits in its worker, and errors are shortened.
//   - Beyond maxGrowth, it hands out only a single task now and then, to find out whether tasks free space again.
//   - No lease ends by itself. Its worker may have a result that waits behind one that was refused.

const (
	// SmallWrite is how many bytes a result, a step or a checkpoint may add to a full disk.
	SmallWrite = 1024
	// shortError is how much of an error is stored on a full disk.
	shortError = 256
	// rowOverhead estimates the bytes of a row besides its texts and values.
	rowOverhead = 64
	// maxGrowth is how far a partition may grow on a full disk. Deleted rows make up for that by maxCredit at most, because
	// their space is not free at once.
	maxGrowth = 256 << 10
	maxCredit = 2 << 20
	// maxWaiting is how many tasks may wait for space before no more are handed out.
	maxWaiting = 16
	// The pause between two trial leases doubles from minTrialPause to maxTrialPause.
	minTrialPause = int64(time.Second)
	maxTrialPause = int64(10 * time.Minute)
	// resendTime is how long workers get to send again what had to wait.
	resendTime = int64(10 * time.Second)
)

// diskState is what a partition knows of a full disk. Times are on the monotonic clock.
type diskState struct {
	full      bool
	mayTry    bool  // one task may be leased beyond maxGrowth
	keepUntil int64 // no lease ends by itself before this time
	growth    int64 // bytes since the disk became full
	counted   int64 // rows.Meta.Bytes when growth was last updated
	extra     int64 // bytes since then that rows.Meta.Bytes leaves out
	trialAt   int64
	pause     int64
	// waiting has the leases whose last write was refused, by sequence number.
	waiting map[uint64]bool
}

// SetDiskFull says whether the disks of the partition's replica set are full. The runner calls it before each turn, after Advance.
func (c *Partition) SetDiskFull(full bool) {
	if c.disk == nil && !full {
		return
	}
	if c.disk == nil {
		c.disk = &diskState{waiting: map[uint64]bool{}}
	}
	d := c.disk
	if full && !d.full {
		*d = diskState{counted: c.m.Bytes, waiting: d.waiting}
	}
	if full || d.full {
		d.keepUntil = c.now + resendTime
	}
	d.full = full
	if c.now >= d.keepUntil && len(d.waiting) == 0 {
		c.disk = nil
	}
}

func (d *diskState) isFull() bool { return d != nil && d.full }

func (d *diskState) isWaiting(l *heldLease) bool { return d != nil && d.waiting[l.seq] }

// grow counts bytes that countBytes does not.
func (d *diskState) grow(n int) {
	if d.isFull() {
		d.extra += int64(n)
	}
}

func (d *diskState) mayLease() bool {
	return !d.isFull() || (len(d.waiting) < maxWaiting && (d.growth <= maxGrowth || d.mayTry))
}

func (d *diskState) leased() {
	if d != nil {
		d.mayTry = false
	}
}

func (d *diskState) forget(l *heldLease) {
	if d != nil {
		delete(d.waiting, l.seq)
	}
}

// countGrowth adds the changes of a turn, and decides whether a trial lease is due.
func (c *Partition) countGrowth() {
	d := c.disk
	if !d.isFull() {
		return
	}
	change := c.m.Bytes - d.counted + d.extra
	d.counted = c.m.Bytes
	d.extra = 0
	d.growth = max(d.growth+change, -maxCredit)
	switch {
	case d.growth <= maxGrowth:
		d.pause = minTrialPause
		d.trialAt = c.now + d.pause
	case change < 0:
		d.mayTry = true
	case c.now >= d.trialAt && !d.mayTry:
		d.mayTry = true
		d.pause = min(2*max(d.pause, minTrialPause), maxTrialPause)
		d.trialAt = c.now + d.pause
	}
}

// diskWake lets the partition notice that there is space again, which no event tells it.
func (c *Partition) diskWake() int64 {
	if c.disk.isFull() {
		return int64(maxSleep)
	}
	return rows.Never
}

// mustWait reports whether an item has to be sent again when there is space. groups has the ordered groups in which an earlier item
// of the call waits, which a later one must not overtake.
func (c *Partition) mustWait(kind settleKind, l *heldLease, it *settleItem, groups map[string]bool) bool {
	var waits bool
	switch {
	case kind == SettleComplete:
		waits = c.resultGrowth(l, it.Value) > SmallWrite || groups[l.Constraints.GetKey()]
	case kind == SettleReport && it.Value != nil:
		waits = !c.disk.admits(it.Value.Size() - int64(c.checkpoints[l.seq]))
	case kind == SettleAdmit:
		waits = !c.disk.admits(it.Bytes)
	}
	if !waits {
		return false
	}
	if c.runOf(l) != nil {
		groups[l.Constraints.GetKey()] = true
	}
	c.disk.waiting[l.seq] = true
	// This is stored ahead of time, for a next owner that finds space on the disk.
	if l.ends < c.time()+resendTime {
		c.prolong(l)
	}
	return true
}

// admits reports whether a task that goes on running may add so many bytes.
func (d *diskState) admits(n int64) bool { return n <= 0 || (n <= SmallWrite && d.growth <= maxGrowth) }

// resultGrowth returns how many bytes a result takes beyond those that its completion frees.
func (c *Partition) resultGrowth(l *heldLease, result *rows.Value) int64 {
	o := l.Extensions.Options()
	switch {
	case result == nil || !c.keeps(result, o):
		return 0
	case c.keeps(nil, o) || l.Constraints.Has(rows.FlagGathered): // The body stays, or the caller gets a copy.
		return result.Size()
	}
	return result.Size() - int64(l.Size)
}

// keepsLeases reports whether leases that are due get more time.
func (c *Partition) keepsLeases() bool { return c.disk != nil && c.now < c.disk.keepUntil }

// prolong postpones the deadline and the timeout of a lease.
func (c *Partition) prolong(l *heldLease) {
	until := c.time() + 2*resendTime
	l.Deadline = max(l.Deadline, until)
	if at := l.TimesOutAt(); at < until {
		l.StartedAt += until - at
	}
	c.storeLeaseTimes(c.open(), l)
}

// endWait starts the timeout of a lease anew if its step or checkpoint, which is in b, has had to wait.
func (c *Partition) endWait(b *Batch, l *heldLease) {
	if !c.disk.isWaiting(l) {
		return
	}
	c.disk.forget(l)
	if l.TimesOutAt() != rows.Never {
		l.StartedAt = c.time()
		c.storeLeaseTimes(b, l)
	}
}

func (c *Partition) storeLeaseTimes(b *Batch, l *heldLease) {
	l.ends = l.endAt(l.Deadline, timeoutGrace)
	c.leases.moved(l)
	b.PutRow(rows.SpaceLeases, c.m.UID, l.seq, &l.Lease)
}

// gaveUpWaiting reports whether an attempt should not count, because its worker has stopped waiting for space. A task with a single
// attempt may be one that must never start twice.
func (c *Partition) gaveUpWaiting(l *heldLease) bool {
	return c.disk.isWaiting(l) && c.maxAttempts(l) != 1
}

// shortenError keeps what is needed to recognise a failure.
func (it *settleItem) shortenError() {
	it.ErrorText = api.CutError(it.ErrorText, shortError)
	it.ErrorParts = rows.ErrorParts{Type: it.ErrorParts.Type, Message: api.CutError(it.ErrorParts.Message, shortError)}
}
