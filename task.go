package switchyard

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
)

// Task is a task to add. Only Kind is required. Zero values select the settings
// of the queue.
type Task struct {
	// ID is a UUID, preferably of version 7. If it is empty, the client
	// generates one. A queue ignores a task whose ID was already added within
	// the last 10 minutes, so set the ID if your program might add the same
	// task twice.
	ID string
	// Kind selects the handler. It has 1 to 255 bytes.
	Kind string
	// Payload is not interpreted by the server. By default it can have up to 1
	// MiB.
	Payload []byte
	// JSON says that the payload is JSON, so that workers in other languages and
	// the console get it as such. NewTask and AddJSON set it.
	JSON bool
	// Headers are passed to the handler unchanged.
	Headers map[string]string
	// RunAt is the earliest time at which the task can start.
	RunAt time.Time
	// Delay is how long after its arrival at the server the task can start. It
	// does not depend on the clock of this process. If RunAt is set too, the
	// later time applies.
	Delay time.Duration
	// TTL drops the task if no worker has started it within this time.
	TTL time.Duration
	// MaxAttempts is the number of attempts after which the task becomes dead,
	// or UnlimitedAttempts.
	MaxAttempts int
	// Retry determines the pause between attempts. nil selects the policy of
	// the queue.
	Retry *RetryPolicy
	// LeaseTime is the lease time, unless the worker sets its own.
	LeaseTime time.Duration
	// Priority is 1 (first) to 5. The default is 3.
	Priority int
	// FairnessKey is the name of a customer or group, for example, with at most
	// 64 bytes. Tasks with the same priority but different keys take turns, so
	// a key with many tasks does not delay the others. All tasks without a key
	// are treated as having the same one.
	FairnessKey string
	// FairnessWeight is the share of the key relative to other keys. It is at
	// least 0.001. The default is 1.
	FairnessWeight float64

	// Key is what the task works on, such as a customer, with at most 255 bytes.
	// Tasks with the same key share the queue's KeyConcurrency. In an ordered
	// queue, they run one at a time, in the order in which they were added.
	Key string
	// Unique merges the task with another one that does the same work. See
	// KeepFirst, Replace, Debounce and RunAgain.
	Unique Unique
	// After holds the task until all of these are completed. There can be up to
	// 1000, and they must have been added before. See Refs.
	After []TaskRef
	// BatchSize makes this the final task of a batch: it is held until so many
	// members are completed. Add it before them. See also Client.NewBatch.
	BatchSize int
	// Batch makes the task a member of the batch with this final task.
	Batch TaskRef
	// IgnoreFailedDependencies lets the task run even if one that it waits for
	// becomes dead, is cancelled or expires. Otherwise it becomes dead too.
	IgnoreFailedDependencies bool

	// Timeout limits each attempt, from the start of its lease. The handler's
	// context then ends, and the attempt fails with the type FailureTimeout.
	Timeout time.Duration
	// KeepResult is how long the result is kept after the completion.
	KeepResult time.Duration
	// KeepCompleted is how long the whole task is kept after its completion, so
	// that it can be listed and run again, or DoNotKeep.
	KeepCompleted time.Duration
	// OnFailure is a task to add when this one becomes dead or expires.
	OnFailure *FailureHandler
	// ChildrenInherit gives the children of its steps, and theirs, its Priority and
	// its FairnessKey, unless they have their own.
	ChildrenInherit bool
	// Cost is what each delivery takes of the queue's limit. The task is refused if
	// it names a rate that the limit lacks, or more than that rate's amount.
	Cost Cost
}

// UnlimitedAttempts is the MaxAttempts of a task that is retried until it
// succeeds.
const UnlimitedAttempts = api.UnlimitedAttempts

// RetryPolicy determines how long a failed task waits for its next attempt. The
// pause after attempt n is InitialBackoff * Multiplier^(n-1), but at most
// MaxBackoff. The share Jitter of the pause is random. Zero values select the
// settings of the queue.
type RetryPolicy struct {
	InitialBackoff time.Duration
	MaxBackoff     time.Duration
	// Multiplier is at least 1.
	Multiplier float64
	// Jitter is 0 to 1. Use NoJitter for none.
	Jitter float64
	// NoBackoff makes a failed task ready again immediately. The other fields
	// must then be zero.
	NoBackoff bool
}

// NoJitter is the value of RetryPolicy.Jitter for pauses without a random part.
const NoJitter = -1

