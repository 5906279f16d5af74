package history

import (
	"cmp"
	"fmt"
	"slices"
)

// Mode says until when a task with a unique value stands for later ones. All adds of a value must have the same mode.
type Mode string

const (
	// UntilEnded is keep_first. With a Window, it lasts for that long instead.
	UntilEnded Mode = ""
	// UntilStarted is keep_first with until_started, replace and debounce.
	UntilStarted Mode = "until started"
	// RunAgain is like UntilStarted, and no two of the tasks run at the same time.
	RunAgain Mode = "run again"
)

// checkUnique looks for adds that should have been merged and were not, and the reverse.
func (c *checker) checkUnique(tasks []*task) {
	// A redriven task comes back whatever has become of its value.
	redriven := len(c.whole[Redrive]) > 0
	for name, group := range groupBy(tasks, uniqueName) {
		mode := group[0].spec().Mode
		if mode == RunAgain && !redriven {
			c.checkLimit(group, 1, name)
		}
		for i, a := range group {
			for _, add := range a.adds {
				if add.Outcome == Merged {
					c.checkMerge(a, add, group, redriven)
				}
			}
			// In the other modes, a poll whose answer was lost may have started the first task at any time.
			if mode != UntilEnded {
				continue
			}
			for _, b := range group[:i] {
				if b.existed() < c.mayYield(a) && a.existed() < c.mayYield(b) {
					c.violate(Duplicate, a.id, "%s; task %s had %s then: %s", c.tell(a.spec()), b.id, name, c.tell(b.spec()))
				}
			}
		}
	}
}

// noteHeirs finds the tasks that newer ones may have replaced or superseded.
func (c *checker) noteHeirs(tasks []*task) {
	for _, group := range groupBy(tasks, uniqueName) {
		for _, t := range group {
			for _, add := range group {
				for _, a := range add.adds {
					if add != t && a.Replaces && a.Mode == UntilStarted && (a.Outcome == Merged && a.Into == t.id || a.Outcome == Unknown) {
						t.replacers = append(t.replacers, a)
					}
				}
				if add.maySupersede(t) && (t.superseded != nil || !c.AllSuperseded) {
					t.outdated = min(cmp.Or(t.outdated, never), max(add.spec().Start, 1))
				}
			}
		}
	}
}

func uniqueName(spec *Record) string {
	if spec.Unique == "" {
		return ""
	}
	return fmt.Sprintf("value %q of key %q", spec.Unique, spec.Key)
}

// mayYield returns the earliest moment at which a task of the mode UntilEnded can have given up its value.
func (c *checker) mayYield(t *task) int64 {
	if s := t.spec(); s.Window > 0 {
		return min(s.Start+s.Window-c.slack, c.mayFail(t))
	}
	return min(t.mayComplete(), c.mayFail(t))
}

// checkMerge asks whether the task that an answer names could stand for t. If not, the work of t is lost.
func (c *checker) checkMerge(t *task, add *Record, group []*task, redriven bool) {
	c.report.Merged++
	i := slices.IndexFunc(group, func(o *task) bool { return o.id == add.Into && o.spec().Start <= add.End })
	if i < 0 {
		c.violate(BadMerge, t.id, "%s; nobody had added task %s with that value", c.tell(add), add.Into)
		return
	}
	// A repeated add gets the answer of the first, so that one's time counts.
	into, sent := group[i], t.spec().Start
	ended := into.results(func(r *Record) bool {
		return r.Outcome == OK && r.End < sent && (r.Dead && !redriven || r.Op == Complete && add.Window == 0)
	})
	switch {
	case t.existed() != never:
		c.violate(BadMerge, t.id, "%s, and yet it was added", c.tell(add))
	case len(ended) > 0:
		c.violate(BadMerge, t.id, "%s; task %s had ended: %s", c.tell(add), into.id, c.tell(ended[0]))
	case add.Window > 0 && into.existed() < sent-add.Window-c.slack:
		c.violate(BadMerge, t.id, "%s; the window of task %s had closed", c.tell(add), into.id)
	case add.Mode != UntilEnded && slices.ContainsFunc(into.leases, func(l *lease) bool { return l.End < sent }):
		c.violate(BadMerge, t.id, "%s; task %s had started", c.tell(add), into.id)
	}
}
