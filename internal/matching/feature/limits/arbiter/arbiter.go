package arbiter

import (
	"cmp"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
)

const (
	// lapseTime is how long after a grant its settlement is awaited. The partition counts allowance.LoanTime from before its question.
	lapseTime = int64(allowance.LoanTime + 500*time.Millisecond)
	// lineGrace is how late a partition may ask again without losing its place.
	lineGrace = int64(500 * time.Millisecond)
	// silence is after which time a partition is forgotten, or is looked up if it had running tasks. Those with some report more often.
	silence = int64(10 * time.Second)
)

// Arbiter has one limit. All times are in nanoseconds of a monotonic clock.
type Arbiter struct {
	config *v1.LimitConfig
	terms  *v1.LimitTerms
	meters []*meter
	// heldUntil is the end of the hold, or in the past.
	heldUntil int64
	breaker   *breaker // nil unless it is on
	accounts  map[Asker]*account
	turns     turns
	usage     usage
}

// Asker names a partition.
type Asker struct {
	Queue     string
	Partition int32
	Sticky    string
}

func askerOf(a *v1.LimitAsker) Asker {
	return Asker{a.GetQueue(), a.GetPartition(), a.GetStickyWorker()}
}

func (a Asker) compare(b Asker) int {
	return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Sticky, b.Sticky))
}

// account is what the arbiter knows of a partition.
type account struct {
	Asker
	// These are of its last question.
	uid, rangeID, serial uint64
	heard                int64
	// running is an upper bound, and includes the starts among the grants.
	running int
	// wants are in line until waitsUntil. There are workers for room of the starts among them.
	wants      []*request
	room       int
	waitsUntil int64
	// grants have answered its last question, and are not settled.
	grants []*request
}

// New returns an arbiter with nothing used. version must differ from that of the limit's earlier settings.
func New(now int64, config *v1.LimitConfig, version int64) *Arbiter {
	a := &Arbiter{accounts: map[Asker]*account{}}
	a.Configure(now, config, version)
	return a
}

// Configure applies other settings. What has been used of a rate still counts if its name stays.
func (a *Arbiter) Configure(now int64, config *v1.LimitConfig, version int64) {
	for _, acc := range a.sorted() {
		a.settle(acc.heard+lapseTime, acc, nil)
		acc.wants = nil
	}
	a.config = config
	a.terms = TermsOf(config, version)
	old := a.meters
	a.meters = nil
	for _, rate := range config.GetRates() {
		m := newMeter(now, rate, slices.Index(a.terms.Rates, rate.GetName()))
		m.continueFrom(now, old)
		a.meters = append(a.meters, m)
	}
	if !config.GetBreaker() {
		a.breaker = nil
	} else if a.breaker == nil {
		a.breaker = newBreaker(now)
	}
}

// continueFrom takes over the uses of an earlier meter with the same name, preferably one with the same period.
func (m *meter) continueFrom(now int64, earlier []*meter) {
	var from *meter
	for _, e := range earlier {
		if e.rate.GetName() == m.rate.GetName() && (from == nil || e.per() == m.per()) {
			from = e
		}
	}
	if from == nil {
		return
	}
	m.bucket = allowance.State{Free: max(from.bucket.Free, -m.amount()), At: from.bucket.At}
	for _, u := range from.window {
		m.window = withUse(m.window, u.until-from.span()+m.span(), u.amount)
	}
	m.advance(now, 0)
}

// TermsOf returns what partitions have to know of some settings.
func TermsOf(config *v1.LimitConfig, version int64) *v1.LimitTerms {
	terms := &v1.LimitTerms{Version: version, Breaker: config.GetBreaker(), HasConcurrency: config.Concurrency != nil}
	for _, rate := range config.GetRates() {
		if at := slices.Index(terms.Rates, rate.GetName()); at >= 0 {
			terms.Amounts[at] = min(terms.Amounts[at], rate.GetAmount())
			continue
		}
		terms.Rates = append(terms.Rates, rate.GetName())
		terms.Amounts = append(terms.Amounts, rate.GetAmount())
	}
	return terms
}

// sorted returns the accounts in an order that does not depend on the map.
func (a *Arbiter) sorted() []*account {
	return slices.SortedFunc(maps.Values(a.accounts), func(x, y *account) int { return x.compare(y.Asker) })
}

// Ask answers a partition. With store, the answer must wait until the result of a later call of Stored is durable.
func (a *Arbiter) Ask(now int64, q *v1.AskLimitRequest) (answer *v1.AskLimitResponse, store bool) {
	a.Advance(now)
	answer = &v1.AskLimitResponse{Wait: int64(longestWait)}
	if q.GetVersion() != a.terms.GetVersion() {
		answer.Terms = a.terms
	}
	ran := a.running()
	if acc := a.hear(now, q); acc != nil {
		// The next owner would count the tasks of a partition that has gone quiet until it looks that up.
		quiet := a.terms.GetHasConcurrency() && acc.running == 0 && a.running() < ran
		store = a.correct(now, acc, q.GetCorrections()) || quiet
		a.breaker.report(now, acc.Queue, q.GetOutcomes())
		if answer.Terms == nil {
			acc.wants = a.requestsOf(acc, q.GetWants())
			acc.room = int(q.GetRoom())
			a.grant(now, acc, answer)
			acc.waitsUntil = now + answer.GetWait() + lineGrace
		}
	}
	a.breaker.describe(now, answer)
	counts := len(a.meters) > 0 || a.terms.GetHasConcurrency()
	return answer, counts && (store || len(answer.GetGrants()) > 0)
}