func (p *RetryPolicy) proto() *v1.RetryPolicy {
	if p == nil {
		return nil
	}
	out := &v1.RetryPolicy{
		InitialBackoff: wire.Duration(p.InitialBackoff),
		MaxBackoff:     wire.Duration(p.MaxBackoff),
		Multiplier:     p.Multiplier,
		NoBackoff:      p.NoBackoff,
	}
	if jitter := p.Jitter; jitter != 0 {
		if jitter == NoJitter {
			jitter = 0
		}
		out.Jitter = &jitter
	}
	return out
}

func retryPolicyOf(p *v1.RetryPolicy) *RetryPolicy {
	if p == nil {
		return nil
	}
	out := &RetryPolicy{
		InitialBackoff: p.GetInitialBackoff().AsDuration(),
		MaxBackoff:     p.GetMaxBackoff().AsDuration(),
		Multiplier:     p.GetMultiplier(),
		Jitter:         p.GetJitter(),
		NoBackoff:      p.GetNoBackoff(),
	}
	if p.Jitter != nil && p.GetJitter() == 0 {
		out.Jitter = NoJitter
	}
	return out
}

// AddResult is the result of adding a task.
type AddResult struct {
	// ID is the ID of the task. If the task had none, this is the generated
	// one. After a merge, it is the ID of the other task.
	ID string
	// AlreadyAdded reports that the queue already had the task.
	AlreadyAdded bool
	// Merged reports that no task was added, because another one has the same
	// unique value.
	Merged bool
	// Sequence grows with each task of a key, with gaps. It is 0 without a key.
	Sequence uint64
	// Warning says which part of a successful add could not be honoured, or is
	// empty. Its wording can change. The client logs each once for a queue.
	Warning string
	// Err is the reason why this task was not added, or nil.
	Err error

	queue, key string // for Ref
}

// TaskState is the state of a task.
type TaskState int

// The states of a task.
const (
	TaskUnknown TaskState = iota
	// TaskDelayed means that the task is waiting for its RunAt time.
	TaskDelayed
	// TaskReady means that the task is waiting for a worker.
	TaskReady
	// TaskLeased means that a worker holds the task.
	TaskLeased
	// TaskRetrying means that an attempt has failed and the task is waiting for
	// the next one.
	TaskRetrying
	// TaskDead means that the task has failed permanently. It is kept until it
	// is redriven, purged or cancelled.
	TaskDead
	// TaskCompleted means that a worker has completed the task.
	TaskCompleted
	// TaskCancelled means that Cancel or a purge removed the task.
	TaskCancelled
	// TaskExpired means that the task was dropped because its time to live
	// ended.
	TaskExpired
	// TaskHeld means that the task is waiting for other tasks; see HoldReason.
	TaskHeld
	// TaskMoved means that the task was dead and has moved to another queue.
	TaskMoved
	// TaskSuperseded means that another task with its unique value does its
	// work; see TaskInfo.SupersededBy.
	TaskSuperseded
)

var taskStateNames = [...]string{
	"unknown", "delayed", "ready", "leased", "retrying", "dead", "completed", "cancelled", "expired", "held", "moved", "superseded",
}

// String returns the state as one lower-case word.
func (s TaskState) String() string {
	if s < 0 || int(s) >= len(taskStateNames) {
		return taskStateNames[TaskUnknown]
	}
	return taskStateNames[s]
}

// taskStateOf relies on the numbers being those of the wire, which a test
// checks.
func taskStateOf(s v1.TaskState) TaskState {
	if s < 0 || int(s) >= len(taskStateNames) {
		return TaskUnknown
	}
	return TaskState(s)
}

