package partition

import (
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique/claims"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Adds with unique values are parked until a round of package claims knows their values. This file runs the rounds.

// uniques is the state of the unique values.
type uniques struct {
	claims.Index
	// parked are the adds that wait for a round, and the barriers that must not overtake them.
	parked []AnyRequest
	taken  int    // how many of them are part of the round
	rounds uint64 // that have read and ended
	// datesContent says that the feature level allows rows.Constraints.ContentAt.
	datesContent bool
	// relayedUpTo is when the last task that came from an outbox was made, on the partition's clock, or 0. It arrived at relayedAt.
	relayedUpTo, relayedAt int64
}

type (
	readValues    struct{ claims.Read }
	foundValues   struct{ claims.Found }
	scanValues    struct{ claims.Scan }
	scannedValues struct{ claims.Page }
)

func (r readValues) Run(v rows.View, uid uint64) (Event, error) {
	found, err := r.Read.Run(v, uid)
	return foundValues{found}, err
}

func (e foundValues) step(c *Partition) {
	if c.ended() && c.unique.Got(e.Found) {
		c.decideRound()
		c.unique.rounds++
	}
}

func (r scanValues) Run(v rows.View, uid uint64) (Event, error) {
	page, err := r.Scan.Run(v, uid)
	return scannedValues{page}, err
}

func (e scannedValues) step(c *Partition) {
	if c.ended() {
		c.unique.Scanned(e.Page)
	}
}

func (it *AddItem) needsValue() bool {
	return it.Constraints.GetUnique() != "" && it.Result == NeedsLookup
}

// park parks a request that has to wait for a round, and reports whether it did.
func (u *uniques) park(ev AnyRequest) bool {
	waits := false
	switch ev := ev.(type) {
	case *Add:
		for i := range ev.Items {
			it := &ev.Items[i]
			if it.Constraints == nil && it.Result == NeedsLookup {
				it.Constraints = rows.BodyConstraints(it.Body)
			}
			// The whole add waits, so that its other tasks cannot overtake this one within their key.
			waits = waits || it.needsValue()
		}
	case *Barrier:
		// Its caller is about to conclude from the rows that a key or an id is not here, and a parked add could prove
		// that wrong.
		waits = len(u.parked) > 0
	}
	if waits {
		u.parked = append(u.parked, ev)
	}
	return waits
}

// take makes up to limit parked requests part of the round.
func (u *uniques) take(limit int) claims.Wanted {
	wanted := u.Want()
	for u.taken = 0; u.taken < limit && !wanted.Full(); u.taken++ {
		a, ok := u.parked[u.taken].(*Add)
		for i := 0; ok && i < len(a.Items); i++ {
			if it := &a.Items[i]; it.needsValue() {
				wanted.Add(it.Constraints.UniqueName(), it.rule())
			}
		}
	}
	return wanted
}

// needsRead reports whether a request has a value that may be claimed.
func (u *uniques) needsRead(ev AnyRequest) bool {
	a, ok := ev.(*Add)
	for i := 0; ok && i < len(a.Items); i++ {
		if it := &a.Items[i]; it.needsValue() && !u.IsNew(it.Constraints.UniqueName()) {
			return true
		}
	}
	return false
}

// claimExpiriesDue reports whether claim expiries call for a round. A closing partition leaves them to the next owner.
func (c *Partition) claimExpiriesDue() bool {
	return c.unique.NextExpiry() <= c.taskTime() && !c.closing
}

// claimExpiriesDueAt returns the time of the first claim expiry by the wall clock, or rows.Never.
func (c *Partition) claimExpiriesDueAt() int64 {
	at := c.unique.FirstExpiry()
	if at == math.MaxInt64 {
		return rows.Never
	}
	return at + c.drift
}

func (c *Partition) claimExpiryWake() int64 {
	if c.unique.InRound() || c.closing {
		return rows.Never
	}
	return c.unique.NextExpiry() - c.time()
}

// successorComing reports whether a task that is held for its value may be about to be released.
func (c *Partition) successorComing() bool {
	return c.unique.MayHold() && (c.claimExpiriesDue() || c.unique.Expiring())
}

// planValues begins a round and its reads, and scans the index for a filter, when it is time for them.
func (c *Partition) planValues() {
	u := &c.unique
	if !u.InRound() && (len(u.parked) > 0 || c.claimExpiriesDue()) {
		u.Begin(c.lookups.Begin(), c.turn())
		if c.claimExpiriesDue() {
			u.TakeExpiries()
		}
	}
	if u.InRound() && u.MayRead(c.turn()) {
		bodyBytes := 0
		if c.queue.TimeToLive > 0 {
			bodyBytes = c.limits.PollBytes
		}
		wanted := u.take(len(u.parked))
		for _, read := range wanted.Reads(c.taskTime(), bodyBytes) {
			c.reads = append(c.reads, readValues{read})
		}
	}
	if scan, ok := u.PlanScan(c.limits.RecentIDs, c.turn()); ok {
		c.reads = append(c.reads, scanValues{scan})
	}
}

// addNewValues decides the parked adds in a round without reads, up to the first that has a value that may be claimed.
func (c *Partition) addNewValues() {
	u := &c.unique
	if len(u.parked) == 0 || u.InRound() || !u.HasFilter() {
		return
	}
	requests := slices.IndexFunc(u.parked, u.needsRead)
	if requests < 0 {
		requests = len(u.parked)
	}
	if requests > 0 {
		u.Begin(c.lookups.Begin(), c.turn())
		u.take(requests)
		c.decideRound()
	}
}

// decideRound ends a round that knows all its values.
func (c *Partition) decideRound() {
	u := &c.unique
	u.Decide()
	for n := 0; len(u.parked) > 0; n++ {
		ev := u.parked[0]
		// An add that arrived after the reads began needs the next round. Barriers ahead of it need no values.
		if _, add := ev.(*Add); add && n >= u.taken {
			break
		}
		if !c.waitsForExpiry(ev) {
			ev.step(c)
		}
		// It stays parked until here, so that it is answered even after a panic.
		u.parked[0] = nil
		u.parked = u.parked[1:]
	}
	// Claim expiries come last, because a task that they release has changed, and adds would have to look for it again.
	c.finishClaimExpiries(u.Expiries())
	u.End()
	c.lookups.End()
}
