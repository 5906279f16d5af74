package history

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// lease is one delivery with all that was said under its token.
type lease struct {
	*Record
	extends []*Record
	ends    []*Record // Complete, Fail, Release; refused ones left out
}

// task is all that was recorded about one task.
type task struct {
	id          string
	adds        []*Record
	cancels     []*Record
	left        []*Record
	awaits      []*Record
	checkpoints []*Record // refused ones left out
	told        []*Record // Complete, Already
	already     []*Record // those of told that need somebody else's completion
	leases      []*lease
	byToken     map[string]*lease
	orphans     []*Record // under a token that was not delivered
	// outdated is the earliest moment at which it can have been superseded, or 0.
	outdated int64
	// superseded is the first record that shows it superseded, or nil.
	superseded *Record
	// replacers are the adds of other tasks that may have given it their start time.
	replacers []*Record
}

type checker struct {
	Options
	slack  int64
	origin int64
	end    int64            // of the last record
	whole  map[Op][]*Record // what was done to the whole queue, unless it was refused
	report Report
}

func newChecker(options Options) *checker {
	return &checker{Options: options, slack: int64(options.ClockError), origin: math.MaxInt64, whole: map[Op][]*Record{}}
}

// Check judges a complete history: after the last record nothing may be under
// way, and every task that is still in the queue must have a Left record.
// Records may come in any order. The records are not changed.
func Check(records []Record, options Options) Report {
	c := newChecker(options)
	tasks := c.group(records)
	c.checkFires(tasks)
	c.noteHeirs(tasks)
	c.checkKeys(tasks)
	c.checkUnique(tasks)
	c.checkSuperseded(tasks)
	c.checkDependencies(tasks)
	for _, t := range tasks {
		// A deleted queue has forgotten the id, so the same task may have been added twice.
		if !c.addedAnew(t) {
			c.checkTask(t)
		}
	}
	slices.SortStableFunc(c.report.Violations, func(a, b Violation) int { return strings.Compare(a.Task, b.Task) })
	return c.report
}

// group sorts the records by task and lease, in the order of first mention.
func (c *checker) group(records []Record) []*task {
	byID := map[string]*task{}
	var tasks []*task
	var under []*Record           // what was said under a lease
	taskOf := map[string]string{} // by the lease's token
	for i := range records {
		r := &records[i]
		if err := r.validate(); err != nil {
			c.violate(Malformed, r.Task, "record %d: %v", i, err)
			continue
		}
		c.origin, c.end = min(c.origin, r.Start), max(c.end, r.End)
		if r.Outcome == Unknown {
			c.report.Unknown++
		}
		if ofWholeQueue[r.Op] {
			if r.Outcome != Refused {
				c.whole[r.Op] = append(c.whole[r.Op], r)
			}
			continue
		}
		if c.WrongClocks {
			r = r.byOwnClock()
		}
		t := byID[r.Task]
		if t == nil {
			t = &task{id: r.Task, byToken: map[string]*lease{}}
			byID[r.Task] = t
			tasks = append(tasks, t)
		}
		switch r.Op {
		case Add:
			t.adds = append(t.adds, r)
		case Cancel:
			t.cancels = append(t.cancels, r)
		case Left:
			t.left = append(t.left, r)
		case Superseded:
			if t.superseded == nil || r.End < t.superseded.End {
				t.superseded = r
			}
		case Await:
			t.awaits = append(t.awaits, r)
		case Checkpoint:
			if r.Outcome != Refused {
				t.checkpoints = append(t.checkpoints, r)
			}
		case Deliver:
			// A second delivery under a token is left out: nobody could tell to which of the two an answer belongs.
			if owner, taken := taskOf[string(r.Token)]; taken {
				c.violate(BadLease, r.Task, "token %x was already given out for task %s", r.Token, owner)
				continue
			}
			taskOf[string(r.Token)] = r.Task
			l := &lease{Record: r}
			t.leases = append(t.leases, l)
			t.byToken[string(r.Token)] = l
		default:
			// Records come in any order, so the lease that this one is about may still follow.
			under = append(under, r)
		}
	}
	for _, r := range under {
		byID[r.Task].sortUnder(r, c.Repeats)
	}
	c.report.Tasks = len(tasks)
	return tasks
}

