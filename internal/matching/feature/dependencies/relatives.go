package dependencies

import (
	"cmp"
	"fmt"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

const (
	// maxRelatives is the length of each list of relatives, and maxEdges how many rows are searched for members that have not ended.
	maxRelatives = 100
	maxEdges     = 10_000
)

// Relatives returns the parents, members and dependents of a task, as far as its partition still knows them.
func Relatives(v rows.View, uid uint64, f *rows.Found) (*v1.Relatives, error) {
	all := &v1.Relatives{Parents: convert.ParentsProto(&f.Body)}
	// Each list gets one more than it keeps, to tell whether there are more.
	add := func(list *[]*v1.TaskRef, a rows.Address) bool {
		if len(*list) <= maxRelatives {
			*list = append(*list, &v1.TaskRef{Id: a.ID.String(), Queue: a.Queue})
		}
		return len(*list) <= maxRelatives
	}
	var ended []*v1.TaskRef
	listed := all.Parents != nil
	left := maxEdges
	err := cmp.Or(
		rows.Each(v, uid, &rows.Edge{Seq: f.Seq}, &rows.Edge{Seq: f.Seq + 1}, func(e *rows.Edge) bool {
			left--
			switch {
			case e.Done:
				add(&ended, e.Parent)
			case e.Joins > 0:
				return add(&all.Members, e.Parent)
			case !listed:
				add(&all.Parents, e.Parent)
			}
			return left > 0
		}),
		rows.Each(v, uid, &rows.Watch{Seq: f.Seq}, &rows.Watch{Seq: f.Seq + 1}, func(w *rows.Watch) bool { return add(&all.Dependents, w.Dependent) }),
		rows.Each(v, uid, &rows.ResultReader{Seq: f.Seq}, &rows.ResultReader{Seq: f.Seq + 1}, func(r *rows.ResultReader) bool { return add(&all.Dependents, r.Dependent) }),
	)
	all.Members = append(all.Members, ended...)
	for _, list := range []*[]*v1.TaskRef{&all.Parents, &all.Members, &all.Dependents} {
		if len(*list) > maxRelatives {
			*list = (*list)[:maxRelatives]
			all.More = true
		}
	}
	return all, err
}

// DescribeProgress gives a task the progress of the members of its batch or of several parents, while it waits for them.
func DescribeProgress(v rows.View, uid uint64, f *rows.Found, t *v1.Task) error {
	if !f.Blocked() {
		return nil
	}
	w := &rows.Wait{Seq: f.Seq}
	if _, err := rows.Get(v, uid, w); err != nil {
		return err
	}
	what := "members"
	if !w.Batch {
		// SDKs make the members of a small batch the parents of its final task, so that it can read their results.
		n := int64(len(convert.ParentsProto(&f.Body)))
		if n < 2 {
			return nil
		}
		what = "parents"
		w.Size = n
		w.Done = max(n-w.Open, 0)
	}
	// No time is stored. This one grows with each member, and stays before the task's own reports.
	t.Progress = &v1.Progress{Text: fmt.Sprintf("%d of %d %s", w.Done, max(w.Size, w.Joined), what), UpdatedAt: convert.Timestamp(f.AddedAt + w.Done*int64(time.Microsecond))}
	if w.Size > 0 {
		t.Progress.Fraction = new(min(float64(w.Done)/float64(w.Size), 1))
	}
	return nil
}
