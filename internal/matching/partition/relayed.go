package partition

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A task from an application's outbox is treated as if it had been here since the application added it, and no worker had taken it.
// Its body has the start and the deadline that follow from that. Its AddedAt stays the time of its arrival, because ids are
// remembered from then on.

// Relayed is v1.Relayed, with the ages in nanoseconds. The zero value is any other task.
type Relayed struct {
	Age, ContentAge            int64
	RefuseExpired, BlocksBatch bool
}

const (
	// ageError bounds the time between a relay's measuring an age and the task's arrival.
	ageError = int64(time.Minute)
	// The closed window of a relayed task is kept for minGrace, and then until a later task has been relayed, but only for maxGrace.
	minGrace, maxGrace = rows.DedupWindow, int64(72 * time.Hour)
	// An outbox counts as drained once nothing has come from it for relayPause. An expiry waits for that for at most maxExpiryWait.
	relayPause, maxExpiryWait = int64(5 * time.Second), int64(time.Hour)
	// batchReserve is how far the tasks that block a batch may exceed Bounds.Dependents.
	batchReserve = 100_000
)

// RecordAges records the ages in the constraints of a unique task that arrives now. The content counts as no newer than it surely is. Otherwise
// a slow request could make it seem newer than the next row of the same outbox.
func (r Relayed) RecordAges(t *rows.Constraints, now int64) {
	if r.ContentAge != 0 && t.GetUnique() != "" {
		t.Age = r.Age
		t.ContentAt = now - r.ContentAge - ageError
	}
}

func (c *Partition) waitOf(it *AddItem) unique.Wait {
	wait := unique.Wait{Age: it.Relayed.Age, Handled: it.Constraints.Has(rows.FlagHandled)}
	if at := rows.BodyExpiresAt(it.Body); wait.Age != 0 && at <= c.early() {
		wait.ExpiredAt = at
	}
	return wait
}

// tooLate reports whether an item has expired, and has asked to be refused then.
func (c *Partition) tooLate(it *AddItem) bool {
	return it.Relayed.RefuseExpired && c.waitOf(it).ExpiredAt != 0
}

// outdatedBy reports whether a waiting task would have replaced the item's content, had the item arrived in time.
func (it *AddItem) outdatedBy(t *claims.Task) bool {
	contentAt := cmp.Or(t.Constraints.ContentAt, t.Constraints.Origin, t.AddedAt)
	return it.Relayed.ContentAge != 0 && t.Constraints.Has(rows.FlagLatest) && it.AddedAt-it.Relayed.ContentAge < contentAt
}

// backdateWindow makes the window of a relayed task begin when the application added it. Duplicates may still be in the outbox
// when it closes, so it is kept for a while. They arrive in order, so the value's earlier windows are no longer needed.
func (c *Partition) backdateWindow(b *Batch, window *rows.Claim) {
	closes := window.Until - window.Age
	window.Until = max(closes, c.time()) + minGrace
	window.Grace = window.Until - closes
	for _, earlier := range slices.Clone(c.unique.Value(window.Name).Claims) {
		if earlier.Kind == rows.ClaimWindow && earlier.ClosesAt() <= c.time()-window.Age {
			c.unique.Delete(&b.Batch, earlier)
		}
	}
}

func (c *Partition) noteRelayed(it *AddItem) {
	if it.Relayed.Age != 0 {
		c.unique.relayedUpTo = c.time() - it.Relayed.Age
		c.unique.relayedAt = c.time()
	}
}

// awaitsDuplicates reports whether a unique task has expired, but the outbox may still have rows that would have been merged into it in
// time. If it ended now, each of them would run the failure handler again, or run after it. So it is scheduled for
// maxExpiryWait later, out of the reach of polls, and sweeps pass it over.
func (c *Partition) awaitsDuplicates(constraints *rows.Constraints, expiresAt int64) bool {
	if constraints.GetUnique() == "" || !constraints.Has(rows.FlagHandled) || expiresAt == 0 || expiresAt > c.early() {
		return false
	}
	return c.time()-c.unique.relayedAt < relayPause && c.unique.relayedUpTo+c.drift < expiresAt
}

// startOf returns the time for which a task is scheduled, given the one that its adds ask for.
func (c *Partition) startOf(constraints *rows.Constraints, at, expiresAt int64) int64 {
	if c.awaitsDuplicates(constraints, expiresAt) {
		return c.wall + maxExpiryWait
	}
	return at
}

// extendGrace doubles the grace of a window if the outbox may still have rows from its time, and reports whether it has.
func (c *Partition) extendGrace(b *Batch, l rows.ClaimExpiry) bool {
	claims := c.unique.Value(l.Name).Claims
	i := slices.IndexFunc(claims, func(claim rows.Claim) bool { return claim.ClaimRef == l.ClaimRef })
	if i < 0 {
		return false
	}
	window := claims[i]
	closed := window.ClosesAt()
	kept := c.time() - closed - window.Age
	if c.unique.relayedUpTo > closed+ageError || kept >= maxGrace {
		return false
	}
	window.Until = c.time() + min(max(kept, minGrace), maxGrace-kept)
	window.Grace = window.Until - closed
	c.unique.PutWindow(&b.Batch, window)
	return true
}

// withBatchReserve raises a limit on dependents, unless there is none.
func withBatchReserve(limit int64) int64 {
	if limit == 0 {
		return 0
	}
	return limit + min(batchReserve, math.MaxInt64-limit)
}