// sortUnder puts what was said under a lease where it is judged. All deliveries are known by then.
func (t *task) sortUnder(r *Record, repeats bool) {
	l := t.byToken[string(r.Token)]
	if r.Outcome == Already {
		t.told = append(t.told, r)
	}
	switch {
	case r.Outcome == Refused:
		// It had no effect, and a server may refuse what it likes.
	case r.Outcome == Already && repeats && l != nil:
		// A node that repeats a request may be told of its own first try. So this may be the completion
		// that it speaks of, or not.
		own := *r
		own.Outcome = Unknown
		l.ends = append(l.ends, &own)
	case r.Outcome == Already:
		t.already = append(t.already, r)
	case l == nil:
		t.orphans = append(t.orphans, r)
	case r.Op == Extend:
		l.extends = append(l.extends, r)
	default:
		l.ends = append(l.ends, r)
	}
}

func (c *checker) checkTask(t *task) {
	c.checkOrigin(t)
	c.checkFate(t)
	c.checkResults(t)
	c.checkCheckpoints(t)
	for i, l := range t.leases {
		c.checkLease(t, l)
		for _, m := range t.leases[:i] {
			c.checkPair(t, m, l)
		}
	}
	for _, r := range t.orphans {
		c.violate(BadLease, t.id, "%s was sent under token %x, which was never delivered", c.tell(r), r.Token)
	}
	c.report.Deliveries += len(t.leases)
	c.report.Redeliveries += max(0, len(t.leases)-1)
}

// checkOrigin asks where a task came from.
func (c *checker) checkOrigin(t *task) {
	first, effective := int64(math.MaxInt64), 0
	for _, a := range t.adds {
		if c.effective(a) {
			effective++
			first = min(first, a.Start)
		}
	}
	for _, a := range t.adds {
		if a.Outcome == Already && first > a.End {
			c.violate(Invented, t.id, "%s was told that the task had been added, and nobody had", c.tell(a))
		}
	}
	for _, l := range t.leases {
		if effective == 0 || l.End < first {
			c.violate(Invented, t.id, "%s; nobody had added it", c.tell(l.Record))
			continue
		}
		advanced := find(t.replacers, func(a *Record) bool { return a.Start <= l.End && a.Deadline <= l.End+c.slack }) != nil
		if added := find(t.adds, func(a *Record) bool { return a.Deadline > l.End+c.slack }); added != nil && !advanced {
			c.violate(Early, t.id, "%s; it was added for %s", c.tell(l.Record), c.at(added.Deadline))
		}
		if l.Sum == 0 {
			continue
		}
		if !slices.ContainsFunc(t.adds, func(a *Record) bool { return a.Sum == 0 || a.Sum == l.Sum }) {
			c.violate(Changed, t.id, "%s with checksum %08x; it was added with %08x", c.tell(l.Record), l.Sum, t.adds[0].Sum)
		}
	}
	if effective == 0 && len(t.leases) == 0 && len(t.left) > 0 {
		c.violate(Invented, t.id, "%s; nobody had added it", c.tell(t.left[0]))
	}
}

// effective tells whether an add may be the one that the task came from.
func (c *checker) effective(a *Record) bool {
	return a.Outcome == OK || a.Outcome == Unknown || a.Outcome == Already && c.Repeats
}

// mayHaveExpired tells whether the task can have gone because of its time to live. That ends with the first delivery.
func (c *checker) mayHaveExpired(t *task) bool {
	return len(t.leases) == 0 && find(t.adds, func(a *Record) bool {
		return c.effective(a) && a.TimeToLive > 0 && a.Start+a.TimeToLive <= c.end+c.slack
	}) != nil
}

