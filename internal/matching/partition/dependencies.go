package partition

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Dependencies and batches; package dependrules has the rules. Memory only knows which tasks are watched, so that the end of
// any other task writes nothing more.

type watches struct {
	bySeq map[uint64]int
	total int
	// unverified has the tasks that wait for the job VerifyWatches. confirmed has those for which it has found a dependent, and
	// that have lost no watch since.
	unverified map[uint64]rows.TaskRef
	confirmed  map[uint64]bool
}

func (w *watches) add(seq uint64, n int) {
	if w.bySeq == nil {
		w.bySeq = map[uint64]int{}
	}
	if n < 0 {
		delete(w.confirmed, seq)
	}
	w.total += n
	if w.bySeq[seq] += n; w.bySeq[seq] <= 0 {
		delete(w.bySeq, seq)
	}
}

func (c *Partition) loadDependencies(l rows.Dependencies) {
	c.watches.bySeq = l.Watches
	for _, n := range l.Watches {
		c.watches.total += n
	}
	if l.Outcomes {
		c.needJob(Job{Kind: FollowUp}, 0)
	}
}

// dependenciesDueAt returns when a parent may fail by itself, through its time to live or its last lease. Its dependents must
// learn of that even if nobody calls this partition.
func (c *Partition) dependenciesDueAt() int64 {
	switch {
	case c.watches.total == 0:
		return rows.Never
	case c.expiry.busy || c.leases.len() > 0:
		return atOnce
	}
	return c.expiry.at
}

// Dependencies belongs to an item that names other tasks, or begins a batch.
type Dependencies struct {
	Needs dependrules.Needs
	// Wanted is set by the partition once the id has turned out to be new. The caller then makes a Registration, and sends the
	// Add again. So a repeated add succeeds even if its parents have been forgotten, or its batch is full.
	Wanted       bool
	Registration *dependrules.Registration
	Stored       bool // result: the task was added with this registration
}

// WantsRegistration reports whether the partition has asked for the registration of an item.
func (a *Add) WantsRegistration() bool {
	for i := range a.Items {
		if l := a.Items[i].Dependencies; l != nil && l.Wanted {
			return true
		}
	}
	return false
}

// awaitsRegistration reports whether an item has to go back to its caller for its registration.
func (it *AddItem) awaitsRegistration(isNew bool) bool {
	if it.Dependencies == nil {
		return false
	}
	it.Dependencies.Wanted = isNew && it.Dependencies.Registration == nil
	return it.Dependencies.Wanted
}

// admitDependent decides the first state of an item from its registration, and reports whether it may be added.
func (c *Partition) admitDependent(it *AddItem) bool {
	l := it.Dependencies.Registration
	// A member stores a watch in its own partition, where no note has checked the limit.
	if l.Refusal == nil && l.Batch != nil && c.crowded() {
		l.Refusal = &dependrules.Reply{Verdict: dependrules.Crowded, Task: l.Self.Address}
	}
	// An earlier try may have found the parents in other states.
	if it.Hold &^= rows.HeldByDependency; l.Held() || l.Failure != nil {
		it.Hold |= rows.HeldByDependency
	}
	return l.Refusal == nil
}

// blocked reports whether an item has to wait for parents or members, or has died of one.
func (it *AddItem) blocked() bool { return it.Hold&rows.HeldByDependency != 0 }

func (c *Partition) crowded() bool { return c.watches.total >= c.limits.Watches }

func (c *Partition) storeDependencies(b *Batch, t rows.TaskRef, it *AddItem) {
	if it.Dependencies == nil {
		return
	}
	it.Dependencies.Stored = true
	for _, r := range it.Dependencies.Registration.Rows(t.Seq) {
		b.Change(rows.Put(c.m.UID, r))
	}
	if it.Dependencies.Needs.Batch != nil {
		c.watches.add(t.Seq, 1)
	}
}

// failDependent makes a task without a state dead because of a parent. If it was dead already, only the cause changes, and
// neither its failure handler nor its dependents hear of it again.
func (c *Partition) failDependent(b *Batch, t rows.TaskRef, death *rows.Death, wasDead bool) {
	c.countBytes(len(death.Error))
	row := &rows.DeadRow{Loc: rows.Location{Deferred: true}, DeadAt: c.wall, LastError: death.Error, Cause: death.Cause}
	if wasDead {
		c.keepDead(b, t, row)
		return
	}
	c.stats.count(c.now, StatDependencyFailed, 1)
	c.die(b, t, row, rows.ErrorParts{})
}

// noteOutcome writes one row, however many dependents there are. A background job does the rest.
func (c *Partition) noteOutcome(b *Batch, t rows.TaskRef, outcome rows.Outcome) {
	if c.watches.total > 0 && c.watches.bySeq[t.Seq] > 0 || t.Constraints.Has(rows.FlagWaits) {
		c.putOutcome(b, &rows.OutcomeRow{Seq: t.Seq, ID: t.ID, Outcome: outcome, Operation: c.operation})
	}
}

