package partition

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What adds with a unique value do, and how the index follows their tasks. unique_reads.go provides what they need to
// know from the store, unique_replace.go changes a task that waits, and unique_turns.go orders the tasks of one value.

func (it *AddItem) rule() unique.Rule {
	if it.Rule == nil {
		return unique.Rule{}
	}
	return *it.Rule
}

func (c *Partition) uniqueNow() unique.Now {
	return unique.Now{Wall: c.queue.At(c.wall), Early: c.early(), Own: c.taskTime()}
}

// merge merges an item into the task that stands for its value, if there is one. Unless sure is set, that is
// left to another round.
func (c *Partition) merge(it *AddItem) (decided, sure bool) {
	v, rule := c.unique.round.values[it.Constraints.UniqueName()], it.rule()
	claim := rule.Original(v.claims, c.uniqueNow(), c.waitOf(it))
	// A task that comes from another queue is not merged: like a redriven one, it has old content.
	if claim == nil || it.Constraints.Origin != 0 {
		return false, !v.outdated()
	}
	replaces := rule.Mode != unique.KeepFirst
	if replaces && it.Relayed.ContentAge != 0 {
		t := c.waitingTask(claim)
		if t == nil {
			return false, false
		}
		replaces = !it.outdatedBy(t)
	}
	// The parents of a task never change, so an add that has its own becomes a task, and supersedes the other one.
	if replaces && it.blocked() {
		return false, !v.outdated()
	}
	into, b := claim.Task, c.open()
	it.DeadlineIgnored = false // An item is decided anew if its write fails.
	if replaces {
		t := c.waitingTask(claim)
		if t == nil {
			// The task has changed since it was read, so its body may no longer be where the round would write it.
			return false, false
		}
		// Newer content must not die of parents that it has not named, so it waits behind them as a task of its own. And the place
		// in the backlog belongs to the fairness key, and a signal to the old content.
		if _, key, _ := rows.BodyShare(it.Body); t.Blocked() || t.Constraints.Has(rows.FlagSteps) || (len(key) > 0 && string(key) != t.Body.FairKey) {
			return false, true
		}
		c.replace(b, t, it)
		c.takeTurns(b, refOf(&t.StoredTask), false)
	}
	// A merge is the effect of its message too. Without a receipt, the source would send it again.
	c.received(b, it.receipt())
	it.Result, it.Into, it.Tried = Merged, &into, true
	c.rememberMerged(b, it)
	// This comes second, because the id of a merged add leads on to an older row as to a task.
	if slices.Contains(v.forgotten, claim.Seq) {
		c.recallID(b, claim)
	}
	c.stats.count(c.now, StatMerged, 1)
	return true, true
}

// rememberMerged keeps the id of a merged add like that of a task that has ended. Otherwise a repetition could put back
// an older payload, or become a task of its own once the original is gone.
func (c *Partition) rememberMerged(b *Batch, it *AddItem) {
	// The sweep of old ids compares sequence numbers, so the row needs one of its own.
	row := rows.IDRow{Seq: c.m.NextSeq, AddedAt: c.stamp(it), Ending: rows.EndingMerged, Into: it.Into.ID, Sequence: it.Into.Sequence}
	c.m.NextSeq++
	b.PutID(c.m.UID, it.ID, &row)
	c.ids.add(it.ID, row.AddedAt)
	b.ended = binary.BigEndian.AppendUint64(append(b.ended, it.ID[:]...), row.Seq)
}

// recallID makes the id of a forgotten task known again, because an add has got it as its answer; see rows.IDRow.Recalls.
func (c *Partition) recallID(b *Batch, window *rows.Claim) {
	id := window.Task.ID
	// As in forgetID, a new task may have taken the id since it was read.
	if at, ok := c.ids.get(id); ok && c.early()-at < rows.DedupWindow || !c.m.Tagged {
		return
	}
	// With the time of the first add, the row swallows no new one.
	row := rows.IDRow{Seq: c.m.NextSeq, AddedAt: window.AddedAt, Ending: rows.EndingMerged, Into: id, Sequence: window.Task.Sequence}
	c.m.NextSeq++
	b.PutID(c.m.UID, id, &row)
	b.ended = binary.BigEndian.AppendUint64(append(b.ended, id[:]...), row.Seq)
}

