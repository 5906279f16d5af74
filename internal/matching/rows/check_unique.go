package rows

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The rules for the index of unique values. A claim without its task would swallow every add with its value, a task
// without its claim would let duplicates in, and a lost lapse would leave a window or a held task behind for good.

// Get implements View, with the remedies of this page.
func (c *checker) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	value := c.get(space, key)
	return value, value != nil, nil
}

// Scan implements View, without them.
func (c *checker) Scan(space keyspace.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error {
	return c.view.Scan(space, from, to, reverse, fn)
}

// claimOf returns a task and the claim that it should have. ok is false if it should have none.
func (c *checker) claimOf(id routing.TaskID) (f Found, claim Claim, ok bool) {
	f, ok, err := FindTask(c, c.UID, id)
	if err != nil || !ok || f.Ties.GetUnique() == "" {
		return f, claim, false
	}
	claim = Claim{ClaimRef: ClaimRef{f.Ties.UniqueName(), ClaimLive, f.Seq}, Task: Original{f.ID, f.Ties.Sequence}, Started: f.Started(), AddedAt: f.AddedAt}
	if f.State == StoredDead {
		claim.Kind = ClaimDead
	} else if !claim.Started {
		// A time to live applies only until the first delivery.
		claim.Until = f.Body.ExpiresAt
	}
	return f, claim, true
}

// claimed checks that a task with a unique value is in the index.
func (c *checker) claimed(id routing.TaskID) {
	f, want, ok := c.claimOf(id)
	if !ok {
		return
	}
	var got Claim
	// The times are not compared, because a dead claim does not keep them.
	if key := want.key(c.UID); got.decode(key, c.get(SpaceClaims, key)) != nil || got.Task != want.Task || got.Started != want.Started {
		c.report(fmt.Sprintf("task %v cannot be found by its unique value", id), "rebuild the index")
		c.set(SpaceClaims, key, want.value())
	}
	if f.Held.Reasons&HeldByRunAgain != 0 {
		c.needLapse(RunAgainMark, "nothing records that a task waits to run again")
		if !c.awaited(want.ClaimRef) {
			// A lapse at time 0 is due at once, so the next owner releases the task in the usual way.
			c.needLapse(Lapse{0, want.ClaimRef}, fmt.Sprintf("task %v waits to run again after a task that has ended", id))
		}
	}
}

// awaited reports whether an earlier task, or the lapse of one, is going to release a task that waits to run again.
func (c *checker) awaited(held ClaimRef) (found bool) {
	first := ClaimRef{held.Name, ClaimLive, 0}
	err := c.Scan(SpaceClaims, first.key(c.UID), held.key(c.UID), true, func(_, _ []byte) bool {
		found = true
		return false
	})
	if c.err = cmp.Or(c.err, err); found {
		return true
	}
	// Such a lapse is due, so it is among the first. If it is missed, a second one does no harm.
	due, _, err := DueLapses(c, c.UID, 0, RunAgainMark.At, 4096)
	// A damaged lapse gets a finding of its own, and must not stop the check.
	if !errors.Is(err, ErrCorrupt) {
		c.err = cmp.Or(c.err, err)
	}
	for _, l := range due {
		found = found || l.Kind == ClaimLive && l.Name == held.Name
	}
	return found
}

func (c *checker) needLapse(l Lapse, problem string) {
	if key := l.key(c.UID); c.get(SpaceLapses, key) == nil {
		c.report(problem, "rebuild the index")
		c.set(SpaceLapses, key, []byte{FormatV1})
	}
}

func (c *checker) claim(key, value []byte) {
	var got Claim
	if got.decode(key, value) != nil {
		c.discard("the row cannot be read")
	} else if got.Kind == ClaimWindow {
		// A window may be the last trace of its task's number.
		c.seqOf(key, len(key))
		c.needLapse(got.WindowLapse(), "the window would never be deleted")
	} else if _, want, ok := c.claimOf(got.Task.ID); !ok || want.ClaimRef != got.ClaimRef {
		// If the task exists and needs another claim, the check of its body writes that one.
		c.discard("the unique value leads to no task")
	}
}

func (c *checker) lapse(key, value []byte) {
	// Using the owner's own reader means that a row which passes here cannot keep the partition from loading.
	if found, _, err := DueLapses(oneRow{key, value}, c.UID, 0, RunAgainMark.At, 1); err != nil || found[0].At < 0 {
		c.discard("the row cannot be read")
	} else if found[0].Kind == ClaimWindow {
		c.Census.Bytes += int64(found[0].Name.WindowBytes())
	}
}