// TaskInfo has all information that the server has about a task. Times that do
// not apply are zero.
type TaskInfo struct {
	ID, Namespace, Queue, Kind string
	Payload                    []byte
	Headers                    map[string]string
	State                      TaskState
	// Attempt is the number of the current or last attempt, or 0 before the
	// first one.
	Attempt, MaxAttempts int
	AddedAt              time.Time
	// RunAt is the earliest time of the next attempt, for delayed and retrying
	// tasks.
	RunAt time.Time
	// LeaseDeadline is the end of the lease, and Worker is the worker that
	// holds it, for leased tasks.
	LeaseDeadline time.Time
	Worker        string
	// LastError is the error of the last attempt, if it failed.
	LastError string
	// ErrorHeadline is LastError on one line and without its stack trace, as
	// lists and error groups show it. It is empty if the server is too old.
	ErrorHeadline string
	// DeadAt is the time at which the task became dead.
	DeadAt time.Time
	// ExpiresAt is the time at which the task is dropped if no worker has
	// started it.
	ExpiresAt time.Time
	// Priority is 1 to 5.
	Priority       int
	FairnessKey    string
	FairnessWeight float64
	// Key and Unique are the task's key and unique value. Sequence is as in
	// AddResult.
	Key, Unique string
	Sequence    uint64
	// HeldBy says what a held task is waiting for.
	HeldBy HoldReason
	// WaitingFor is the number of dependencies and batch members that have not
	// ended, or OpenBatch.
	WaitingFor int
	// BatchMembers is the number of members that have joined the batch of a
	// final task, including those that have ended.
	BatchMembers int
	// BlockedBy is the ID of the first task of the group that holds this one.
	BlockedBy string
	// SupersededBy is the ID of the task that stands for a superseded one.
	SupersededBy string
	// DeadLetterQueue is where a task that has died is moved.
	DeadLetterQueue string
	// Attempts are the last 10 attempts since the task was added or redriven, the
	// oldest first. Only Get sets them.
	Attempts []Attempt
	// EarlierAttempts are those from before a redrive or a step, which Attempts no
	// longer lists. With Redrives they are the last 100, the oldest first. Only Get
	// sets them.
	EarlierAttempts []Attempt
	Redrives        []PastRedrive
	// Death is set for a dead task, and for a dead letter that has not failed
	// in this queue. It is nil otherwise, and if the server is too old to say.
	Death *Death

	// Format is that of the payload.
	Format Format
	// Result is set for a completed task whose ResultState is ResultKept. Lists
	// have only the state.
	Result      Value
	ResultState ResultState
	// CompletedAt is set if the task or a result was kept. ResultKeptUntil and
	// KeptUntil are when they go.
	CompletedAt, ResultKeptUntil, KeptUntil time.Time
	// EndedAt is like CompletedAt, for any ending.
	EndedAt time.Time
	// Progress is the last report of a leased task, or counts the children or members
	// that a task waits for. Otherwise it is nil. Lists do not have it.
	Progress *Progress
	// Checkpoint is the last one. Only Get sets it.
	Checkpoint Value
	// Failure is LastError in parts, or nil if it has none. Lists do not have it.
	Failure *Failure
	// WorkerVersion is the version of Worker.
	WorkerVersion string
	// Timeout, KeepResult and KeepCompleted are the task's own settings. Only Get
	// sets them.
	Timeout, KeepResult, KeepCompleted time.Duration
	// OnFailure is its failure handler, or nil. Only Get sets it.
	OnFailure *FailureHandler
	// FailureHandler is the task that was added for its death, while it is dead or
	// waits for that task. FailedTask leads back from there.
	FailureHandler, FailedTask TaskRef
	// FailureHandled says that the caller of a dead task has gone on without it, or
	// that its failure handler has started. Only Get sets it.
	FailureHandled bool
	// Caller is the task whose step has started this one, if any.
	Caller TaskRef
	// WaitingAt is the step at which the task is suspended, until RunAt at the
	// latest. Only Get sets it.
	WaitingAt string
	// Step is the step at which the task waits, or has last failed.
	Step string
	// Cost is the one with which the task was added, without corrections.
	Cost Cost
	// ValueErr says why the client's codecs could not decode the payload, the result
	// or the checkpoint. Such a value is left out.
	ValueErr error `json:"-"`
}

// Death says where and why a task died.
type Death struct {
	// Queue is the queue in which it died. For a dead letter, it is empty
	// unless the caller may see payloads.
	Queue string
	// Attempts is the number of attempts that it had there.
	Attempts int
	Error    string
	Cause    DeathCause
	// Dependency is the task that failed, for DeathDependencyFailed, if it is
	// known.
	Dependency TaskRef
}

// DeathCause classifies a Death. Later versions may add causes.
type DeathCause string

// The causes of a death.
const (
	// DeathFailed means that the last attempt failed, or that the server could
	// not deliver or read the task.
	DeathFailed DeathCause = "failed"
	// DeathDependencyFailed means that a dependency died or was removed.
	DeathDependencyFailed DeathCause = "dependency_failed"
	// DeathExpired means that the time to live ended. Only a FailedTask has it.
	DeathExpired DeathCause = api.CauseExpired
	// DeathCancelled is only for a FailedTask too; see FailureHandler.OnCancel.
	DeathCancelled DeathCause = api.CauseCancelled
)

func deathOf(d *v1.Death) *Death {
	if d == nil {
		return nil
	}
	return &Death{
		Queue: d.GetQueue(), Attempts: int(d.GetAttempts()), Error: d.GetError(),
		Cause:      DeathCause(strings.ToLower(strings.TrimPrefix(d.GetCause().String(), "DEATH_CAUSE_"))),
		Dependency: TaskRef{ID: d.GetDependency().GetId(), Queue: d.GetDependency().GetQueue()},
	}
}

