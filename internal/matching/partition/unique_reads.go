package partition

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/unique"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The index of unique values is only in the store, so adds with such values are decided in rounds, one at a time:
//
//  1. The round begins a lookup, and from then on records every change of a claim.
//  2. When all earlier batches are durable, it reads the values of the adds that are parked by then.
//  3. It corrects what it has read by the recorded changes, and decides these adds in order, within one event.
//
// So racing adds see each other and share a read and a write. unique_filter.go spares new values the read.

const (
	// roundValues bounds the values of a round, give or take one request, and its claim expiries.
	roundValues = 2048
	// roundReads bounds the reads that share them. In a cluster, each value costs a round trip.
	roundReads = 16
	// valueClaims bounds the oldest and the newest live tasks that are read of one value. A redrive can bring back many.
	valueClaims = 32
)

// uniques is the state of the unique values.
type uniques struct {
	claimExpiries rows.ClaimExpiries
	filters       valueFilters
	// parked are the adds that wait for a round, and the barriers that must not overtake them.
	parked []AnyRequest
	round  *uniqueRound // nil between rounds
	rounds uint64       // that have read and ended
	// replaced has the new bodies of tasks for as long as a read may return an older one.
	replaced map[uint64]replacedBody
	// datesContent says that the feature level allows rows.Constraints.ContentAt.
	datesContent bool
	// relayedUpTo is when the last task that came from an outbox was made, on the partition's clock, or 0. It arrived at relayedAt.
	relayedUpTo, relayedAt int64
}

type uniqueRound struct {
	look  uint64 // the number of its lookup
	after uint64 // its reads begin when this batch is durable
	// claimExpiriesFrom is the time of the first claim expiry, if that was due when the round began, and otherwise math.MaxInt64.
	claimExpiriesFrom int64
	requests          int // how many of the parked ones it has read for
	reads             int // under way
	deciding          bool
	changes           []claimChange // until it is deciding
	foundValues
}

// claimChange is a claim that was written or deleted.
type claimChange struct {
	rows.Claim
	deleted bool
}

// uniqueValue is what a round knows about a value.
type uniqueValue struct {
	claims unique.Claims
	more   bool // there are other live tasks between the oldest and the newest
	// forgotten has the sequence numbers of the tasks of which only their windows are left.
	forgotten []uint64
}

// waitingTask is a live task, as it was when lookup look began.
type waitingTask struct {
	rows.Found
	look  uint64
	whole bool // it has its payload and headers
	// added are the operations with which this round has added the task. Found is made from them if it is needed.
	added rows.Operations
}

// readValues asks for the claims of some values, and for the claim expiries that are due.
type readValues struct {
	names                  map[rows.UniqueName]bool // true: with the live tasks
	claimExpiriesFrom, now int64
	look                   uint64
	// bodyBytes bounds the bodies that are kept whole, because their release will start a time to live.
	bodyBytes int
}

// foundValues answers readValues.
type foundValues struct {
	values          map[rows.UniqueName]*uniqueValue
	waiting         map[uint64]*waitingTask
	claimExpiries   []rows.ClaimExpiry
	dead            map[rows.UniqueName][]rows.StoredTask // for the claim expiries of completed tasks
	nextClaimExpiry int64
}

func (e foundValues) step(c *Partition) { c.gotValues(e) }

func noValues() foundValues {
	return foundValues{values: map[rows.UniqueName]*uniqueValue{}, waiting: map[uint64]*waitingTask{},
		dead: map[rows.UniqueName][]rows.StoredTask{}, nextClaimExpiry: math.MaxInt64}
}

func (it *AddItem) needsValue() bool {
	return it.Constraints.GetUnique() != "" && it.Result == NeedsLookup
}

