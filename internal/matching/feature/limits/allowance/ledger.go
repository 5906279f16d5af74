package allowance

import (
	"math"
	"slices"
	"time"
)

// Report is what a partition says of its allowance.
type Report struct {
	// UID is another one after the partition has been deleted and made anew. It then counts from 0 again.
	UID            uint64
	Used, Returned uint64
}

// Ask is a partition's question for an allowance.
type Ask struct {
	Report
	// Rate is the limit of which the partition knows.
	Rate float64
	// Granted is the total of which the partition knows.
	Granted uint64
	// Want is for how many tasks. 0 only reports.
	Want int
	// Polls says that polls wait for these tasks. Otherwise the partition would offer them to its parent.
	Polls bool
}

// Answer answers an Ask.
type Answer struct {
	Granted uint64
	// Wait is after which time it is worth asking again, if nothing was granted.
	Wait time.Duration
	// Return says that what is left was granted under another limit, and is to be returned.
	Return bool
	// OtherLimit says that the root knows another limit than the partition, or none. It then grants nothing.
	OtherLimit bool
}

// Account is what the root stores of a partition's allowance.
type Account struct {
	Report
	Granted uint64
}

func (a Account) held() uint64 { return a.Granted - a.Used - a.Returned }

// State is a token bucket. It is the part of a Ledger that is the same for all partitions, and it paces each rate of a named limit.
type State struct {
	Free float64 // tasks that could be granted at that time
	At   int64
}

// Refill adds what has flowed in at a rate per second, and takes away what there is no room for.
func (s *State) Refill(now int64, rate, room float64) {
	// A new owner's clock may be behind the last change by a little.
	if now > s.At {
		s.Free += rate * float64(now-s.At) / 1e9
		s.At = now
	}
	s.Free = min(s.Free, room)
}

// Ledger grants the allowances of a queue. All times are in nanoseconds of one clock that continues from owner to owner of
// the root.
type Ledger struct {
	rate       float64 // tasks per second
	burst      int     // 0: those of a second
	state      State
	held       uint64 // over all accounts
	accounts   map[int32]*account
	line       []waiter // partitions whose polls wait, in the order in which they came
	missedAt   int64    // when a partition without polls was refused
	recallAt   int64    // no Recall before this
	overtaking bool
}

type account struct {
	Account
	heard int64  // when the partition was last heard of, or asked
	old   uint64 // what had been granted when the limit last changed
}

type waiter struct {
	partition int32
	due       int64 // when it was told to ask again
	until     int64 // it leaves the line if it has not asked again by then
}

const (
	// maxWait bounds how long a partition waits before it asks again. Somebody may have returned something, or the
	// rate may have been raised.
	maxWait = 5 * time.Second
	minWait = time.Millisecond
	// lineGrace is how late a partition may be without losing its place in line.
	lineGrace = int64(time.Second)
	// turnTime is how late it may be before others can pass it; see SetOvertaking.
	turnTime = int64(200 * time.Millisecond)
	// recallAfter is how long a partition is left alone with what it holds, and recallPause the time between two
	// questions to partitions.
	recallAfter = int64(time.Second)
	recallPause = int64(200 * time.Millisecond)
	// missedFor is how long a refusal is a reason for Recall.
	missedFor = int64(maxWait)
	// grantsPerSecond is into how many grants a second's worth is divided, at least. Fewer would leave too much with one
	// partition while others wait, more would cost more writes.
	grantsPerSecond = 10
	// almost makes up for rounding. Without it, there could be just less than a whole task at exactly the time that was
	// announced.
	almost = 1e-6
)

// NewLedger continues from what is stored. Of a queue that never had a limit, pass nil: it begins with one task.
func NewLedger(now int64, rate float64, from *State, accounts map[int32]Account) *Ledger {
	l := &Ledger{rate: rate, state: State{Free: 1, At: now}, accounts: make(map[int32]*account, len(accounts)), missedAt: now - missedFor - 1}
	if from != nil {
		l.state = *from
	}
	for n, a := range accounts {
		// What was granted before this owner is asked for as soon as somebody needs it.
		// Nobody knows under which limit that was.
		l.accounts[n] = &account{Account: a, heard: now - recallAfter, old: a.Granted}
		l.held += a.held()
	}
	return l
}

