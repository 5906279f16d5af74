package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/keys/keygate"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/ready"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A poll may get a run of consecutive tasks of one group. Only the head is ever ready, so no other poll can come
// between them. The poll that leases it keeps room for the rest, and is answered when they have been read.

// groupRun is a run of which only the head has been leased so far.
type groupRun struct {
	poll  *Poll
	key   *keygate.Key
	head  *heldLease
	tasks int    // how many more it may have
	batch uint64 // its read begins when this batch is durable
}

func (r groupRun) read(skipDead bool) rows.LineRead {
	return rows.LineRead{Key: r.key.Name, Lane: rows.GroupLane, Low: r.key.Lanes.Low, Head: r.head.seq, Tasks: r.tasks, SkipDead: skipDead}
}

// beginRun reserves room in a poll for the tasks behind the one that it has just been given.
func (c *Partition) beginRun(p *Poll, seq uint64, constraints *rows.Constraints) {
	k := c.keyOf(constraints)
	if k == nil || !k.Ordered() {
		return
	}
	if n := min(int(p.MaxPerKey)-1, p.room(), c.keys.Followers(k)); n > 0 {
		// Otherwise the heads of other groups would fill the poll before the read returns.
		p.reserved += int32(n)
		c.lines.runs = append(c.lines.runs, groupRun{p, k, c.leases.bySeq[seq], n, c.batches})
	}
}

// finishRun leases the tasks that were found behind the head, as far as they may start.
func (c *Partition) finishRun(r groupRun, line []rows.InLine) {
	p, granted := r.poll, r.poll.grantedBytes()
	room := c.limits.PollBytes - granted
	c.lines.pollBytes -= granted
	// If the lease of the head has ended already, the group may have gone on to another poll.
	if c.leases.bySeq[r.head.seq] == r.head && !c.queue.Paused && !c.closing {
		// An outdated read is not repeated. A short run is valid, and the lease of the head is already running.
		c.advanceLine(r.key, line, func(t *rows.InLine) bool {
			room -= len(t.Body)
			return room >= 0 && c.keys.Followers(r.key) > 0 && c.leaseFollower(p, t)
		})
	}
	// A poll can have runs of several groups, and is answered with the last of them.
	if p.reserved -= int32(r.tasks); p.reserved == 0 {
		c.answerServed(p)
	} else {
		c.lines.pollBytes += p.grantedBytes()
	}
}

func (p *Poll) grantedBytes() (n int) {
	for i := range p.Granted {
		n += len(p.Granted[i].Body)
	}
	return n
}

// leaseFollower leases a held task, under the same conditions as a ready one.
func (c *Partition) leaseFollower(p *Poll, f *rows.InLine) bool {
	t := &ready.Task{Seq: f.Seq, Loc: f.Loc, ReadyAt: f.AddedAt, DueAt: f.Held.At, Attempt: f.Held.Attempt, LastError: f.Held.LastError, Body: f.Body}
	b := c.open()
	// charge comes last, because its tokens cannot be returned.
	if c.gate != nil || !p.Takes(t.Body) || !c.mayLease() || c.congested() || c.isExpired(t) || c.isSpent(t) || !c.ready.Charge(t) {
		return false
	}
	// The end of every lease frees a slot. Taking one for each task keeps the group closed until the whole run has
	// ended.
	c.takeKeySlot(f.Constraints)
	c.leaveState(b, &f.StoredTask)
	c.lease(b, t, f.Constraints, p)
	return true
}
