package partition

import (
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A watch is written before its dependent, whose add may then be refused, merged or cut short. So a watch alone never lets
// outdated content run: the task is held until the job VerifyWatches has found a dependent, or has removed all its watches.
//
// Only memory knows which tasks are unverified or confirmed. But a task that is held for this always has a stored claim expiry,
// which makes the next owner decide anew.

// verifyAgain is the longest time until that claim expiry is due.
const verifyAgain = int64(time.Second)

// holdToVerify holds a waiting task until its watches are verified.
func (c *Partition) holdToVerify(b *Batch, t *rows.StoredTask) {
	c.holdForValue(b, t)
	// With a rounded time, all rounds until then write the same row.
	at := (c.time()/verifyAgain + 1) * verifyAgain
	c.unique.PutExpiry(&b.Batch, rows.ClaimExpiry{At: at, ClaimRef: claims.Of(t.Ref(), rows.ClaimLive).ClaimRef})
	if c.watches.unverified == nil {
		c.watches.unverified = map[uint64]rows.TaskRef{}
		c.watches.confirmed = map[uint64]bool{}
	}
	c.watches.unverified[t.Seq] = t.Ref()
	c.needJob(Job{Kind: VerifyWatches}, t.Seq)
}

// endVerification has a task's turn decided with what the job has found. If watches remain in doubt, that begins the next one.
func (c *Partition) endVerification(b *Batch, e *dependrules.Effect) {
	t, ok := c.watches.unverified[e.Task.Seq]
	if !ok {
		return
	}
	delete(c.watches.unverified, t.Seq)
	if e.Confirmed {
		c.watches.confirmed[t.Seq] = true
	}
	c.unique.Reconsider(&b.Batch, t, c.time())
}

// ListUnverified begins a round of the job VerifyWatches. When it is answered, a read sees the watches of the listed tasks.
type ListUnverified struct {
	Request
	// The list begins after this sequence number, and wraps around.
	After uint64
	Limit int
	Seqs  []uint64 // result
}

func (r *ListUnverified) step(c *Partition) {
	seqs := slices.Sorted(maps.Keys(c.watches.unverified))
	first, _ := slices.BinarySearch(seqs, r.After+1)
	seqs = slices.Concat(seqs[first:], seqs[:first])
	r.Seqs = seqs[:min(len(seqs), r.Limit)]
	c.answerOnceDurable(r)
}