// checkFate asks where a task went.
func (c *checker) checkFate(t *task) {
	acknowledged := find(t.adds, func(r *Record) bool { return r.Outcome == OK || r.Outcome == Already })
	cancel := find(t.cancels, func(r *Record) bool { return r.Outcome == OK })
	cancelled := cancel != nil || find(t.cancels, func(r *Record) bool { return r.Outcome == Unknown }) != nil
	var complete *Record
	firstComplete := int64(math.MaxInt64) // that may have had an effect
	for _, l := range t.leases {
		if r := l.end(Complete, OK); r != nil && (complete == nil || r.End < complete.End) {
			complete = r
		}
		for _, r := range l.ends {
			if r.Op == Complete {
				firstComplete = min(firstComplete, r.Start)
			}
		}
	}
	if acknowledged != nil {
		c.report.Acknowledged++
	}
	if complete != nil {
		c.report.Completed++
	}
	if len(t.left) > 0 {
		c.report.Left++
	}
	// A task is lost only if nothing can explain its absence. A request without an answer may have taken effect.
	switch {
	case acknowledged == nil || firstComplete != math.MaxInt64 || cancelled || len(t.left) > 0 || c.mayBeRemoved(t) || t.outdated != 0:
	case t.superseded != nil: // See checkSuperseded.
	case c.mayHaveExpired(t):
		c.report.Expired++
	default:
		c.violate(Lost, t.id, "%s; delivered %d times, never completed, and not in the queue at the end", c.tell(acknowledged), len(t.leases))
	}
	for _, r := range t.already {
		if firstComplete > r.End {
			c.violate(Invented, t.id, "%s was told that the task had been completed, and nobody had", c.tell(r))
		}
	}
	for _, r := range t.told {
		if l := t.after(r.End); l != nil {
			c.violate(AfterComplete, t.id, "%s, after %s was told that it had been completed", c.tell(l.Record), c.tell(r))
		}
	}
	c.checkRemoval(t)
	for _, r := range t.left {
		if complete != nil && r.Start > complete.End {
			c.violate(AfterComplete, t.id, "%s, after %s", c.tell(r), c.tell(complete))
		}
		if cancel != nil && r.Start > cancel.End {
			c.violate(AfterCancel, t.id, "%s, after %s", c.tell(r), c.tell(cancel))
		}
	}
	if cancel != nil {
		for _, l := range t.leases {
			if l.Start > cancel.End {
				c.violate(AfterCancel, t.id, "%s, after %s", c.tell(l.Record), c.tell(cancel))
			}
		}
	}
}

// checkLease asks whether the answers under one token fit together.
func (c *checker) checkLease(t *task, l *lease) {
	var ended *Record
	for _, r := range l.ends {
		if r.Outcome != OK {
			continue
		}
		if ended != nil {
			c.violate(BadLease, t.id, "one lease ended twice: %s, and %s", c.tell(ended), c.tell(r))
		}
		ended = r
	}
	if ended == nil {
		return
	}
	for _, x := range l.extends {
		if x.Outcome == OK && x.Start > ended.End {
			c.violate(BadLease, t.id, "%s, after %s", c.tell(x), c.tell(ended))
		}
	}
}

// checkPair asks whether two deliveries of one task can have happened one
// after the other.
func (c *checker) checkPair(t *task, a, b *lease) {
	if b.End < a.Start {
		a, b = b, a
	}
	if c.redriven(a, b) {
		return // with all its attempts
	}
	// Attempts begin again when the task died of a later delivery and was redriven.
	renewed := func(x *lease) bool { return x != b && x.Start >= a.Start && c.redriven(x, b) }
	if a.End < b.Start && b.Attempt < a.Attempt && !slices.ContainsFunc(t.leases, renewed) {
		c.violate(BadLease, t.id, "%s, after %s", c.tell(b.Record), c.tell(a.Record))
	}
	if c.canFollow(a, b) || c.canFollow(b, a) {
		return
	}
	if b.Start < a.Start {
		a, b = b, a
	}
	done, other := a, b
	if b.end(Complete, OK) != nil {
		done, other = b, a
	}
	complete := done.end(Complete, OK)
	kind, after := UnderLease, a.Record
	switch {
	case complete != nil && other.end(Complete, OK) != nil:
		kind, after = CompletedTwice, complete
	case complete != nil && other.Start > complete.End:
		kind, after, a, b = AfterComplete, complete, done, other
	case a.dead() != nil && b.Start > a.dead().End:
		kind, after = AfterDead, a.dead()
	}
	c.violate(kind, t.id, "%s, after %s; lease until %s", c.tell(b.Record), c.tell(after), c.at(a.earliestEnd()))
}