func (c *Partition) putOutcome(b *Batch, o *rows.OutcomeRow) {
	o.Number = c.m.NextSeq
	c.m.NextSeq++
	b.Change(rows.Put(c.m.UID, o))
	c.needJob(Job{Kind: FollowUp}, o.Number)
}

// DescribeWatches asks whether the partition has reached Limits.Watches. It is answered at once.
type DescribeWatches struct {
	Request
	Crowded, Revives bool // results; see dependrules.Site
}

func (r *DescribeWatches) step(c *Partition) {
	r.Crowded, r.Revives = c.crowded(), c.m.Tagged
	c.answerNow(r, nil)
}

// ApplyPlan carries out a plan that was made during a lookup.
type ApplyPlan struct {
	Request
	Look uint64 // BeginLookup.Number
	Plan dependrules.Plan
}

func (r *ApplyPlan) step(c *Partition) { c.applyPlan(r) }

func (c *Partition) applyPlan(l *ApplyPlan) {
	defer c.lookups.End()
	// The rows are about to be read for the last time, so a new watch might never be reported.
	if c.dropped {
		c.answerNow(l, ErrDropped)
		return
	}
	for _, e := range l.Plan {
		t := &e.Task
		// The receipts are skipped with the effect, so its notes are sent again.
		if t.Changed = e.Later || c.lookups.ChangedSince(l.Look, t.Seq) || e.Heir != 0 && c.lookups.ChangedSince(l.Look, e.Heir); t.Changed {
			continue
		}
		// A plan may span batches, but each effect must be durable together with its notes and receipts.
		b := c.open()
		for _, change := range e.Changes {
			b.Change(change)
		}
		for i := range e.Notes {
			c.postNote(b, &e.Notes[i])
		}
		for _, r := range e.Receipts {
			c.received(b, r)
		}
		c.watches.add(t.Seq, e.Watches)
		c.watches.add(e.Heir, e.Inherited)
		c.applyEffect(b, e)
		c.wakeAwaits(t.ID, ForProgress) // A member of its batch may have ended.
	}
	c.answerOnceDurable(l)
}

// applyEffect changes the state of an effect's task.
func (c *Partition) applyEffect(b *Batch, e *dependrules.Effect) {
	t := &e.Task
	if e.Verified {
		c.endVerification(b, e)
	}
	if e.Reconsider {
		c.unique.Reconsider(&b.Batch, t.Ref(), c.time())
	}
	switch {
	case e.Release:
		c.unblock(b, t, e.Body)
	case e.Purge:
		c.endStoredIn(b, t, rows.EndingPurged)
	case e.Failure != nil:
		c.unspare(t)
		c.leaveState(b, t)
		c.archiveAttempts(b, t.Seq, t.EndedAttempts(), nil)
		c.forgetFailures(b, t)
		c.countBytes(-t.ErrorSize)
		death := *e.Failure
		death.Cause.Handler = t.Cause.Handler
		c.failDependent(b, t.Ref(), &death, t.State == rows.StoredDead)
	case e.Revival != nil:
		c.revive(b, t, e.Revival)
	case t.State == rows.StoredDead:
		// This may have been the last link that kept it out of the dead-letter queue.
		c.deadLetter(t.Seq)
	}
}

// unblock ends a task's wait for its parents and members. If its body is given, it gets the queue's time to live.
func (c *Partition) unblock(b *Batch, t *rows.StoredTask, body []byte) {
	if body != nil && c.queue.TimeToLive > 0 {
		c.startTimeToLive(b, t, body)
	}
	if t.Held.Reasons&rows.HeldByValue != 0 {
		c.unique.Reconsider(&b.Batch, t.Ref(), c.time())
	}
	c.unhold(b, t, rows.HeldByDependency|rows.HeldRevived)
	c.stats.count(c.now, StatDependenciesMet, 1)
}

// PostNotes puts notes into the outbox.
type PostNotes struct {
	Request
	Notes    []dependrules.Note
	From, To uint64 // result: the range of their numbers, without To
}

func (r *PostNotes) step(c *Partition) { c.postNotes(r) }

func (c *Partition) postNotes(p *PostNotes) {
	p.From = c.m.NextSeq
	for i := range p.Notes {
		c.postNote(c.open(), &p.Notes[i])
	}
	p.To = c.m.NextSeq
	c.answerOnceDurable(p)
}

func (c *Partition) postNote(b *Batch, n *dependrules.Note) {
	c.post(b, rows.NoteStream(n.To.Queue, n.To.Partition), &rows.Message{Kind: rows.MessageNote, Body: rows.Encode(n)})
}
