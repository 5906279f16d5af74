package bulkrules

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A release that selects one leased task of a group takes back all of them. The partition does that, since only it knows
// the leases at the moment of the write. This file keeps the counts right.

// Passed counts the pending tasks among ids as examined. They have been taken back with their groups, and would otherwise
// be met again, and skipped for not being leased.
func (p *Page) Passed(ids map[routing.TaskID]bool) {
	if len(ids) == 0 {
		return
	}
	var rest []byte
	for id := range slices.Chunk([]byte(p.Part.Pending), idSize) {
		if len(id) == idSize && ids[routing.TaskID(id)] {
			p.Part.Examined++
		} else {
			rest = append(rest, id...)
		}
	}
	p.Part.Pending = string(rest)
}

// wouldChange returns how many tasks a dry run counts for one that it would change. The leases of a group count at the
// first of them that is selected, which makes the sum independent of where pages end.
func (r *reader) wouldChange(f *rows.Found) (n int64, err error) {
	if r.Action != Release || !r.Ordered || f.Constraints.GetKey() == "" {
		return 1, nil
	}
	if r.runs == nil {
		if r.runs, err = rows.LeasedByKey(r.v, r.uid); err != nil {
			return 0, err
		}
	}
	run := r.runs[f.Constraints.Key]
	for _, id := range slices.Backward(run[:max(slices.Index(run, f.ID), 0)]) {
		if selected, err := r.selectsID(id); selected || err != nil {
			return 0, err
		}
	}
	return int64(len(run)), nil
}

// selectsID is selects for a task id.
func (r *reader) selectsID(id routing.TaskID) (bool, error) {
	if len(r.IDs) > 0 && r.named == nil {
		all, err := r.namedTasks()
		if err != nil {
			return false, err
		}
		r.named = map[routing.TaskID]bool{}
		for _, t := range all {
			r.named[t.id] = true
		}
	}
	if len(r.IDs) > 0 && !r.named[id] {
		return false, nil
	}
	f, ok, err := rows.FindTask(r.v, r.uid, id)
	if !ok || err != nil {
		return false, err
	}
	if err := r.readErrorType(r.v, &f); err != nil {
		return false, err
	}
	verdict, err := r.match(&f)
	return verdict == search.Match, err
}
