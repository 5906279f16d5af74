package browser

import "testing"

// encode starts a task of films that will be kept, and reports its progress. All texts that users choose end with suffix.
func (s *scene) encode(suffix string) Lease {
	s.t.Helper()
	s.add("films", Object{"kind": "encode", "json": Object{"title": "Metropolis" + suffix}, "keepCompleted": "86400s", "timeout": "3600s", "leaseTime": "3600s"}, 1)
	var polled struct{ Tasks []Lease }
	s.must(s.Call(s.t.Context(), "/queues/films/tasks:poll", Object{"identity": "encoder-1", "workerVersion": "2" + suffix, "maxTasks": 1}, &polled))
	s.report(polled.Tasks[0], 0.25, "reel 1 of 4"+suffix)
	return polled.Tasks[0]
}

func (s *scene) report(l Lease, fraction float64, text string) {
	s.t.Helper()
	report := Object{"leaseToken": l.LeaseToken, "progress": Object{"fraction": fraction, "text": text}, "checkpoint": Object{"json": Object{"at": text}}}
	s.must(s.Call(s.t.Context(), "/queues/films/tasks:progress", Object{"reports": []Object{report}}, nil))
}

func (s *scene) finish(l Lease, suffix string) {
	s.t.Helper()
	result := Object{"json": Object{"file": "film.mp4" + suffix}}
	s.must(s.Call(s.t.Context(), "/queues/films/tasks:complete", Object{"leaseTokens": []string{l.LeaseToken}, "results": []Object{result}}, nil))
}

func TestTask_isWatchedUntilItsResultAndRunAgain(t *testing.T) {
	s := start(t)
	l := s.encode("")
	s.Open("/task?queue=films&id=" + l.ID)
	s.See("25 % reel 1 of 4")
	s.report(l, 0.75, "reel 3 of 4")
	until[bool](s.Tab, "the bar moves", `() => document.querySelector("progress").value == .75 || null`)
	s.finish(l, "")
	s.See("film.mp4")
	s.Press("Run again")
	s.Press("Run it again")
	s.See("Added this copy of the task.")
	s.expect("films", counts{Ready: 1})
}
