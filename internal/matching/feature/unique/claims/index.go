package claims

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Index is the state of a partition's unique values. Its methods do nothing for a task without such a value.
type Index struct {
	meta     *rows.Meta // the partition's; only read
	expiries rows.ClaimExpiries
	filters  filters
	round    *round // nil between rounds
}

// Load continues from what the store has.
func (x *Index) Load(meta *rows.Meta, expiries rows.ClaimExpiries) {
	*x = Index{meta: meta, expiries: expiries}
}

// Of returns a claim of a task, without its times.
func Of(t rows.TaskRef, kind rows.ClaimKind) rows.Claim {
	return rows.Claim{
		ClaimRef: rows.ClaimRef{Name: t.Constraints.UniqueName(), Kind: kind, Seq: t.Seq},
		Task:     rows.Original{ID: t.ID, Sequence: t.Constraints.Sequence},
		Age:      t.Constraints.Age,
	}
}

func hasValue(t rows.TaskRef) bool { return t.Constraints.GetUnique() != "" }

func (x *Index) put(b *rows.Batch, claim rows.Claim) {
	b.PutClaim(x.meta.UID, &claim)
	x.filters.add(claim.Name)
	x.round.note(change{claim, false})
}

// Delete deletes a claim.
func (x *Index) Delete(b *rows.Batch, claim rows.Claim) {
	b.DeleteClaim(x.meta.UID, claim.ClaimRef)
	x.round.note(change{claim, true})
}

// PutWindow writes the claim of a window, and the claim expiry that deletes it.
func (x *Index) PutWindow(b *rows.Batch, window rows.Claim) {
	x.put(b, window)
	x.PutExpiry(b, window.WindowExpiry())
}

// Waits writes the claim of a task that has not started. With its two times, keep-first adds are decided without reading the task.
func (x *Index) Waits(b *rows.Batch, t rows.TaskRef, addedAt, expiresAt int64) {
	if hasValue(t) {
		claim := Of(t, rows.ClaimLive)
		claim.AddedAt = addedAt
		claim.Until = expiresAt
		x.put(b, claim)
	}
}

// Started records that a worker has had a task. From then on its payload stays, through all retries.
func (x *Index) Started(b *rows.Batch, t rows.TaskRef, addedAt int64) {
	if hasValue(t) {
		claim := Of(t, rows.ClaimLive)
		claim.Started = true
		claim.AddedAt = addedAt
		x.put(b, claim)
	}
}

// Died makes the claim of a task dead.
func (x *Index) Died(b *rows.Batch, t rows.TaskRef, now int64) {
	if hasValue(t) {
		x.Release(b, t, now)
		claim := Of(t, rows.ClaimDead)
		claim.Started = true
		x.put(b, claim)
	}
}

// DeleteDead undoes Died, for a task that is about to be revived or removed.
func (x *Index) DeleteDead(b *rows.Batch, t rows.TaskRef) {
	if hasValue(t) {
		x.Delete(b, Of(t, rows.ClaimDead))
	}
}

// Release takes a task out of the index that has not done its work. Its window goes too, so that the next add is not dropped as
// a duplicate of it.
func (x *Index) Release(b *rows.Batch, t rows.TaskRef, now int64) {
	if hasValue(t) {
		// Deleting a row that does not exist is cheaper than finding out which ones do.
		x.Delete(b, Of(t, rows.ClaimLive))
		x.Delete(b, Of(t, rows.ClaimWindow))
		x.Reconsider(b, t, now)
	}
}

// Completed takes a task out of the index, and leaves its window open.
func (x *Index) Completed(b *rows.Batch, t rows.TaskRef, now int64) {
	if hasValue(t) {
		x.Delete(b, Of(t, rows.ClaimLive))
		x.Reconsider(b, t, now)
	}
	// Dead tasks with older content must be superseded. Nothing is remembered of this task later, so a redrive would let them win.
	if t.Constraints.Has(rows.FlagLatest) && x.meta.Counts.Dead > 0 && x.meta.Tagged {
		x.PutExpiry(b, rows.ClaimExpiry{At: now, ClaimRef: Of(t, rows.ClaimCompleted).ClaimRef, Heir: t.ID, Age: unique.Age(t.Seq, t.Constraints)})
	}
}

// Held records that a task is held for its value.
func (x *Index) Held(b *rows.Batch) {
	// The mark is stored so that later owners, too, look for held tasks when one of their value ends.
	if !x.expiries.RunAgain {
		x.expiries.RunAgain = true
		x.PutExpiry(b, rows.RunAgainMark)
	}
}

// MayHold reports whether some task may be held for its value.
func (x *Index) MayHold() bool { return x.expiries.RunAgain && x.meta.Counts.Held > 0 }

// Reconsider has the tasks with the value of t take their turns anew. That takes a read, and the claim expiry makes sure that it
// happens, even after a crash.
func (x *Index) Reconsider(b *rows.Batch, t rows.TaskRef, now int64) {
	if hasValue(t) && x.MayHold() {
		x.PutExpiry(b, rows.ClaimExpiry{At: now, ClaimRef: Of(t, rows.ClaimLive).ClaimRef})
	}
}

// PutExpiry writes a claim expiry.
func (x *Index) PutExpiry(b *rows.Batch, e rows.ClaimExpiry) {
	b.PutClaimExpiry(x.meta.UID, e)
	x.KeepExpiry(e)
}

// KeepExpiry has a later round read a claim expiry that is stored.
func (x *Index) KeepExpiry(e rows.ClaimExpiry) { x.expiries.Next = min(x.expiries.Next, e.At) }

// NextExpiry returns the time of the first claim expiry that no round is working on, or math.MaxInt64.
func (x *Index) NextExpiry() int64 { return x.expiries.Next }

// FirstExpiry is like NextExpiry, but includes those of a round. They are still stored, and the round may never end.
func (x *Index) FirstExpiry() int64 {
	if x.round == nil {
		return x.expiries.Next
	}
	return min(x.expiries.Next, x.round.expiriesFrom)
}

// Expiring reports whether a round is working on claim expiries.
func (x *Index) Expiring() bool { return x.round != nil && x.round.expiriesFrom != math.MaxInt64 }

// MayHaveWindows reports whether a window may still be stored. Each has a claim expiry, which a round may be working on.
func (x *Index) MayHaveWindows() bool { return x.expiries.Next != math.MaxInt64 || x.round != nil }
