package runview

import (
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Timeline has the entries of a journal in their order, with children below their gathers.
type Timeline struct {
	// Set Now and Stopped before Add. Stopped says that the task is dead or has ended.
	Now     time.Time
	Stopped bool
	Entries []*Entry
	// Failed is the last step that has failed for good, or nil.
	Failed *v1.Step
}

// Add appends the next entry of the journal.
func (t *Timeline) Add(s *v1.Step) *Entry {
	e := newEntry(s, t.Stopped, t.Now)
	if e.Child() && len(t.Entries) > 0 {
		gather := t.Entries[len(t.Entries)-1]
		at, _ := slices.BinarySearchFunc(gather.Children, e.rank()+1, func(other *Entry, rank int) int { return other.rank() - rank })
		gather.Children = slices.Insert(gather.Children, at, e)
		return e
	}
	t.Entries = append(t.Entries, e)
	if e.state == v1.StepState_STEP_STATE_FAILED {
		t.Failed = s
	}
	return e
}

func (e *Entry) rank() int {
	return slices.Index([]v1.StepState{v1.StepState_STEP_STATE_FAILED, v1.StepState_STEP_STATE_WAITING, v1.StepState_STEP_STATE_COMPLETED}, e.state)
}

// From returns the steps that a redrive from the named one discards, or nil if there is no such step.
func (t *Timeline) From(name string) (steps []*Entry) {
	for _, e := range t.Entries {
		if e.Step() && (steps != nil || e.Name == name) {
			steps = append(steps, e)
		}
	}
	return steps
}

// Row is a line of a table of entries.
type Row struct {
	*Entry
	// X and Width place its bar on the time axis, in percent.
	X, Width float64
	// Gather is set for a child that is shown below it. Unshown counts the children that would follow this one.
	Gather  *Entry
	Unshown int
}

const (
	// A table shows shownChildren of each gather, and fewer if all of them would be more than allChildren.
	shownChildren, allChildren = 8, 50
	// thinnest is the width of the bar of an instant.
	thinnest = 1.5
)

// Rows puts entries and their first children on one time axis, and also returns its length.
func Rows(entries []*Entry) (rows []Row, span time.Duration) {
	gathers := 0
	for _, e := range entries {
		gathers += min(len(e.Children), 1)
	}
	each := min(shownChildren, max(allChildren/max(gathers, 1), 1))
	for _, e := range entries {
		rows = append(rows, Row{Entry: e})
		for _, child := range e.Children[:min(len(e.Children), each)] {
			rows = append(rows, Row{Entry: child, Gather: e})
		}
		rows[len(rows)-1].Unshown = max(len(e.Children)-each, 0)
	}
	if len(rows) == 0 {
		return nil, 0
	}
	start := slices.MinFunc(rows, func(a, b Row) int { return a.Start.Compare(b.Start) }).Start
	span = slices.MaxFunc(rows, func(a, b Row) int { return a.End.Compare(b.End) }).End.Sub(start)
	scale := (100 - thinnest) / float64(max(span, 1))
	for i, r := range rows {
		rows[i].X = scale * float64(r.Start.Sub(start))
		rows[i].Width = thinnest + scale*float64(r.Took())
	}
	return rows, span
}
