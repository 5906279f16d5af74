package lag

import "github.com/switchyard-dev/switchyard/internal/diagnose/finding"

// Problem is a kind of trouble that somebody should hear of. Unlike a Cause, it stays the same while the trouble develops, and
// a queue can have several. The values are part of the API and never change.
type Problem string

// The problems of queues; see docs/alerts.md.
const (
	ProblemNoWorkers      Problem = "queue_no_workers"
	ProblemBehind         Problem = "queue_behind"
	ProblemFailing        Problem = "queue_failing"
	ProblemStalled        Problem = "queue_stalled"
	ProblemUnhandledKind  Problem = "queue_unhandled_kind"
	ProblemSilentWorkers  Problem = "queue_silent_workers"
	ProblemDeadTasks      Problem = "queue_dead_tasks"
	ProblemBreakerStopped Problem = "queue_breaker_stopped"
	ProblemLimitMissing   Problem = "queue_limit_missing"
)

// SuspectedLimit is no problem, and raises no alert. It asks the caller to look at the queue's limit with LimitProblem.
const SuspectedLimit Problem = "suspected_limit"

// Symptom is a problem with the finding that shows it.
type Symptom struct {
	Problem Problem
	Finding finding.Finding
}

// Symptoms returns the problems in a verdict. ProblemBehind is among them as soon as tasks wait, since callers differ in
// how long is too long. ProblemDeadTasks needs no verdict, and is left to them too.
func Symptoms(s *State, e *Explanation) (all []Symptom) {
	if s.Paused || e.Cause == DeadLetters {
		return nil
	}
	if s.Waiting() {
		all = append(all, Symptom{ProblemBehind, e.Findings[0]})
	}
	if s.Waiting() && s.Workers == 0 {
		all = append(all, Symptom{ProblemNoWorkers, finding.Finding{Cause: finding.NoWorkers}})
	}
	switch t := e.Trouble; {
	case e.Cause == BackingOff && e.PutBack:
		// A worker releases the task that makes it back off. If that goes on for long, the queue is behind.
	case t != nil && (t.Cause == finding.AttemptsFailing || t.Cause == finding.AttemptsReleased):
		all = append(all, Symptom{ProblemFailing, *t})
	case t != nil:
		all = append(all, Symptom{ProblemStalled, *t})
	case e.Cause == Blocked:
		all = append(all, Symptom{ProblemStalled, e.Findings[0]})
	}
	// A partition that has never had an answer from its limit does not count as rate limited.
	if s.Recent.Completed == 0 && e.Cause != BackingOff && (s.RateLimited || (s.Waiting() && s.Free > 0)) {
		all = append(all, Symptom{SuspectedLimit, finding.Finding{Cause: finding.Throttled}})
	}
	if len(s.Unhandled) > 0 {
		k := s.Unhandled[0]
		all = append(all, Symptom{ProblemUnhandledKind, finding.Finding{Cause: finding.NoHandler, Name: k.Kind, Tasks: k.Tasks, AtLeast: true}})
	}
	if s.Silent.Tasks > 0 {
		all = append(all, Symptom{ProblemSilentWorkers, s.Silent.Finding()})
	}
	return all
}

// QueueProblem is a problem of one queue, in words. Nodes send it to each other, so fields may only be added.
type QueueProblem struct {
	Problem   Problem `json:"problem"`
	Namespace string  `json:"namespace"`
	Queue     string  `json:"queue"`
	Summary   string  `json:"summary"`
	// Secondary says that it follows from another problem, or has yet to be confirmed.
	Secondary bool `json:"secondary,omitempty"`
	// Estimated says that it rests on held tasks, which may as well be sleeping.
	Estimated bool `json:"-"`
}

// QueueProblems has the problems of all queues.
type QueueProblems struct {
	Found []QueueProblem `json:"found,omitempty"`
	// Partial has the problems that more queues have than are listed.
	Partial []Problem `json:"partial,omitempty"`
}
