package forecast

import (
	"cmp"
	"slices"
)

// Deadline represents Count ready tasks that expire after In seconds. Place is their position in the start order, from 1.
type Deadline struct{ Count, Place, In float64 }

// keepDeadlines merges the deadlines into groups that need a similar pace. The most pressing one stands for each.
func (r *reader) keepDeadlines() {
	all := r.survey.Deadlines
	slices.SortFunc(all, func(a, b Deadline) int { return cmp.Compare(b.Place/b.In, a.Place/a.In) })
	r.survey.Deadlines = nil
	for group := range slices.Chunk(all, len(all)/keptGroups+1) {
		d := group[0]
		for _, other := range group[1:] {
			d.Count += other.Count
		}
		r.survey.Deadlines = append(r.survey.Deadlines, d)
	}
}

// Deadlines returns the deadlines of all partitions, with places in the whole queue. The scene must have no task.
func (sc *Scene) Deadlines() (all []Deadline) {
	ready := make([]float64, len(sc.surveys))
	for n, s := range sc.surveys {
		for i := range s.Streams {
			ready[n] += s.Streams[i].count()
		}
	}
	for n, s := range sc.surveys {
		scale := sc.standsFor(n)
		for _, d := range s.Deadlines {
			// Polls visit the partitions in turn, so by then each has handed out as many tasks, if it has them.
			var place float64
			for _, has := range ready {
				place += min(has, d.Place)
			}
			all = append(all, Deadline{d.Count * scale, place * scale, d.In})
		}
	}
	return all
}
