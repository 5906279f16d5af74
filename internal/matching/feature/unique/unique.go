package unique

import (
	"cmp"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Mode says what an add does to a task with the same value. docs/guides/unique.md describes the modes.
type Mode uint8

// The modes. All but KeepFirst give their payload to a task that has not started.
const (
	KeepFirst Mode = iota
	Replace
	Debounce
	RunAgain
)

// Rule is the mode of an add with its options. The rule of the newer add always applies, so only its Flags are stored.
type Rule struct {
	Mode Mode
	// For KeepFirst; at most one is set.
	UntilStarted bool
	Window       time.Duration
	// For Debounce. A MaxDelay of 0 is no limit.
	Quiet, MaxDelay time.Duration
}

// Now is the current time, in nanoseconds.
type Now struct {
	Wall  int64
	Early int64 // on the clock that ends times to live
	Own   int64 // on the partition's clock, which measures windows
}

// Claims are the live tasks and the windows of one value, in any order.
type Claims []rows.Claim

// Wait describes an add that has waited in an outbox. The zero value is any other add.
type Wait struct {
	Age int64 // nanoseconds
	// ExpiredAt is the end of its time to live in unix nanoseconds, if that is over.
	ExpiredAt int64
	// Handled says that it has a failure handler.
	Handled bool
}

// Original returns the claim of the task that an add merges into, or nil if the add becomes a task of its own.
func (r Rule) Original(claims Claims, now Now, wait Wait) (found *rows.Claim) {
	// The add is compared as of the time when it was made. But one that can still run is never dropped for a task that cannot,
	// unless they have a failure handler, which its run would contradict.
	now.Wall -= wait.Age
	now.Own -= wait.Age
	if wait.ExpiredAt != 0 || wait.Handled || r.Mode != KeepFirst {
		now.Early -= wait.Age
	}
	for i := range claims {
		c := &claims[i]
		if !r.counts(c, now) || claims.expired(c.Seq, now) || r.endedBefore(c, now, wait) {
			continue
		}
		// Several count only after a redrive, or if modes are mixed. The newest has most of its work ahead of it.
		if found == nil || c.Seq > found.Seq {
			found = c
		}
	}
	return found
}

// endedBefore reports whether the time to live or the window of an add was over when the task of a claim was made.
func (r Rule) endedBefore(c *rows.Claim, then Now, wait Wait) bool {
	expired := wait.ExpiredAt != 0 && wait.ExpiredAt <= c.CreatedAt()
	closed := r.Window > 0 && wait.Age >= int64(r.Window) && then.Wall+int64(r.Window) <= c.CreatedAt()
	return expired || closed
}

func (r Rule) counts(c *rows.Claim, now Now) bool {
	switch {
	case c.Kind == rows.ClaimWindow:
		return r.Window > 0 && now.Own < c.ClosesAt()
	case r.Window > 0:
		// The task may have been added without a window of its own.
		return now.Wall-c.CreatedAt() < int64(r.Window)
	case r.Mode == KeepFirst && !r.UntilStarted:
		return true
	}
	return !c.Started
}

// expired reports whether a task's time to live is over, although it has not been removed yet. An add that was merged
// into it would be lost with it.
func (cs Claims) expired(seq uint64, now Now) bool {
	return slices.ContainsFunc(cs, func(c rows.Claim) bool {
		return c.Seq == seq && c.Kind == rows.ClaimLive && c.Until != 0 && c.Until <= now.Early
	})
}

// Live returns the claims of the tasks that can still run, by sequence number.
func (cs Claims) Live(now Now) Claims {
	live := slices.DeleteFunc(slices.Clone(cs), func(c rows.Claim) bool { return c.Kind != rows.ClaimLive || cs.expired(c.Seq, now) })
	slices.SortFunc(live, func(a, b rows.Claim) int { return cmp.Compare(a.Seq, b.Seq) })
	return live
}

// Flags returns what a task remembers of the rule that it was added with. Without any, it may run beside others of its value.
func (r Rule) Flags() rows.TaskFlags {
	switch {
	case r.Mode != KeepFirst:
		return rows.FlagLatest
	case !r.UntilStarted && r.Window == 0:
		return rows.FlagFirst
	}
	return 0
}

// Start returns when a debounced task starts, given the times of its first and its last add.
func (r Rule) Start(first, last int64) int64 {
	if r.MaxDelay > 0 {
		return min(last+int64(r.Quiet), first+int64(r.MaxDelay))
	}
	return last + int64(r.Quiet)
}
