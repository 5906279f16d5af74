package history

import "slices"

// checkSuperseded asks whether each task that is said to be superseded has really ended, in favour of newer content.
func (c *checker) checkSuperseded(tasks []*task) {
	byValue := groupBy(tasks, uniqueName)
	// A redriven task can also be superseded by one that keeps the first content.
	redriven := len(c.whole[Redrive]) > 0
	for _, t := range tasks {
		seen := t.superseded
		if seen == nil {
			continue
		}
		c.report.Superseded++
		isHeir := func(o *task) bool {
			return o.id == seen.Into && o.mergedInto() == "" && o.spec().Start <= seen.End && (redriven || o.maySupersede(t))
		}
		completions := t.results(func(r *Record) bool { return r.Op == Complete && r.Outcome == OK })
		later := t.after(seen.End)
		switch {
		case !slices.ContainsFunc(byValue[uniqueName(t.spec())], isHeir):
			c.violate(BadSupersede, t.id, "%s; %s is no newer task with its value", c.tell(seen), seen.Into)
		case len(completions) > 0:
			c.violate(BadSupersede, t.id, "%s, and yet %s", c.tell(seen), c.tell(completions[0]))
		case later != nil:
			c.violate(BadSupersede, t.id, "%s, after %s", c.tell(later.Record), c.tell(seen))
		}
	}
}

// maySupersede reports whether t can have newer content than another task with its value. An add without an answer may have
// become a task too, and a merged one has not.
func (t *task) maySupersede(old *task) bool {
	s := t.spec()
	return t != old && s.Replaces && s.Outcome != Merged && t.existed() > old.spec().Start
}

// mergedInto returns the ID of the task that an add of t was merged into, or "".
func (t *task) mergedInto() string {
	if add := find(t.adds, func(r *Record) bool { return r.Outcome == Merged }); add != nil {
		return add.Into
	}
	return ""
}

// successors returns the tasks that a dependent of t may wait for: t, the one that it was merged into or superseded by, and so on.
// sameValue are the tasks with its unique value.
func (t *task) successors(sameValue []*task) []*task {
	// If the newest task waits for parents, another one can get the dependents, and no record says which.
	if slices.ContainsFunc(sameValue, func(o *task) bool { return o.spec().Replaces && len(o.spec().After) > 0 }) {
		return sameValue
	}
	var chain []*task
	for !slices.Contains(chain, t) {
		chain = append(chain, t)
		next := t.mergedInto()
		if t.superseded != nil {
			next = t.superseded.Into
		}
		if i := slices.IndexFunc(sameValue, func(o *task) bool { return o.id == next }); i >= 0 {
			t = sameValue[i]
		}
	}
	return chain
}

// checkParentRan applies the rule of ordered groups: a task is not superseded while it has a dependent, unless it is dead.
func (c *checker) checkParentRan(dependent, parent *task, sameValue []*task) {
	seen := parent.superseded
	if seen == nil || parent.spec().Key == "" || parent.mayDie() != never || c.mayVanish(dependent) != never {
		return
	}
	// The parent was still there when its heir was sent, and when each acknowledged request about it was.
	var alive int64
	if i := slices.IndexFunc(sameValue, func(o *task) bool { return o.id == seen.Into }); i >= 0 {
		alive = sameValue[i].spec().Start
	}
	for _, l := range parent.leases {
		alive = max(alive, l.Start)
	}
	for _, r := range parent.results(func(r *Record) bool { return r.Outcome == OK }) {
		alive = max(alive, r.Start)
	}
	if dependent.existed() < alive {
		c.violate(BadSupersede, parent.id, "%s, but not before %s, and task %s had been waiting for it since %s",
			c.tell(seen), c.at(alive), dependent.id, c.at(dependent.existed()))
	}
}
