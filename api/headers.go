package api

// Headers that a task gets when it is moved to another queue, such as a dead-letter queue.
const (
	// HeaderOriginQueue is the queue that the task came from. Later moves replace it only if the task has failed
	// meanwhile; for a dead letter, only if it moves on to another dead-letter queue.
	HeaderOriginQueue = "switchyard-origin-queue"
	// HeaderOriginID is its id there. It differs from the present one only if another task here had that id.
	HeaderOriginID = "switchyard-origin-id"
	// HeaderOriginUnique records its unique value there, which applies again wherever the task is redriven or moved to.
	// Its form may change.
	HeaderOriginUnique = "switchyard-origin-unique"
	// HeaderAttempts is how many attempts it had there.
	HeaderAttempts = "switchyard-attempts"
	// HeaderLastError is the error of the last one.
	HeaderLastError = "switchyard-last-error"
	// HeaderErrorType is the type of that error, if its worker has reported one.
	HeaderErrorType = "switchyard-error-type"
	// HeaderDeadLetter is "true" while the task is in a dead-letter queue. A redrive out of that queue removes it.
	// Only the server can set it: it is left out of tasks that are added.
	HeaderDeadLetter = "switchyard-dead-letter"
	// HeaderParentsLost is "true" if the task has waited for others in a queue that it has left.
	HeaderParentsLost = "switchyard-parents-lost"
)

// DependencyFailed begins the last error of a task that died because a dependency failed. A worker's error can begin the
// same way, so programs should check the cause in Task.death instead.
const DependencyFailed = "dependency failed"

// HeaderFailure tells a failure handler about the task that has failed. It has a switchyard.v1.FailedTask as JSON.
const HeaderFailure = "switchyard-failure"

// The values of FailedTask.cause.
const (
	CauseFailed           = "failed"
	CauseDependencyFailed = "dependency_failed"
	CauseExpired          = "expired"
	CauseCancelled        = "cancelled"
)
