package switchyard

import (
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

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
)

var attemptOutcomes = map[v1.Attempt_Outcome]AttemptOutcome{
	v1.Attempt_OUTCOME_RUNNING: AttemptRunning, v1.Attempt_OUTCOME_FAILED: AttemptFailed, v1.Attempt_OUTCOME_LEASE_EXPIRED: AttemptLeaseExpired,
	v1.Attempt_OUTCOME_COMPLETED: AttemptCompleted,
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
