package console

import (
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/runview"
)

// shownEntries is how many of a stream's last entries a task's page asks for.
const shownEntries = 1000

// shownStream is a part of a task's stream. If it has no passages, Problem can say why.
type shownStream struct {
	*v1.StreamSummary
	Passages []runview.Passage
	// From and To are the numbers of the first and the last entry that are shown.
	From, To int64
	Problem  string
}

func (r *request) readStreams(t *v1.Task) (all []shownStream) {
	for _, summary := range t.GetRun().GetStreams() {
		shown := shownStream{StreamSummary: summary}
		if r.May("payloads", t.GetQueue()) {
			r.readStream(t, &shown)
		}
		all = append(all, shown)
	}
	return all
}

func (r *request) readStream(t *v1.Task, s *shownStream) {
	req := &v1.ReadStreamRequest{Namespace: r.Namespace, Queue: t.GetQueue(), Id: t.GetId(), Key: t.GetKey(), Stream: s.GetName(), Cursor: -shownEntries}
	resp, err := r.steps.ReadStream(r.ctx, req)
	if err != nil {
		s.Problem = reason.From(err).Message()
		return
	}
	if entries := resp.GetEntries(); len(entries) > 0 {
		s.Passages = runview.Passages(entries)
		s.From = entries[0].GetNumber()
		s.To = resp.GetCursor()
	}
}