// canFollow tells whether b's lease can have begun after a's had ended. What
// was acknowledged under a's token had its effect before b began, because b's
// token supersedes it; the latest moment at which b began is b.End.
func (c *checker) canFollow(a, b *lease) bool {
	latest := b.End
	if a.Start > latest {
		return false
	}
	for _, x := range a.extends {
		if x.Outcome == OK && x.Start > latest {
			return false
		}
	}
	givenBack := false
	for _, r := range a.ends {
		switch {
		case r.Outcome == OK && (r.Op == Complete || r.Dead):
			return false
		case r.Outcome == OK:
			// Failed or released: ended then, whatever the deadline was.
			return r.Start <= latest && (r.Op == Release || r.Deadline <= latest+c.slack)
		case r.Op != Complete && r.Start <= latest:
			// No answer, but it may have ended the lease. A completion does not
			// count: had it taken effect, there would be no b.
			givenBack = true
		}
	}
	return givenBack || a.earliestEnd() <= latest+c.slack
}

// earliestEnd is the earliest deadline that the lease can have had in the end.
func (l *lease) earliestEnd() int64 {
	// The last extension decides; without one the delivery's own deadline. One
	// that was acknowledged before another one was sent cannot be the last.
	lastSent := int64(math.MinInt64)
	for _, x := range l.extends {
		if x.Outcome == OK {
			lastSent = max(lastSent, x.Start)
		}
	}
	end := int64(math.MaxInt64)
	if lastSent == math.MinInt64 {
		end = l.Deadline
	}
	for _, x := range l.extends {
		switch {
		case x.Outcome == OK && x.End >= lastSent:
			end = min(end, x.Deadline)
		case x.Outcome == Unknown && x.LeaseTime > 0:
			end = min(end, x.Start+x.LeaseTime)
		case x.Outcome == Unknown:
			return math.MinInt64
		}
	}
	return end
}

// after returns a delivery whose poll was sent after a moment, nil when there is none.
func (t *task) after(at int64) *lease {
	if i := slices.IndexFunc(t.leases, func(l *lease) bool { return l.Start > at }); i >= 0 {
		return t.leases[i]
	}
	return nil
}

func (l *lease) end(op Op, outcome Outcome) *Record {
	return find(l.ends, func(r *Record) bool { return r.Op == op && r.Outcome == outcome })
}

func (l *lease) dead() *Record {
	return find(l.ends, func(r *Record) bool { return r.Dead && r.Outcome == OK })
}

func find(records []*Record, is func(*Record) bool) *Record {
	if i := slices.IndexFunc(records, is); i >= 0 {
		return records[i]
	}
	return nil
}

func (c *checker) violate(kind Kind, task, format string, args ...any) {
	c.report.Violations = append(c.report.Violations, Violation{kind, task, fmt.Sprintf(format, args...)})
}

func (c *checker) at(t int64) string {
	if t == math.MinInt64 || t == math.MaxInt64 {
		return "an unknown time"
	}
	return fmt.Sprintf("%.6fs", float64(t-c.origin)/1e9)
}

// tell describes a record.
func (c *checker) tell(r *Record) string {
	s := fmt.Sprintf("%s %s [%s, %s]", r.Op, r.Outcome, c.at(r.Start), c.at(r.End))
	if r.Client != "" {
		s += " by " + r.Client
	}
	if r.Attempt != 0 {
		s += fmt.Sprintf(" attempt %d", r.Attempt)
	}
	if r.Note != "" {
		s += " (" + r.Note + ")"
	}
	return s
}