// hear takes the report in a question, and returns the account. That is nil if a later question has overtaken this one.
func (a *Arbiter) hear(now int64, q *v1.AskLimitRequest) *account {
	asker := askerOf(q.GetAsker())
	acc := a.accounts[asker]
	if acc == nil {
		acc = &account{Asker: asker}
		a.accounts[asker] = acc
	}
	// A restore can take a partition back to an earlier owner's number, so the order holds only for a while.
	recent := acc.uid == q.GetUid() && now-acc.heard < silence
	if recent && cmp.Or(cmp.Compare(q.GetRangeId(), acc.rangeID), cmp.Compare(q.GetSerial(), acc.serial)) <= 0 {
		return nil
	}
	switch {
	case !recent || acc.rangeID != q.GetRangeId():
		a.settle(now, acc, nil) // The earlier owner can write no lease any more.
	case q.GetAnswered() == acc.serial:
		a.settle(now, acc, func(i int) bool { return slices.Contains(q.GetUnused(), int32(i)) })
	default:
		a.settle(now, acc, func(int) bool { return true }) // The answer has not arrived.
	}
	acc.uid = q.GetUid()
	acc.rangeID = q.GetRangeId()
	acc.serial = q.GetSerial()
	acc.heard = now
	acc.running = max(int(q.GetRunning()), 0)
	acc.wants = nil
	return acc
}

// settle ends the grants of a partition. Without unused, all count as used.
func (a *Arbiter) settle(at int64, acc *account, unused func(i int) bool) {
	for i, r := range acc.grants {
		used := unused == nil || !unused(i)
		for _, m := range a.meters {
			m.settle(at, r.priority, r.cost[m.column], used)
		}
		for _, s := range r.shares {
			if used {
				a.usage.add(acc.heard, acc.Queue, s.flow, s.seconds, s.tasks)
			} else {
				a.turns.extend(s.flow, acc.Queue, -s.seconds)
			}
		}
		if r.probe && !used {
			a.breaker.dropProbe(at, r.epoch)
		}
	}
	acc.grants = nil
}

// correct applies corrections, and reports whether one has raised a cost.
func (a *Arbiter) correct(now int64, acc *account, all []*v1.LimitCorrection) (raised bool) {
	for _, c := range all {
		f := flowOf(c.GetFlow())
		var most, least float64
		for _, m := range a.meters {
			if more := c.GetMore()[m.rate.GetName()]; more != 0 {
				m.correct(now, now-c.GetAge(), f.priority, more)
				most = max(most, min(more, m.amount())/m.speed())
				least = min(least, more/m.speed())
			}
		}
		seconds := cmp.Or(most, least)
		a.turns.extend(f, acc.Queue, seconds)
		a.usage.add(now, acc.Queue, f, seconds, 0)
		raised = raised || most > 0
	}
	return raised
}

// Advance ends what has lapsed.
func (a *Arbiter) Advance(now int64) {
	// The wants that lapse now have waited until now.
	for _, m := range a.meters {
		m.advance(now, a.dearest(m))
	}
	for _, acc := range a.sorted() {
		if len(acc.grants) > 0 && now >= acc.heard+lapseTime {
			a.settle(acc.heard+lapseTime, acc, nil)
		}
		if now >= acc.waitsUntil {
			acc.wants = nil
		}
		if now-acc.heard >= silence && acc.running == 0 {
			delete(a.accounts, acc.Asker)
		}
	}
	a.turns.sweep(now)
	a.usage.sweep(now)
}

// dearest returns the highest cost in line for which it is worth saving up.
func (a *Arbiter) dearest(m *meter) (cost float64) {
	for _, acc := range a.accounts {
		for _, r := range acc.wants {
			if wanted := r.cost[m.column]; wanted > cost && !m.crowdsOut(r.priority, wanted) {
				cost = wanted
			}
		}
	}
	return cost
}

func (a *Arbiter) running() (n int) {
	for _, acc := range a.accounts {
		n += acc.running
	}
	return n
}

// Silent returns the partitions that had running tasks, and have not reported since. Their leases are to be counted in the store.
func (a *Arbiter) Silent(now int64) (silent []Asker) {
	for _, acc := range a.sorted() {
		if acc.running > 0 && now-acc.heard >= silence {
			silent = append(silent, acc.Asker)
		}
	}
	return silent
}

// Counted takes the number of leases of a partition that was Silent at a time, before they were counted.
func (a *Arbiter) Counted(at int64, asker Asker, leases int) {
	if acc := a.accounts[asker]; acc != nil && at-acc.heard >= silence {
		acc.running = min(acc.running, leases)
	}
}

// Hold grants nothing for at least a time, and reports whether that has changed anything.
func (a *Arbiter) Hold(now int64, d time.Duration) bool {
	if now+int64(d) <= max(a.heldUntil, now) {
		return false
	}
	// All workers hear a 429 at about the same time. With a little more than the first one asks for, the others need no write.
	a.heldUntil = now + int64(d+min(d/10, time.Second))
	return true
}

// Resume ends the hold and the breaker's stop, and reports whether there was one.
func (a *Arbiter) Resume(now int64) bool {
	held := a.heldUntil > now
	a.heldUntil = 0
	return a.breaker.reset(now) || held
}
