package switchyard

import (
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// ResultState says whether a completed task has a result. It is empty if the
// task is not completed, or if its handler gave no result.
type ResultState string

// The states of a result.
const (
	ResultKept ResultState = "kept"
	// ResultExpired means that the time of Task.KeepResult is over.
	ResultExpired ResultState = "expired"
	// ResultWithheld means that the caller lacks the right "payloads".
	ResultWithheld ResultState = "withheld"
)

var resultStates = map[v1.ResultState]ResultState{
	v1.ResultState_RESULT_STATE_KEPT: ResultKept, v1.ResultState_RESULT_STATE_EXPIRED: ResultExpired, v1.ResultState_RESULT_STATE_WITHHELD: ResultWithheld,
}

// UnknownFraction is the Fraction of a handler that cannot tell how far it has come.
const UnknownFraction = -1

// Progress says how far an attempt has come. See Job.SetProgress.
type Progress struct {
	// Fraction is 0 to 1, or UnknownFraction.
	Fraction  float64
	Text      string
	UpdatedAt time.Time
}

func progressOf(p *v1.Progress) *Progress {
	if p == nil {
		return nil
	}
	out := &Progress{UnknownFraction, p.GetText(), timeOf(p.GetUpdatedAt())}
	if p.Fraction != nil {
		out.Fraction = *p.Fraction
	}
	return out
}

// DoNotKeep is the Task.KeepCompleted of a task that is not kept, whatever its
// queue says.
const DoNotKeep time.Duration = -1

func keepProto(d time.Duration) *durationpb.Duration {
	if d == DoNotKeep {
		return durationpb.New(0)
	}
	return wire.Duration(d)
}

func keepOf(d *durationpb.Duration) time.Duration {
	if d != nil && d.AsDuration() == 0 {
		return DoNotKeep
	}
	return d.AsDuration()
}

// AttemptOutcome says how an attempt has ended.
type AttemptOutcome string

// The outcomes of an attempt.
const (
	// AttemptRunning means that a worker holds the task.
	AttemptRunning AttemptOutcome = "running"
	// AttemptFailed means that the worker has reported an error.
	AttemptFailed AttemptOutcome = "failed"
	// AttemptLeaseExpired means that the worker did not answer in time.
	AttemptLeaseExpired AttemptOutcome = "lease_expired"
	// AttemptCompleted is the last attempt of a completed task that is kept.
	AttemptCompleted AttemptOutcome = "completed"
	// AttemptCancelled means that the task was cancelled while it ran, and is kept.
	AttemptCancelled AttemptOutcome = "cancelled"
)

var attemptOutcomes = map[v1.Attempt_Outcome]AttemptOutcome{
	v1.Attempt_OUTCOME_RUNNING: AttemptRunning, v1.Attempt_OUTCOME_FAILED: AttemptFailed, v1.Attempt_OUTCOME_LEASE_EXPIRED: AttemptLeaseExpired,
	v1.Attempt_OUTCOME_COMPLETED: AttemptCompleted, v1.Attempt_OUTCOME_CANCELLED: AttemptCancelled,
}

// Attempt is one attempt of a worker at a task.
type Attempt struct {
	// Number starts at 1.
	Number int
	// StartedAt and EndedAt are by the server's clock. EndedAt is zero while the
	// attempt is running.
	StartedAt, EndedAt time.Time
	Worker             string
	Outcome            AttemptOutcome
	// Error is cut to 512 bytes, except for that of the last failure.
	Error string
	// ErrorType is the Type of its Failure, and WorkerVersion the version of Worker.
	ErrorType, WorkerVersion string
}

func attemptsOf(all []*v1.Attempt) (attempts []Attempt) {
	for _, a := range all {
		attempts = append(attempts, Attempt{Number: int(a.GetNumber()), StartedAt: timeOf(a.GetStartedAt()), EndedAt: timeOf(a.GetEndedAt()),
			Worker: a.GetWorkerIdentity(), Outcome: attemptOutcomes[a.GetOutcome()], Error: a.GetError(),
			ErrorType: a.GetErrorType(), WorkerVersion: a.GetWorkerVersion()})
	}
	return attempts
}
