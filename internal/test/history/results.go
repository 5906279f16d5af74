package history

import "slices"

// checkResults asks whether the awaits of a task saw its result exactly from its completion on. The history must be
// shorter than the time for which results are kept.
func (c *checker) checkResults(t *task) {
	// proofs are the answers that show that the task is completed with a result.
	var completions, proofs []*Record
	for _, l := range t.leases {
		for _, r := range l.ends {
			if r.Op == Complete && r.Sum != 0 {
				if completions = append(completions, r); r.Outcome == OK {
					proofs = append(proofs, r)
				}
			}
		}
	}
	for _, a := range t.awaits {
		if a.Sum != 0 {
			c.report.Results++
			proofs = append(proofs, a)
		}
	}
	for _, a := range t.awaits {
		if a.Sum == 0 {
			if p := find(proofs, func(p *Record) bool { return p.End < a.Start }); p != nil && len(c.whole[Drop]) == 0 {
				c.violate(LostResult, t.id, "%s, after %s", c.tell(a), c.tell(p))
			}
			continue
		}
		other := find(proofs, func(p *Record) bool { return p.Sum != a.Sum })
		left := find(t.left, func(r *Record) bool { return r.Start > a.End })
		switch l := t.after(a.End); {
		case find(completions, func(r *Record) bool { return r.Sum == a.Sum && r.Start <= a.End }) == nil:
			c.violate(BadResult, t.id, "%s got the result %08x, which nobody had sent", c.tell(a), a.Sum)
		case other != nil:
			c.violate(BadResult, t.id, "%s and %s have different results", c.tell(a), c.tell(other))
		case l != nil:
			c.violate(BadResult, t.id, "%s, after %s had got a result", c.tell(l.Record), c.tell(a))
		case left != nil:
			c.violate(BadResult, t.id, "%s, after %s had got a result", c.tell(left), c.tell(a))
		}
	}
}

// checkCheckpoints asks whether each delivery came with a checkpoint that can have been the last.
func (c *checker) checkCheckpoints(t *task) {
	for _, l := range t.leases {
		// newer returns an acknowledged checkpoint between a moment and the delivery.
		newer := func(than int64) *Record {
			return find(t.checkpoints, func(r *Record) bool { return r.Outcome == OK && r.Start > than && r.End < l.Start })
		}
		if l.Resumes == 0 {
			if r := newer(0); r != nil {
				c.violate(BadCheckpoint, t.id, "%s had none, after %s", c.tell(l.Record), c.tell(r))
			}
			continue
		}
		c.report.Resumed++
		if !slices.ContainsFunc(t.checkpoints, func(r *Record) bool {
			return r.Sum == l.Resumes && r.Start <= l.End && (r.Outcome != OK || newer(r.End) == nil)
		}) {
			c.violate(BadCheckpoint, t.id, "%s had the checkpoint %08x, which was not the last", c.tell(l.Record), l.Resumes)
		}
	}
}
