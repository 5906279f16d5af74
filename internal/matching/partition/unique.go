package partition

import (
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// What adds with a unique value do. unique_rounds.go provides what they need to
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
	v, rule := c.unique.Value(it.Constraints.UniqueName()), it.rule()
	claim := rule.Original(v.Claims, c.uniqueNow(), c.waitOf(it))
	// A task that comes from another queue is not merged: like a redriven one, it has old content.
	if claim == nil || it.Constraints.Origin != 0 {
		return false, !v.Outdated()
	}
	replaces := rule.Mode != unique.KeepFirst
	if replaces && it.Relayed.ContentAge != 0 {
		t := c.unique.Current(claim, c.lookups.ChangedSince)
		if t == nil {
			return false, false
		}
		replaces = !it.outdatedBy(t)
	}
	// The parents of a task never change, so an add that has its own becomes a task, and supersedes the other one.
	if replaces && it.blocked() {
		return false, !v.Outdated()
	}
	into, b := claim.Task, c.open()
	it.DeadlineIgnored = false // An item is decided anew if its write fails.
	if replaces {
		t := c.unique.Current(claim, c.lookups.ChangedSince)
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
		c.takeTurns(b, t.Ref(), false)
	}
	// A merge is the effect of its message too. Without a receipt, the source would send it again.
	c.received(b, it.receipt())
	it.Result, it.Into, it.Tried = Merged, &into, true
	c.rememberMerged(b, it)
	// This comes second, because the id of a merged add leads on to an older row as to a task.
	if v.Forgotten(claim.Seq) {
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
	return slices.ContainsFunc(c.unique.Value(it.Constraints.UniqueName()).Claims.Live(c.uniqueNow()), func(claim rows.Claim) bool {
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
	others := len(u.Value(name).Claims.Live(c.uniqueNow())) > 0
	// By the time its parents have ended, a redrive may have brought back another task of the value.
	exclusive := rule.Flags() != 0 || it.Constraints.Origin != 0
	if exclusive && (others || c.stopping.values[name] > 0 || it.blocked() && c.m.Tagged) {
		it.Hold |= rows.HeldByValue
	}
	from := len(b.Args)
	c.addHeld(it)
	u.Added(it.Seq, c.lookups.Renew(), b.Args[from:])
	if others && exclusive {
		c.takeTurns(b, it.ref(it.Seq), false)
	}
}

// claimValue enters a new task into the index.
func (c *Partition) claimValue(b *Batch, t rows.TaskRef, it *AddItem) {
	if t.Constraints.GetUnique() == "" {
		return
	}
	c.unique.Waits(&b.Batch, t, it.AddedAt, rows.BodyExpiresAt(it.Body))
	if window := it.rule().Window; window > 0 {
		// The window outlasts the task, so it has a row of its own. Like a lease, it is a duration, and runs on the
		// partition's clock.
		claim := claims.Of(t, rows.ClaimWindow)
		claim.AddedAt = it.AddedAt
		claim.Until = c.time() + int64(window)
		if claim.Age != 0 {
			c.backdateWindow(b, &claim)
		}
		c.unique.PutWindow(&b.Batch, claim)
		c.countBytes(claim.Name.WindowBytes())
	}
}

// reviveClaim makes the claim of a task live again. A task that has taken the value in between keeps its own.
func (c *Partition) reviveClaim(b *Batch, t rows.TaskRef, addedAt int64, r *dependrules.Revival) {
	c.unique.Release(&b.Batch, t, c.time()) // Its claim expiry decides which of them goes first.
	if r != nil {
		c.unique.Waits(&b.Batch, t, addedAt, r.ExpiresAt)
		return
	}
	// It counts as started even if it never ran, so that no add replaces the payload that someone chose to redrive.
	c.unique.Started(&b.Batch, t, addedAt)
}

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
			c.takeTurns(b, rows.TaskRef{Seq: l.Seq, Constraints: &rows.Constraints{Key: l.Name.Key, Unique: l.Name.Value}}, true)
		}
	}
}
