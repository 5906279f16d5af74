package console

import (
	"html/template"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/console/show"
	diagnosis "github.com/switchyard-dev/switchyard/internal/diagnose/finding"
)

// failingShare is the share of failed attempts at which a number is highlighted.
const failingShare = 0.05

// hour has the minutes of a queue at their places on the time axis. Those without a record are nil.
type hour [show.Minutes]*v1.QueueMinute

func hourOf(minutes []*v1.QueueMinute, now time.Time) (h hour) {
	for _, m := range minutes {
		if ago := int(now.Sub(m.GetStart().AsTime()) / time.Minute); ago >= 0 && ago < len(h) {
			h[len(h)-1-ago] = m
		}
	}
	return h
}

// queueRow is what lists know about a queue.
type queueRow struct {
	Name string
	// Explanation is nil if the queue is unreachable, and Error then says why.
	Explanation *v1.QueueExplanation
	Error       string
	// Counts is nil if they are unknown.
	Counts *v1.QueueCounts
	// Record is nil if it is unknown. It says who has paused the queue.
	Record *v1.Queue
	hour   hour
}

// AwaitsMove reports whether the queue should stay paused until a move out of it has finished.
func (q queueRow) AwaitsMove() bool {
	return slices.ContainsFunc(q.Explanation.GetFindings(), func(f *v1.Finding) bool {
		return slices.ContainsFunc(f.GetRemedies(), func(m *v1.WaitReason_Remedy) bool { return m.GetAction() == string(diagnosis.AwaitMove) })
	})
}

func (r *request) rowsOf(list *v1.ListQueueHistoriesResponse) []queueRow {
	rows := make([]queueRow, len(list.GetQueues()))
	for i, e := range list.GetQueues() {
		rows[i] = queueRow{Name: e.GetQueue(), Explanation: e.GetExplanation(), Error: e.GetError(), hour: hourOf(e.GetMinutes(), r.Now)}
	}
	return rows
}

// Age is how long the oldest ready task has waited.
func (q queueRow) Age() time.Duration { return q.Explanation.GetBacklogAge().AsDuration() }

// Behind, Paused and Unattended say what the explanation has found.
func (q queueRow) Behind() bool     { return q.Explanation.GetBehind() }
func (q queueRow) Paused() bool     { return q.because(v1.QueueExplanation_CAUSE_PAUSED) }
func (q queueRow) Unattended() bool { return q.because(v1.QueueExplanation_CAUSE_NO_WORKERS) }

// Stuck reports whether tasks cannot end or start without somebody's help. Such a queue need not be behind, because only
// ready tasks count for that.
func (q queueRow) Stuck() bool {
	return q.because(v1.QueueExplanation_CAUSE_STALLED) || q.because(v1.QueueExplanation_CAUSE_BLOCKED)
}

// Losing reports whether tasks have lately expired in a queue that would otherwise seem to be on time.
func (q queueRow) Losing() bool { return q.because(v1.QueueExplanation_CAUSE_EXPIRED) }

// Unreached reports whether a partition of the queue has not answered.
func (q queueRow) Unreached() bool { return q.Explanation == nil }

// Limited reports whether a limit of the queue holds its tasks back.
func (q queueRow) Limited() bool {
	return q.because(v1.QueueExplanation_CAUSE_RATE_LIMIT) || q.because(v1.QueueExplanation_CAUSE_CONCURRENCY_LIMIT)
}

func (q queueRow) because(cause v1.QueueExplanation_Cause) bool {
	return q.Explanation.GetCause() == cause
}

// Level returns the level of the queue, or "" if all is well.
func (q queueRow) Level() string {
	switch {
	case q.Unreached():
		return "red"
	case q.Behind() && q.Age() > show.VeryLate:
		return "orange"
	case q.Behind(), q.Failing(), q.Stuck(), q.Losing():
		return "yellow"
	}
	return ""
}