// SetRate changes the limit from now on. It grants no burst: what partitions hold of a higher limit, they return.
func (l *Ledger) SetRate(now int64, rate float64) {
	l.refill(now)
	l.rate = rate
	for _, a := range l.accounts {
		a.old = a.Granted
	}
	l.refill(now)
}

// SetOvertaking lets partitions pass those in line that have missed their turn. It is for queues whose fairness keys have
// limits too: the first in line may wait for tokens that one behind it has borrowed, and then nobody could start a task.
func (l *Ledger) SetOvertaking(on bool) { l.overtaking = on }

// State returns what is to be stored after a change.
func (l *Ledger) State() State { return l.state }

// Account returns the account of a partition. It is to be stored after a change.
func (l *Ledger) Account(partition int32) Account { return l.accounts[partition].Account }

// room is how much can flow in while nobody uses anything. With less than one task of it, low rates would never let one
// pass.
func (l *Ledger) room() float64 {
	if l.burst > 0 {
		return float64(l.burst)
	}
	return max(l.rate, 1)
}

// SetBurst sets that room, in tasks. 0 stands for what flows in during a second.
func (l *Ledger) SetBurst(tasks int) { l.burst = tasks }

func (l *Ledger) refill(now int64) {
	l.state.Refill(now, l.rate, max(l.room()-float64(l.held), 0))
}

// ahead returns how many partitions go before one, and when the turn of the last of them ends.
func (l *Ledger) ahead(now int64, partition int32) (n int, until int64) {
	l.line = slices.DeleteFunc(l.line, func(w waiter) bool { return w.until < now })
	until = now
	for _, w := range l.line {
		if w.partition == partition {
			break
		}
		if !l.overtaking || now < w.due+turnTime {
			n++
			until = max(until, w.due+turnTime)
		}
	}
	return n, until
}

// free returns how many tasks a partition may be granted now, and if there is none, how long that will last.
func (l *Ledger) free(now int64, partition int32) (n int, wait time.Duration) {
	l.refill(now)
	if l.rate <= 0 {
		return 0, maxWait
	}
	ahead, until := l.ahead(now, partition)
	if n = int(min(l.state.Free+almost, math.MaxInt32)) - ahead; n > 0 {
		return n, 0
	}
	seconds := (float64(ahead+1) - l.state.Free) / l.rate
	if l.overtaking {
		// Those ahead may leave the next task unused.
		seconds = min(seconds, max((1-l.state.Free)/l.rate, time.Duration(until-now).Seconds()))
	}
	// Converting a large number would make it negative.
	if seconds >= maxWait.Seconds() {
		return 0, maxWait
	}
	return 0, max(time.Duration(seconds*1e9)+1, minWait)
}

// join puts a partition in line, or keeps its place.
func (l *Ledger) join(now int64, partition int32, wait time.Duration) {
	w := waiter{partition, now + int64(wait), now + int64(wait) + lineGrace}
	for i := range l.line {
		if l.line[i].partition == partition {
			l.line[i] = w
			return
		}
	}
	l.line = append(l.line, w)
}

func (l *Ledger) leave(partition int32) {
	l.line = slices.DeleteFunc(l.line, func(w waiter) bool { return w.partition == partition })
}

// Ready reports whether the root itself may start a task, and if not, how long that will last.
func (l *Ledger) Ready(now int64) (bool, time.Duration) {
	n, wait := l.free(now, 0)
	return n > 0, wait
}

// Join puts the root itself in line, because its polls wait.
func (l *Ledger) Join(now int64) {
	if ok, wait := l.Ready(now); !ok {
		l.join(now, 0, wait)
	}
}

// Use counts a task that the root itself has started, after Ready.
func (l *Ledger) Use() {
	l.state.Free--
	l.leave(0)
}

