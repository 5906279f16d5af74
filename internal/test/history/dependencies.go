package history

import "slices"

// checkDependencies looks for tasks that did not wait for others, and for those that died although none of these failed.
func (c *checker) checkDependencies(tasks []*task) {
	// What is wrong in other queues is reported when they are checked.
	others := newChecker(c.Options)
	all := append(others.group(c.Others), tasks...)
	byID := groupBy(all, func(s *Record) string { return s.Task })
	members := groupBy(all, func(s *Record) string { return s.Batch })
	byValue := groupBy(all, uniqueName)
	own := groupBy(tasks, func(s *Record) string { return s.Task })
	for _, t := range tasks {
		spec := t.spec()
		if len(spec.After) == 0 && spec.BatchSize == 0 {
			continue
		}
		innocent := true
		// reached returns the earliest moment at which n of the awaited tasks can have ended as t needs them to.
		reached := func(n int, awaited []*task) int64 {
			ends := []int64{0}
			for _, o := range awaited {
				end, failed := never, never
				for _, s := range o.successors(byValue[uniqueName(o.spec())]) {
					end = min(end, s.mayComplete())
					failed = min(failed, c.mayFail(s), others.mayFail(s))
				}
				if spec.IgnoresFailures {
					end = min(end, failed)
				} else if failed != never {
					innocent = false
				}
				ends = append(ends, end)
			}
			if n >= len(ends) {
				return never
			}
			slices.Sort(ends)
			return ends[n]
		}
		ready := reached(max(spec.BatchSize, 0), members[t.id])
		for _, id := range spec.After {
			ready = max(ready, reached(1, byID[id]))
			ordered := c.OthersOrdered
			if own[id] != nil {
				ordered = c.Ordered
			}
			if ordered && byID[id] != nil {
				parent := byID[id][0]
				c.checkParentRan(t, parent, byValue[uniqueName(parent.spec())])
			}
		}
		for _, l := range t.leases {
			c.report.Dependent++
			// A redrive lets a task run in spite of the failure that killed it.
			if l.End < ready && (innocent || !c.redrivenBetween(spec.Start, l.End)) {
				c.violate(BeforeDependency, t.id, "%s; what it waits for did not end before %s", c.tell(l.Record), c.at(ready))
			}
		}
		if dead := find(t.left, func(r *Record) bool { return r.Dead }); dead != nil && innocent && len(t.leases) == 0 {
			c.violate(Lost, t.id, "%s; it never ran, although no dependency can have made it fail", c.tell(dead))
		}
	}
}
