package slots

import (
	"cmp"
	"slices"
)

// Ledger is the root's side of the limit. Call Reset first. Rounds must not overlap.
type Ledger struct {
	limit    int
	accounts []account // by partition
	turns    uint64
}

type account struct {
	Report        // the last one, plus what has been granted since
	known  bool   // Held is an upper bound of the partition's leases.
	turn   uint64 // when it was last served
}

// Reset forgets what the partitions hold, but not whose turn it is. It is needed after any change of the queue, because
// the limit may have been off in between.
func (l *Ledger) Reset(limit int, partitions int32) {
	accounts := make([]account, partitions)
	for n := range min(len(accounts), len(l.accounts)) {
		accounts[n].turn = l.accounts[n].turn
	}
	l.limit, l.accounts = limit, accounts
}

// Begin starts a round for the partitions that have called, and returns those to collect from. The ones that only wait are
// left alone.
func (l *Ledger) Begin(callers map[int32]bool) map[int32]bool {
	from := map[int32]bool{}
	for n := range int32(len(l.accounts)) {
		if a := &l.accounts[n]; !a.known || callers[n] || a.Held > 0 {
			// If it does not answer, it keeps what it has and gets no more.
			a.Report, from[n] = Report{Held: a.Held}, true
		}
	}
	return from
}

// Collected takes the report of a partition in this round.
func (l *Ledger) Collected(partition int32, r Report) {
	a := &l.accounts[partition]
	a.Report, a.known = r, true
	// Only a slot that was used costs a partition its place in line.
	if r.Served {
		l.turns++
		a.turn = l.turns
	}
}

// claim is a partition's place in line during Share.
type claim struct {
	*account
	partition int32
	slots     int
}

func (c claim) waits() bool { return c.slots < c.Polled || c.slots == 0 && c.Ready > 0 }

// Share ends a round, and returns the grants by partition. They count as held whether they arrive or not.
func (l *Ledger) Share() map[int32]Grant {
	free := l.limit
	var line []claim
	for n := range l.accounts {
		a := &l.accounts[n]
		if !a.known {
			return nil
		}
		if free -= a.Held; a.Ticket != 0 {
			line = append(line, claim{account: a, partition: int32(n)})
		}
	}
	// The limit has been lowered, so not even the slots in use may be used again.
	if free < 0 {
		return nil
	}
	slices.SortStableFunc(line, func(a, b claim) int { return cmp.Compare(a.turn, b.turn) })
	free = deal(line, free, func(c claim) int { return c.Polled })
	free = deal(line, free, func(c claim) int { return c.Ready })
	// The rest saves tasks that have yet to arrive the wait for a round.
	deal(line, free, func(claim) int { return l.limit })
	waiting := 0
	for _, c := range line {
		if c.waits() {
			waiting++
		}
	}
	grants := map[int32]Grant{}
	for _, c := range line {
		reuse := waiting == 0 || waiting == 1 && c.waits()
		if c.slots > 0 || reuse && c.Held > 0 {
			grants[c.partition] = Grant{Ticket: c.Ticket, Limit: l.limit, Slots: c.slots, Reuse: reuse}
			c.Report = Report{Held: c.Held + c.slots}
		}
	}
	return grants
}

// deal hands out free slots evenly, from the front of the line, until each has what it wants. It returns the rest.
func deal(line []claim, free int, wants func(claim) int) int {
	for before := 0; free != before && len(line) > 0; {
		before = free
		each := max(free/len(line), 1)
		for i, c := range line {
			n := max(min(each, free, wants(c)-c.slots), 0)
			line[i].slots += n
			free -= n
		}
	}
	return free
}