// State returns the state of the queue in a word or two.
func (q queueRow) State() string {
	switch {
	case q.Unreached():
		return "Unreachable"
	case q.Paused():
		return "Paused"
	case q.Behind() && q.because(v1.QueueExplanation_CAUSE_RATE_LIMIT):
		return "Rate limited"
	case q.Behind():
		return "Behind"
	case q.Stuck():
		return "Stuck"
	case q.Failing():
		return "Failing"
	case q.Losing():
		return "Losing tasks"
	case q.Unattended():
		return "No workers"
	case q.because(v1.QueueExplanation_CAUSE_DEAD_LETTERS):
		return "Dead letters"
	}
	return "On time"
}

// Cause returns why tasks wait, to begin a sentence with.
func (q queueRow) Cause() string { return capital(q.Summary()) }

// Summary is the server's summary, with durations in the console's format.
func (q queueRow) Summary() string { return show.Spans(q.Explanation.GetSummary()) }

// onset says what happened when the queue fell behind, for the mark on a plot.
func (q queueRow) onset() string {
	switch q.Explanation.GetCause() {
	case v1.QueueExplanation_CAUSE_WORKERS_GONE:
		return "workers leave"
	case v1.QueueExplanation_CAUSE_SLOWER_TASKS:
		return "tasks slow down"
	case v1.QueueExplanation_CAUSE_MORE_ADDED:
		return "add rate rises"
	case v1.QueueExplanation_CAUSE_FAILURES:
		return "attempts fail"
	}
	return "falls behind"
}

// Waits returns the age for a table, and AgeClass the class that marks it.
func (q queueRow) Waits() string {
	if q.Explanation.GetReady() == 0 {
		return "–"
	}
	return show.Duration(q.Age())
}

func (q queueRow) AgeClass() string {
	if q.Paused() || q.because(v1.QueueExplanation_CAUSE_DEAD_LETTERS) {
		return ""
	}
	return ageClass(q.Age())
}

func ageClass(age time.Duration) string {
	switch {
	case age > show.VeryLate:
		return "t-bad"
	case age > show.Late:
		return "t-late"
	}
	return ""
}

// FailShare returns the share of the attempts that fail at present.
func (q queueRow) FailShare() float64 {
	if e := q.Explanation; e.GetFailRate() > 0 {
		return e.GetFailRate() / (e.GetFailRate() + e.GetCompleteRate())
	}
	return 0
}

// FailsOften reports whether that share deserves a look.
func (q queueRow) FailsOften() bool { return q.FailShare() >= failingShare }

// Failing reports whether the server has found failing attempts, even if no task waits because of them.
func (q queueRow) Failing() bool {
	return q.because(v1.QueueExplanation_CAUSE_FAILURES) ||
		slices.ContainsFunc(q.Explanation.GetFindings(), func(f *v1.Finding) bool { return f.GetCause() == string(diagnosis.AttemptsFailing) })
}

// Strip draws the age over the last hour.
func (q queueRow) Strip() template.HTML {
	var bars [show.Minutes]show.Bar
	for i, m := range q.hour {
		switch {
		case m == nil:
		case q.Paused() && m.GetStart().AsTime().Add(time.Minute).After(q.Record.GetPausedAt().AsTime()):
			bars[i] = show.Bar{Height: 1, Class: 'p'}
		case m.GetReady()+m.GetAdded()+m.GetCompleted()+m.GetFailed() > 0:
			bars[i] = show.AgeBar(m.GetBacklogAge().AsDuration())
		}
	}
	// The history lags by some seconds, and the newest bar must agree with the number beside it.
	if e := q.Explanation; q.Paused() {
		bars[len(bars)-1] = show.Bar{Height: 1, Class: 'p'}
	} else if e.GetReady() > 0 || e.GetAddRate()+e.GetCompleteRate() > 0 {
		bars[len(bars)-1] = show.AgeBar(q.Age())
	}
	return show.Strip("Oldest wait over the last hour, now "+show.Duration(q.Age()), bars[:])
}