// takesPlace reports whether an item that was not merged will supersede a waiting task, and so needs no room.
func (c *Partition) takesPlace(it *AddItem) bool {
	if !it.Constraints.Has(rows.FlagLatest) || it.Constraints.Origin != 0 || !c.m.Tagged {
		return false
	}
	return slices.ContainsFunc(c.unique.round.values[it.Constraints.UniqueName()].claims.Live(c.uniqueNow()), func(claim rows.Claim) bool {
		return c.leases.bySeq[claim.Seq] == nil
	})
}

// addUnique adds an item that was not merged.
func (c *Partition) addUnique(it *AddItem) {
	u, rule, b := &c.unique, it.rule(), c.open()
	// The item is decided anew if this write fails, so what the rule changes must not stay in it.
	defer func(at int64) { it.RunAt, it.Hold = at, it.Hold&^rows.HeldByValue }(it.RunAt)
	if rule.Mode == unique.Debounce {
		created := it.AddedAt - it.Relayed.Age
		it.RunAt = max(it.RunAt, rule.Start(created, created))
	}
	name := it.Constraints.UniqueName()
	others := len(u.round.values[name].claims.Live(c.uniqueNow())) > 0
	// By the time its parents have ended, a redrive may have brought back another task of the value.
	exclusive := rule.Flags() != 0 || it.Constraints.Origin != 0
	if exclusive && (others || c.stopping.values[name] > 0 || it.blocked() && c.m.Tagged) {
		it.Hold |= rows.HeldByValue
	}
	from := len(b.Args)
	c.addHeld(it)
	u.filters.added++
	// The next item may have the same value, and then needs to know which state the task has got.
	u.round.waiting[it.Seq] = &waitingTask{look: c.lookAnew(), added: b.Args[from:], whole: true}
	if others && exclusive {
		c.takeTurns(b, taskRef{it.Seq, it.ID, it.Constraints}, false)
	}
}

func claimOf(t taskRef, kind rows.ClaimKind) rows.Claim {
	return rows.Claim{
		ClaimRef: rows.ClaimRef{Name: t.constraints.UniqueName(), Kind: kind, Seq: t.seq},
		Task:     rows.Original{ID: t.id, Sequence: t.constraints.Sequence},
		Age:      t.constraints.Age,
	}
}

func (c *Partition) putClaim(b *Batch, claim rows.Claim) {
	b.PutClaim(c.m.UID, &claim)
	c.unique.filters.add(claim.Name)
	c.unique.round.note(claimChange{claim, false})
}

func (c *Partition) deleteClaim(b *Batch, claim rows.Claim) {
	b.DeleteClaim(c.m.UID, claim.ClaimRef)
	c.unique.round.note(claimChange{claim, true})
}

func (c *Partition) putClaimExpiry(b *Batch, l rows.ClaimExpiry) {
	b.PutClaimExpiry(c.m.UID, l)
	c.unique.claimExpiries.Next = min(c.unique.claimExpiries.Next, l.At)
}

// claimValue enters a new task into the index.
func (c *Partition) claimValue(b *Batch, t taskRef, it *AddItem) {
	if t.constraints.GetUnique() == "" {
		return
	}
	claim := claimOf(t, rows.ClaimLive)
	// With these times in the claim, keep-first adds are decided without reading the task.
	claim.AddedAt, claim.Until = it.AddedAt, rows.BodyExpiresAt(it.Body)
	c.putClaim(b, claim)
	if window := it.rule().Window; window > 0 {
		// The window outlasts the task, so it has a row of its own. Like a lease, it is a duration, and runs on the
		// partition's clock.
		claim.Kind, claim.Until = rows.ClaimWindow, c.time()+int64(window)
		if claim.Age != 0 {
			c.backdateWindow(b, &claim)
		}
		c.putClaim(b, claim)
		c.putClaimExpiry(b, claim.WindowExpiry())
		c.countBytes(claim.Name.WindowBytes())
	}
}

// startClaim records that a worker has had a task. From then on its payload stays, through all retries.
func (c *Partition) startClaim(b *Batch, l *heldLease) {
	if l.Constraints.GetUnique() != "" && l.Attempt == 1 {
		claim := claimOf(l.ref(), rows.ClaimLive)
		claim.Started, claim.AddedAt = true, l.AddedAt
		c.putClaim(b, claim)
	}
}

