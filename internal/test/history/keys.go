package history

import (
	"cmp"
	"slices"
)

// checkKeys applies the concurrency limits of the queue, and its order.
func (c *checker) checkKeys(tasks []*task) {
	c.checkLimit(tasks, c.Concurrency, "the queue")
	for key, group := range groupBy(tasks, func(s *Record) string { return s.Key }) {
		c.checkLimit(group, c.KeyConcurrency, "key "+key)
		if c.Ordered {
			c.checkOrder(group)
		}
	}
}

// checkLimit looks for a moment at which more than limit tasks were leased. A lease counts only while it certainly
// held: from the answer of its poll until anything was sent that could end it, or until its deadline.
func (c *checker) checkLimit(tasks []*task, limit int, of string) {
	if limit == 0 {
		return
	}
	type span struct {
		*lease
		until int64
	}
	var spans, open []span
	for _, t := range tasks {
		for _, l := range t.leases {
			until := min(max(l.earliestEnd(), 0)-c.slack, firstSent(l.ends), firstSent(t.cancels), firstSent(c.whole[Drop]))
			if until > l.End {
				spans = append(spans, span{l, until})
			}
		}
	}
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.End, b.End) })
	for _, s := range spans {
		open = append(slices.DeleteFunc(open, func(o span) bool { return o.until <= s.End }), s)
		if len(open) == limit {
			c.report.AtLimit++
		} else if len(open) > limit {
			c.violate(OverLimit, s.Task, "%s; %s then had %d leases, the oldest for task %s, and its limit is %d", c.tell(s.Record), of, len(open), open[0].Task, limit)
		}
	}
}

// checkOrder looks for a task that was delivered before an earlier one of its group could have ended.
func (c *checker) checkOrder(group []*task) {
	for _, a := range group {
		first, existed := a.spec(), a.existed()
		gone := min(a.mayComplete(), c.mayVanish(a))
		if c.SkipDead {
			gone = min(gone, a.mayDie())
		}
		for _, b := range group {
			// Concurrent adds have no order. Those of one request have, even if it had to be repeated.
			second := b.spec()
			earlier := existed < second.Start || existed != never && sameRequest(first, second) && first.Position < second.Position
			for _, l := range b.leases {
				// One poll may bring several tasks of a group.
				ahead := func(m *lease) bool { return sameRequest(m.Record, l.Record) && m.Position < l.Position }
				if earlier && l.End < gone && !slices.ContainsFunc(a.leases, ahead) {
					c.violate(Overtook, b.id, "%s; the earlier task %s did not end before %s", c.tell(l.Record), a.id, c.at(gone))
				}
			}
		}
	}
}
