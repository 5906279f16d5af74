package timers

import (
	"maps"

	"github.com/switchyard-dev/switchyard/internal/matching/partition/turn"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Timer is a row of the timer index in memory, without the task's body.
type Timer struct {
	At    int64 // as in the row's key; see rows.OwnTime
	Seq   uint64
	batch uint64 // the batch that writes the row; 0 if it was read
	gone  bool   // removed; heaps and lists drop it when they come across it
	ready bool   // the task is ready, or dead instead
	Size  int32  // of the body, if a lease has told it; the row does not
	rows.Scheduled
}

// Waiting reports whether the task has neither become ready nor been removed.
func (u *Timer) Waiting() bool { return !u.gone && !u.ready }

// key identifies a row of the timer index.
type key struct {
	at  int64
	seq uint64
}

// The places of the clocks in rows.Clocks.
const (
	Delays = iota
	Pauses
)

// Times has the present on each clock, in the form of a timer's time.
type Times [len(rows.Clocks)]int64

// On returns the present on the clock that a time is on.
func (t Times) On(at int64) int64 { return t[rows.ClockOf(at)] }

// Table has the timers of a partition. Each is in one of the indexes or in fetching, or it is only in the store.
type Table struct {
	// meta is the partition's. Only the table changes Counts.Scheduled and Timers there.
	meta    *rows.Meta
	window  int
	indexes [len(rows.Clocks)]index
	// deleted has the rows that a read may still return, each with the number of the batch that deletes it.
	deleted map[key]uint64

	fetching   map[uint64]*Timer // by sequence number: those that came due and have no body yet
	fetches    int               // reads of bodies under way
	fetchBytes int               // what they will bring, as far as that is known
	unfetched  []*Timer          // those of fetching that wait for room, and some that are gone

	count count
}

// Load continues from what the store has. window is how many timers of each clock stay in memory.
func (t *Table) Load(meta *rows.Meta, window int, from *rows.Loaded) {
	*t = Table{meta: meta, window: window, fetching: map[uint64]*Timer{}}
	for i, start := range rows.Clocks {
		// The horizon is before the first row, so everything has to be read.
		t.indexes[i] = index{start: start, horizonAt: start, limit: window, whole: from.NoTimers}
	}
	if from.Upgraded {
		t.count.unstored = meta.Counts.Scheduled
	}
}

func (t *Table) indexOf(at int64) *index { return &t.indexes[rows.ClockOf(at)] }

// Add writes a timer into the open batch b, which has that number.
func (t *Table) Add(b *rows.Batch, number uint64, u *Timer) {
	u.batch = number
	b.PutTimer(t.meta.UID, u.At, u.Seq, &u.Scheduled)
	t.countChange(key{u.At, u.Seq}, u.Attempt, 1)
	t.indexOf(u.At).add(u)
}

// Forget takes a timer out of memory, if it is there. Its row stays.
func (t *Table) Forget(at int64, seq uint64) {
	// Fetched ignores the body of a task that is not in fetching any more.
	if u, ok := t.fetching[seq]; ok {
		u.gone = true
		delete(t.fetching, seq)
		return
	}
	t.indexOf(at).remove(at, seq)
}

// Take takes out a timer that has just been added, for a caller who has its body. It fails if the timer is only in the store.
func (t *Table) Take(u *Timer) bool {
	s := t.indexOf(u.At)
	return !s.beyond(u.At, u.Seq) && s.remove(u.At, u.Seq) != nil
}

// Delete deletes the row of a task that has been taken out of memory.
func (t *Table) Delete(b *rows.Batch, number uint64, at int64, seq uint64, attempt int32) {
	t.hide(key{at, seq}, number)
	b.DeleteTimer(t.meta.UID, at, seq)
	t.countChange(key{at, seq}, attempt, -1)
}

// DeleteDue is Delete for a task that came due and is being handed out.
func (t *Table) DeleteDue(b *rows.Batch, number uint64, at int64, seq uint64, attempt int32) {
	// Only a read behind the horizon can still return the row.
	if t.indexOf(at).beyond(at, seq) {
		t.hide(key{at, seq}, number)
	}
	b.DeleteTimer(t.meta.UID, at, seq)
	t.countChange(key{at, seq}, attempt, -1)
}

// hide makes reads ignore a row that a batch deletes.
func (t *Table) hide(k key, batch uint64) {
	if t.deleted == nil {
		t.deleted = map[key]uint64{}
	}
	t.deleted[k] = batch
}

// Durable records that all batches up to number are durable.
func (t *Table) Durable(number uint64) {
	for i := range t.indexes {
		t.indexes[i].durable(number)
	}
}

// TrimDeleted forgets the rows that no read can return any more: their deletion is durable, and no read is under way.
func (t *Table) TrimDeleted(durable uint64) {
	if len(t.deleted) > 0 && !t.Reading() {
		maps.DeleteFunc(t.deleted, func(_ key, number uint64) bool { return number <= durable })
	}
}

// PlanRead returns the read that fills up the timers of a clock, if it is time for one.
func (t *Table) PlanRead(clock int, now turn.State) (_ Read, ok bool) {
	s := &t.indexes[clock]
	if !s.wantsRead(now) {
		return Read{}, false
	}
	s.reading = true
	s.readFrom = now.Durable
	return Read{after: key{s.horizonAt, s.horizonSeq}, limit: t.window / 2}, true
}

// Got takes the result of a Read. isReady reports whether the task of a row is among the partition's ready ones.
func (t *Table) Got(page Page, now turn.State, isReady func(at int64, seq uint64) bool) {
	// After the horizon went back, a read returns rows again that have been taken from the index in the meantime:
	// removed ones, whose deletion it may not have seen, and due ones, whose rows stay until they are leased.
	s := t.indexOf(page.after)
	readFrom := s.readFrom
	s.got(page, now.Newest, func(k key) bool {
		// A read that began when the deletion was durable does not return the row, unless it was written again since.
		if number, gone := t.deleted[k]; gone && number > readFrom {
			return true
		}
		u := t.fetching[k.seq]
		return isReady(k.at, k.seq) || u != nil && u.At == k.at
	})
}

// Reading reports whether a Read is under way.
func (t *Table) Reading() bool { return t.indexes[Delays].reading || t.indexes[Pauses].reading }

// Unread reports whether the first Read of some clock is still to come.
func (t *Table) Unread() bool { return t.indexes[Delays].unread() || t.indexes[Pauses].unread() }

// Len returns how many timers of a clock are in memory and not fetching.
func (t *Table) Len(clock int) int { return t.indexes[clock].live }

// First returns the earliest time in memory on a clock.
func (t *Table) First(clock int) (at int64, ok bool) { return t.indexes[clock].first() }

// Whole reports whether all timers of a clock are in memory.
func (t *Table) Whole(clock int) bool { return t.indexes[clock].whole }

// Beyond reports whether a timer is behind the horizon of a clock, where rows are only in the store.
func (t *Table) Beyond(clock int, u *Timer) bool { return t.indexes[clock].beyond(u.At, u.Seq) }

// MayBeDue reports whether a timer may be due at a time of its clock, here or in the store.
func (t *Table) MayBeDue(now int64) bool { return t.indexOf(now).mayBeDue(now) }