// claimWaiting writes the claim of a task that has not started, with the end of its time to live.
func (c *Partition) claimWaiting(b *Batch, t taskRef, addedAt, expiresAt int64) {
	if t.constraints.GetUnique() != "" {
		claim := claimOf(t, rows.ClaimLive)
		claim.AddedAt, claim.Until = addedAt, expiresAt
		c.putClaim(b, claim)
	}
}

// buryClaim makes the claim of a task dead.
func (c *Partition) buryClaim(b *Batch, t taskRef) {
	if t.constraints.GetUnique() != "" {
		c.releaseValue(b, t, false)
		claim := claimOf(t, rows.ClaimDead)
		claim.Started = true
		c.putClaim(b, claim)
	}
}

// deleteDeadClaim undoes buryClaim, for a task that is about to be revived or removed.
func (c *Partition) deleteDeadClaim(b *Batch, t taskRef) {
	if t.constraints.GetUnique() != "" {
		c.deleteClaim(b, claimOf(t, rows.ClaimDead))
	}
}

// reviveClaim makes the claim of a task live again. A task that has taken the value in between keeps its own.
func (c *Partition) reviveClaim(b *Batch, t taskRef, addedAt int64, r *dependrules.Revival) {
	if t.constraints.GetUnique() == "" {
		return
	}
	c.releaseValue(b, t, false) // Its claim expiry decides which of them goes first.
	if r != nil {
		c.claimWaiting(b, t, addedAt, r.ExpiresAt)
		return
	}
	// It counts as started even if it never ran, so that no add replaces the payload that someone chose to redrive.
	claim := claimOf(t, rows.ClaimLive)
	claim.Started, claim.AddedAt = true, addedAt
	c.putClaim(b, claim)
}

// releaseValue takes a task out of the index. Only a task that was completed leaves its window open.
func (c *Partition) releaseValue(b *Batch, t taskRef, completed bool) {
	if t.constraints.GetUnique() == "" {
		return
	}
	// Deleting a row that does not exist is cheaper than finding out which ones do.
	c.deleteClaim(b, claimOf(t, rows.ClaimLive))
	// The work was not done, so the next add must not be dropped as a duplicate of it.
	if !completed {
		c.deleteClaim(b, claimOf(t, rows.ClaimWindow))
	}
	c.reconsider(b, t)
}

// reconsider has the tasks with the value of t take their turns anew. That takes a read, and the claim expiry makes sure that it
// happens, even after a crash.
func (c *Partition) reconsider(b *Batch, t taskRef) {
	if t.constraints.GetUnique() != "" && c.mayRunAgain() {
		c.putClaimExpiry(b, rows.ClaimExpiry{At: c.time(), ClaimRef: claimOf(t, rows.ClaimLive).ClaimRef})
	}
}

// mayRunAgain reports whether some task may be held for its value.
func (c *Partition) mayRunAgain() bool { return c.unique.claimExpiries.RunAgain && c.m.Counts.Held > 0 }

// finishClaimExpiries deletes the windows that have closed, and looks after the values whose tasks have changed.
func (c *Partition) finishClaimExpiries(claimExpiries []rows.ClaimExpiry) {
	byName := map[rows.UniqueName][]rows.ClaimExpiry{}
	for _, l := range claimExpiries {
		if l.Kind == rows.ClaimLive {
			byName[l.Name] = append(byName[l.Name], l)
			continue
		} else if l.Kind == rows.ClaimCompleted {
			c.supersedeDead(l)
			continue
		}
		b := c.open()
		b.DeleteClaimExpiry(c.m.UID, l)
		if l.EndsGrace() && c.extendGrace(b, l) {
			continue
		}
		b.DeleteClaim(c.m.UID, l.ClaimRef)
		c.countBytes(-l.Name.WindowBytes())
	}
	// Each value is decided once. Its deletions come first, because a claim expiry that is written again may get the same key.
	for _, l := range claimExpiries {
		if same := byName[l.Name]; l.Kind == rows.ClaimLive && same != nil {
			delete(byName, l.Name)
			b := c.open()
			for _, l := range same {
				b.DeleteClaimExpiry(c.m.UID, l)
			}
			c.takeTurns(b, taskRef{seq: l.Seq, constraints: &rows.Constraints{Key: l.Name.Key, Unique: l.Name.Value}}, true)
		}
	}
}