func taskInfoOf(t *v1.Task) *TaskInfo {
	return &TaskInfo{
		ID:            t.GetId(),
		Namespace:     t.GetNamespace(),
		Queue:         t.GetQueue(),
		Kind:          t.GetKind(),
		Payload:       t.GetPayload(),
		Headers:       t.GetHeaders(),
		State:         taskStateOf(t.GetState()),
		Attempt:       int(t.GetAttempt()),
		MaxAttempts:   int(t.GetMaxAttempts()),
		AddedAt:       timeOf(t.GetAddedAt()),
		RunAt:         timeOf(t.GetRunAt()),
		LeaseDeadline: timeOf(t.GetLeaseDeadline()),
		Worker:        t.GetWorkerIdentity(),
		LastError:     t.GetLastError(),
		ErrorHeadline: t.GetErrorHeadline(),
		DeadAt:        timeOf(t.GetDeadAt()),
		ExpiresAt:     timeOf(t.GetExpiresAt()),

		Priority:       int(t.GetPriority()),
		FairnessKey:    t.GetFairnessKey(),
		FairnessWeight: float64(t.GetFairnessWeight()),

		Key:          t.GetKey(),
		Unique:       t.GetUnique(),
		Sequence:     t.GetSequence(),
		SupersededBy: t.GetSupersededBy(), DeadLetterQueue: t.GetDeadLetterQueue(),
		HeldBy:     holdReasons[t.GetHeldBy()],
		WaitingFor: int(t.GetWaitingFor()), BatchMembers: int(t.GetBatchMembers()), BlockedBy: t.GetBlockedBy(),
		Attempts: attemptsOf(t.GetAttempts()), Death: deathOf(t.GetDeath()),

		Format: Format(t.GetPayloadFormat()), Result: valueOf(t.GetResult()), ResultState: resultStates[t.GetResultState()],
		CompletedAt: timeOf(t.GetCompletedAt()), ResultKeptUntil: timeOf(t.GetResultKeptUntil()), KeptUntil: timeOf(t.GetKeptUntil()),
		Progress: progressOf(t.GetProgress()), Checkpoint: valueOf(t.GetCheckpoint()), Failure: failureOf(t.GetErrorParts()),
		WorkerVersion: t.GetWorkerVersion(),
		Timeout:       t.GetTimeout().AsDuration(), KeepResult: t.GetKeepResult().AsDuration(), KeepCompleted: keepOf(t.GetKeepCompleted()),
		OnFailure: failureHandlerOf(t.GetOnFailure()), WaitingAt: t.GetRun().GetWaiting().GetName(), Step: t.GetStep(),
		Caller: taskRefOf(t.GetCaller()), FailureHandler: taskRefOf(t.GetFailureHandler()), FailedTask: taskRefOf(t.GetFailedTask()),
		FailureHandled: t.GetFailureHandled(), Cost: t.GetCost(),

		EndedAt:         timeOf(t.GetEndedAt()),
		EarlierAttempts: attemptsOf(t.GetEarlier().GetAttempts()),
		Redrives:        redrivesOf(t.GetEarlier()),
	}
}

func timeOf(t *timestamppb.Timestamp) time.Time {
	if t == nil {
		return time.Time{}
	}
	return t.AsTime()
}

// unlessZero returns the value of an optional field.
func unlessZero[T comparable](value T) *T {
	var zero T
	if value == zero {
		return nil
	}
	return new(value)
}

// taskOf reverses the encoding of a task, for the fields that a schedule can have.
func taskOf(t *v1.TaskSpec) Task {
	return Task{
		Kind: t.GetKind(), Payload: t.GetPayload(), Headers: t.GetHeaders(), TTL: t.GetTimeToLive().AsDuration(),
		MaxAttempts: int(t.GetMaxAttempts()), Retry: retryPolicyOf(t.GetRetry()), LeaseTime: t.GetLeaseTime().AsDuration(),
		Priority: int(t.GetPriority()), FairnessKey: t.GetFairnessKey(), FairnessWeight: float64(t.GetFairnessWeight()),
		Key: t.GetKey(), Unique: Unique{t.GetUnique()}, JSON: t.GetJsonBytes() || t.GetPayloadFormat() == v1.PayloadFormat_PAYLOAD_FORMAT_JSON,
		Timeout: t.GetTimeout().AsDuration(), KeepResult: t.GetKeepResult().AsDuration(), KeepCompleted: keepOf(t.GetKeepCompleted()),
		OnFailure: failureHandlerOf(t.GetOnFailure()), ChildrenInherit: t.GetChildrenInherit(), Cost: t.GetCost(),
	}
}