// Ask answers a partition. With changed, the ledger's state and the partition's account are to be stored, and the answer
// must wait until they are.
func (l *Ledger) Ask(now int64, partition int32, q Ask) (answer Answer, changed bool) {
	l.refill(now)
	a := l.accounts[partition]
	if a == nil || a.UID != q.UID {
		if a != nil {
			// The partition has been deleted meanwhile. Nobody knows what it had used, so all of it counts as used.
			l.held -= a.held()
		}
		a = &account{Account: Account{Report: Report{UID: q.UID}}}
		l.accounts[partition] = a
	}
	a.heard = now
	changed = l.report(a, q.Report, q.Granted)
	if q.Rate != l.rate {
		// Queues tell their partitions of a new limit one after the other, and one of these two has not heard of it.
		l.leave(partition)
		return Answer{Granted: q.Granted, OtherLimit: true}, changed
	}
	answer.Granted = a.Granted
	switch {
	case q.Granted < a.Granted: // an earlier answer was lost
		answer.Return = q.Granted < a.old
		return answer, changed
	case q.Want <= 0:
		l.leave(partition)
		return answer, changed
	}
	n, wait := l.free(now, partition)
	if n = min(n, q.Want, l.largestGrant()); n <= 0 {
		if q.Polls {
			// What others hold may come back at any moment, and nobody can have it before the first in line has asked.
			if ahead, _ := l.ahead(now, partition); l.held > 0 && ahead == 0 {
				wait = min(wait, time.Duration(recallPause))
			}
			l.join(now, partition, wait)
		} else if l.overtaking && slices.ContainsFunc(l.line, func(w waiter) bool { return w.partition == partition }) {
			// It was told to ask ahead of its turn, which must not cost it its place if its polls are elsewhere just then.
			l.join(now, partition, wait)
		}
		l.missedAt = now
		answer.Wait = wait
		return answer, changed
	}
	l.grant(partition, n)
	a.Granted += uint64(n)
	answer.Granted = a.Granted
	return answer, true
}

func (l *Ledger) largestGrant() int { return int(min(max(l.rate/grantsPerSecond, 1), math.MaxInt32)) }

// grant hands free tasks to a partition.
func (l *Ledger) grant(partition int32, n int) {
	l.leave(partition)
	l.state.Free -= float64(n)
	l.held += uint64(n)
}

// report takes what a partition says over. granted is the total of which it knows.
func (l *Ledger) report(a *account, r Report, granted uint64) (changed bool) {
	before := a.Account
	// Reports can overtake each other, and none of these numbers goes back.
	a.Used, a.Returned = max(a.Used, r.Used), max(a.Returned, r.Returned)
	// A partition knows of more than what is stored here if the root was restored from a backup.
	a.Granted = max(a.Granted, granted, a.Used+a.Returned)
	l.held += a.held() - before.held()
	// refill takes back what there is no room for.
	l.state.Free += float64(a.Returned - before.Returned)
	return a.Account != before
}

// Recall names a partition that should be asked to return what it does not use, since others want it. all says that polls
// wait elsewhere. Otherwise a partition may keep what it needs for its ready tasks. Its answer goes to Returned,
// or to Forget.
func (l *Ledger) Recall(now int64) (partition int32, all, ok bool) {
	all = len(l.line) > 0
	if l.held == 0 || now < l.recallAt || !all && now-l.missedAt > missedFor {
		return 0, false, false
	}
	l.recallAt = now + recallPause
	var oldest *account
	for n, a := range l.accounts {
		if a.held() > 0 && now-a.heard >= recallAfter && (oldest == nil || a.heard < oldest.heard || a.heard == oldest.heard && n < partition) {
			oldest, partition = a, n
		}
	}
	if oldest == nil {
		return 0, false, false
	}
	oldest.heard = now
	return partition, all, true
}

// Returned takes the report of a partition that has returned what it did not use. With changed, it is to be stored like
// that of an Ask.
func (l *Ledger) Returned(now int64, partition int32, r Report) (changed bool) {
	l.refill(now)
	a := l.accounts[partition]
	if a == nil || a.UID != r.UID {
		return false // it was made anew, and speaks for itself when it asks
	}
	a.heard = now
	return l.report(a, r, 0)
}

// Forget drops the account of a partition that the queue does not have any more. What it held counts as used. It returns
// false if there was no account.
func (l *Ledger) Forget(now int64, partition int32) bool {
	l.refill(now)
	a := l.accounts[partition]
	if a == nil {
		return false
	}
	l.held -= a.held()
	delete(l.accounts, partition)
	l.leave(partition)
	return true
}
