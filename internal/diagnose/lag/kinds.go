package lag

import "github.com/switchyard-dev/switchyard/internal/diagnose/finding"

// KindCount is a lower bound of the ready tasks of a kind.
type KindCount struct {
	Kind  string
	Tasks int64
}

// refused reports whether workers are idle because most of the waiting tasks are of kinds that they do not take.
func (q *queue) refused() bool {
	var n int64
	for _, k := range q.Unhandled {
		n += k.Tasks
	}
	return q.Free > 0 && 2*n > q.Lingering
}

func (q *queue) noHandler(k KindCount) finding.Finding {
	return finding.Finding{
		Cause: finding.NoHandler, Name: k.Kind, Tasks: k.Tasks, AtLeast: q.Ready > q.Lingering,
		Remedies: []finding.Remedy{{Action: finding.AddHandler}},
	}
}

// judgeKinds reports the kinds that no worker takes, except the one that is reported as the cause.
func (q *queue) judgeKinds() {
	for i, k := range q.Unhandled {
		if i > 0 || q.Cause != NoWorkerOfKind {
			q.report(q.noHandler(k))
		}
		// Their tasks stay, however fast the others complete.
		q.DoneIn = 0
	}
}