// waitsForValues parks a request that has to wait for a round.
func (c *Partition) waitsForValues(ev AnyRequest) bool {
	u, waits := &c.unique, false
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

// claimExpiriesDue reports whether claim expiries call for a round. A closing partition leaves them to the next owner.
func (c *Partition) claimExpiriesDue() bool {
	return c.unique.claimExpiries.Next <= c.taskTime() && !c.closing
}

// claimExpiriesDueAt returns the time of the first claim expiry by the wall clock, or rows.Never.
func (c *Partition) claimExpiriesDueAt() int64 {
	at := c.unique.claimExpiries.Next
	// The claim expiries of a round are still stored, and the alarm has to cover them in case the round never ends.
	if r := c.unique.round; r != nil {
		at = min(at, r.claimExpiriesFrom)
	}
	if at == math.MaxInt64 {
		return rows.Never
	}
	return at + c.drift
}

// mayHaveWindows reports whether a window may still be stored. Each has a claim expiry, which a round may be working on.
func (c *Partition) mayHaveWindows() bool {
	return c.unique.claimExpiries.Next != math.MaxInt64 || c.unique.round != nil
}

// successorComing reports whether a task that is held for its value may be about to be released.
func (c *Partition) successorComing() bool {
	u := &c.unique
	return c.mayRunAgain() && (c.claimExpiriesDue() || u.round != nil && u.round.claimExpiriesFrom != math.MaxInt64)
}

// planValues begins a round and its reads, when it is time for them.
func (c *Partition) planValues() {
	u := &c.unique
	if u.round == nil {
		if len(u.parked) == 0 && !c.claimExpiriesDue() {
			return
		}
		c.beginRound()
		if c.claimExpiriesDue() {
			// The read sees all claim expiries up to now. Later ones set the time anew.
			u.round.claimExpiriesFrom, u.claimExpiries.Next = u.claimExpiries.Next, math.MaxInt64
		}
	}
	// The batch may never be written because it stayed empty. Then nothing is under way at some point.
	if r := u.round; r.reads == 0 && c.turn().Readable(r.after) {
		c.readForRound(r)
	}
}

func (c *Partition) claimExpiryWake() int64 {
	if c.unique.round != nil || c.closing {
		return rows.Never
	}
	return c.unique.claimExpiries.Next - c.time()
}

func (c *Partition) beginRound() {
	c.unique.round = &uniqueRound{look: c.newLookup(), after: c.batches, claimExpiriesFrom: math.MaxInt64, foundValues: noValues()}
}

// takeRequests makes up to limit parked requests part of a round. It returns the values to read in a repeatable order, and whether
// their live tasks are needed.
func (c *Partition) takeRequests(r *uniqueRound, limit int) (names []rows.UniqueName, withTasks map[rows.UniqueName]bool) {
	withTasks = map[rows.UniqueName]bool{}
	for ; r.requests < limit && len(names)+len(r.values) < roundValues; r.requests++ {
		a, ok := c.unique.parked[r.requests].(*Add)
		for i := 0; ok && i < len(a.Items); i++ {
			it := &a.Items[i]
			if !it.needsValue() {
				continue
			}
			name := it.Constraints.UniqueName()
			if c.unique.filters.isNew(name) {
				r.values[name] = &uniqueValue{}
				continue
			}
			tasks, seen := withTasks[name]
			// KeepFirst changes no task, so the claims are all that it needs.
			withTasks[name] = tasks || it.rule().Mode != unique.KeepFirst
			if !seen {
				names = append(names, name)
			}
		}
	}
	return names, withTasks
}

func (c *Partition) readForRound(r *uniqueRound) {
	names, withTasks := c.takeRequests(r, len(c.unique.parked))
	// There is at least one read, and the first one also brings the claim expiries.
	r.reads = min(1+len(names)/16, roundReads)
	for n, from := 0, r.claimExpiriesFrom; n < r.reads; n, from = n+1, math.MaxInt64 {
		read := readValues{names: map[rows.UniqueName]bool{}, claimExpiriesFrom: from, now: c.taskTime(), look: r.look}
		if c.queue.TimeToLive > 0 {
			read.bodyBytes = c.limits.PollBytes
		}
		for i := n; i < len(names); i += r.reads {
			read.names[names[i]] = withTasks[names[i]]
		}
		c.reads = append(c.reads, read)
	}
}

func (r readValues) Run(v rows.View, uid uint64) (_ Event, err error) {
	out := noValues()
	// The view may run again with the same request.
	names := maps.Clone(r.names)
	if r.claimExpiriesFrom <= r.now {
		if out.claimExpiries, out.nextClaimExpiry, err = rows.DueClaimExpiries(v, uid, r.claimExpiriesFrom, r.now, roundValues); err != nil {
			return out, err
		}
	}
	for _, l := range out.claimExpiries {
		// Releasing a successor needs its state, while a window can be deleted unread.
		if l.Kind == rows.ClaimLive {
			names[l.Name] = true
		}
		if _, read := names[l.Name]; l.EndsGrace() && !read {
			names[l.Name] = false
		}
		if _, read := out.dead[l.Name]; l.Kind == rows.ClaimCompleted && !read {
			if out.dead[l.Name], err = rows.DeadOfValue(v, uid, l.Name, valueClaims); err != nil {
				return out, err
			}
		}
	}
	for name, withTasks := range names {
		claims, more, err := rows.ReadClaims(v, uid, name, r.now, valueClaims)
		if err != nil {
			return out, err
		}
		out.values[name] = &uniqueValue{claims: claims, more: more}
		for _, claim := range claims {
			if claim.Kind == rows.ClaimWindow {
				if row, ok, err := rows.GetID(v, uid, claim.Task.ID); err != nil {
					return out, err
				} else if !ok || row.Recalls(claim.Task.ID) {
					out.values[name].forgotten = append(out.values[name].forgotten, claim.Seq)
				}
			}
			if !withTasks || claim.Kind != rows.ClaimLive {
				continue
			}
			f, ok, err := rows.FindTask(v, uid, claim.Task.ID)
			// A task and its claim change in one batch and are read in one view, so this cannot be a race.
			if err != nil || !ok || f.Gone || f.Seq != claim.Seq {
				return out, cmp.Or(err, rows.Corrupt("claim without its task"))
			}
			t := &waitingTask{Found: f, look: r.look}
			if t.whole = r.bodyBytes > 0 && t.needsTimeToLive(); t.whole {
				r.bodyBytes -= f.Size
			} else {
				// These would only be replaced, and a round must not hold thousands of them.
				t.Body.Payload, t.Body.Headers = nil, nil
			}
			out.waiting[f.Seq] = t
		}
	}
	return out, nil
}

func (c *Partition) gotValues(found foundValues) {
	if !c.ended() {
		return
	}
	u, r := &c.unique, c.unique.round
	maps.Copy(r.values, found.values)
	maps.Copy(r.waiting, found.waiting)
	maps.Copy(r.dead, found.dead)
	r.claimExpiries = append(r.claimExpiries, found.claimExpiries...)
	u.claimExpiries.Next = min(u.claimExpiries.Next, found.nextClaimExpiry)
	r.reads--
	if r.reads == 0 {
		c.decideRound()
		u.rounds++
	}
}

// decideRound ends a round that knows all its values.
func (c *Partition) decideRound() {
	u := &c.unique
	r := u.round
	// A read may have seen some of the changes. Repeating all of them in order gives the same result either way.
	r.deciding = true
	for _, change := range r.changes {
		r.note(change)
	}
	for n := 0; len(u.parked) > 0; n++ {
		ev := u.parked[0]
		// An add that arrived after the reads began needs the next round. Barriers ahead of it need no values.
		if _, add := ev.(*Add); add && n >= r.requests {
			break
		}
		if !c.waitsForExpiry(ev) {
			ev.step(c)
		}
		// It stays parked until here, so that it is answered even after a panic.
		u.parked[0], u.parked = nil, u.parked[1:]
	}
	// Claim expiries come last, because a task that they release has changed, and adds would have to look for it again.
	c.finishClaimExpiries(r.claimExpiries)
	u.round = nil
	c.endLookup()
}

// note keeps the round, if there is one, up to date with a change.
func (r *uniqueRound) note(change claimChange) {
	if r == nil || change.Kind == rows.ClaimDead {
		return
	}
	// Until all reads have returned, a result could overwrite the change.
	if !r.deciding {
		r.changes = append(r.changes, change)
	} else if v := r.values[change.Name]; v != nil {
		v.claims = slices.DeleteFunc(v.claims, func(c rows.Claim) bool { return c.ClaimRef == change.ClaimRef })
		if !change.deleted {
			v.claims = append(v.claims, change.Claim)
		}
	}
}

// outdated reports whether the round knows too little about a value: all the tasks that it has read have ended since,
// and there are others.
func (v *uniqueValue) outdated() bool {
	return v.more && !slices.ContainsFunc(v.claims, func(c rows.Claim) bool { return c.Kind == rows.ClaimLive })
}

// waitingTask returns the task of a live claim, or nil if it has changed and must be read again.
func (c *Partition) waitingTask(claim *rows.Claim) *waitingTask {
	t := c.unique.round.waiting[claim.Seq]
	if t == nil || c.changedSince(t.look, claim.Seq) {
		return nil
	}
	// The task is not in the store yet, so its rows are read from the batch.
	if t.added != nil {
		f, ok, err := rows.FindTask(t.added, c.m.UID, claim.Task.ID)
		if err != nil || !ok || f.Gone {
			return nil
		}
		t.Found, t.added = f, nil
	}
	return t
}

// lookAnew returns a number for changedSince that covers only the changes from now on. A lookup must be under way.
func (c *Partition) lookAnew() uint64 {
	c.looks++
	return c.looks
}
