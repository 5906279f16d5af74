package bulkrules

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Neither a move nor a delay stops a time to live, and a delay also holds up the tasks that wait for the delayed one. It skips
// a task if it can see that one of them would expire. For the rest there is a warning; see Risks.

// groupLookahead limits how many later tasks of a group are checked. If they share a time to live, the first is enough.
const groupLookahead = 32

// outlasts reports whether a task expires before the delay is over, unless it starts.
func (p *Plan) outlasts(f *rows.Found) bool {
	return f.Body.ExpiresAt != 0 && p.At >= f.Body.ExpiresAt && !f.Started()
}

func inGroup(f *rows.Found) bool {
	return f.Constraints.GetKey() != "" && f.Constraints.Lane == rows.GroupLane
}

// expiresBehind reports whether delaying a task would let one of the next tasks of its group expire.
func (r *reader) expiresBehind(f *rows.Found) (bool, error) {
	if !inGroup(f) {
		return false, nil
	}
	if r.expiring == nil {
		some, err := rows.ExpiriesBy(r.v, r.uid, r.At)
		if err != nil {
			return false, err
		}
		r.expiring, r.deadlines = map[routing.TaskID]bool{}, some
	}
	if !r.deadlines {
		return false, nil
	}
	ids, err := rows.Behind(r.v, r.uid, f.Constraints.Key, f.Seq, groupLookahead)
	if err != nil {
		return false, err
	}
	for _, id := range ids {
		expires, known := r.expiring[id]
		if !known {
			later, ok, err := rows.FindTask(r.v, r.uid, id)
			if err != nil {
				return false, err
			}
			expires = ok && !later.Gone && r.outlasts(&later)
			r.expiring[id], r.rows, r.read = expires, r.rows+1, r.read+later.Size
		}
		if expires {
			return true, nil
		}
	}
	return false, nil
}

// CanRisk reports whether Risks can be true for any tasks of a partition.
func (p *Plan) CanRisk(v rows.View, uid uint64) (bool, error) {
	if p.Action == Move {
		return rows.HasExpiries(v, uid)
	}
	if some, err := rows.ExpiriesBy(v, uid, p.At); some || err != nil {
		return some, err
	}
	return rows.HasWatches(v, uid, 0, rows.SeqEnd)
}

// Risks reports whether moving the tasks of a page takes a deadline along, or whether delaying them may let a task expire that
// Read has not looked at.
func (p *Plan) Risks(v rows.View, uid uint64, tasks []rows.Found) (bool, error) {
	if p.Action == Move {
		return slices.ContainsFunc(tasks, func(f rows.Found) bool { return f.Body.ExpiresAt != 0 && !f.Started() }), nil
	}
	deadlines, err := rows.ExpiriesBy(v, uid, p.At)
	if err != nil {
		return false, err
	}
	// Most partitions have no dependents, which saves a read for each task.
	watches, err := rows.HasWatches(v, uid, 0, rows.SeqEnd)
	if err != nil {
		return false, err
	}
	for i := range tasks {
		f := &tasks[i]
		// The later tasks of a group are held up too, and so are their dependents.
		end := f.Seq + 1
		if inGroup(f) {
			end = rows.SeqEnd
		}
		// Dependents can be in any queue, so their deadlines are not known here.
		if watches {
			if some, err := rows.HasWatches(v, uid, f.Seq, end); some || err != nil {
				return some, err
			}
		}
		// A task that is to run again waits until the one that has started is done.
		if deadlines && f.Constraints.GetUnique() != "" && f.Started() {
			return true, nil
		}
		if deadlines && inGroup(f) {
			if ids, err := rows.Behind(v, uid, f.Constraints.Key, f.Seq, groupLookahead+1); len(ids) > groupLookahead || err != nil {
				return err == nil, err
			}
		}
	}
	return false, nil
}
