package finding

import (
	"slices"
	"time"
)

// Finding is one fact about a queue or a task. Its Cause determines which other fields are set.
type Finding struct {
	Cause Cause
	// Tasks, Keys and Workers are counts, and Total is the number of workers there used to be, or of children.
	Tasks, Keys    int64
	Workers, Total int
	// AtLeast marks Tasks or Keys as a lower bound, and About as an estimate.
	AtLeast, About bool
	// Rate is per second, and Baseline is the rate that it is compared with. Share is between 0 and 1.
	Rate, Baseline, Share float64
	// Time is a duration, and Usual is the duration that it is compared with.
	Time, Usual time.Duration
	// Until is when Time ends, if it is that of a hold.
	Until time.Time
	// Attempt is the number of an attempt, and Partitions the number of partitions of the queue.
	Attempt, Partitions int
	// Queue is empty in a queue's findings about itself. Name is a key, a kind or a step.
	Queue, Task, Name string
	// Limit is the name of a limit, or empty for a queue's own breaker. Users are those that use it most.
	Limit string
	Users []LimitUser
	// Signals are those that end a wait.
	Signals []string
	// Nested is set if the finding is about the task that the previous finding names.
	Nested   bool
	Remedies []Remedy
}

// Cause is what a rule found. The values are part of the API and never change.
type Cause string

// Causes that apply to both queues and tasks.
const (
	Paused           Cause = "paused"
	BackingOff       Cause = "backing_off"
	KeysBackingOff   Cause = "keys_backing_off"
	NoWorkers        Cause = "no_workers"
	RateLimit        Cause = "rate_limit"
	ConcurrencyLimit Cause = "concurrency_limit"
	AttemptsFailing  Cause = "attempts_failing"
	AttemptsReleased Cause = "attempts_released"
	OnlyReleases     Cause = "only_releases"
	NoCompletions    Cause = "no_completions"
	NoneFinished     Cause = "none_finished"
	SilentWorkers    Cause = "silent_workers"
	NoHeartbeat      Cause = "no_heartbeat"
	NoHandler        Cause = "no_handler"
)

// Causes that are about the limit that a queue names, or its own breaker. They too apply to both.
const (
	LimitUsedUp       Cause = "limit_used_up"
	LimitConcurrency  Cause = "limit_concurrency"
	LimitHeld         Cause = "limit_held"
	LimitMissing      Cause = "limit_missing"
	LimitUnreached    Cause = "limit_unreached"
	BreakerStopped    Cause = "breaker_stopped"
	BreakerRecovering Cause = "breaker_recovering"
)

// Causes that apply to queues.
const (
	Idle              Cause = "idle"
	KeepingUp         Cause = "keeping_up"
	NoRatesYet        Cause = "no_rates_yet"
	Throttled         Cause = "throttled"
	WorkersGone       Cause = "workers_gone"
	WorkersGoneOrHung Cause = "workers_gone_or_hung"
	SlowerTasks       Cause = "slower_tasks"
	MoreAdded         Cause = "more_added"
	AddsOutpace       Cause = "adds_outpace_completions"
	ReadyOutpaces     Cause = "ready_outpaces_completions"
	Draining          Cause = "draining"
	TasksHeld         Cause = "tasks_held"
	TasksBlocked      Cause = "tasks_blocked"
	KeysStopped       Cause = "keys_stopped"
	KeysNotMoved      Cause = "keys_not_moved"
	TasksDelayed      Cause = "tasks_delayed"
	TasksRetrying     Cause = "tasks_retrying"
	TasksSuspended    Cause = "tasks_suspended"
	TasksDead         Cause = "tasks_dead"
	RecentFailures    Cause = "recent_failures"
	TasksOutgoing     Cause = "tasks_outgoing"
	DeadLetters       Cause = "dead_letters"
	TasksExpired      Cause = "tasks_expired"
	TasksMayExpire    Cause = "tasks_may_expire"
	TasksWillExpire   Cause = "tasks_will_expire"
	FullRejecting     Cause = "full_rejecting"
	FullDropping      Cause = "full_dropping"
	DiskFull          Cause = "disk_full"
	MovingOut         Cause = "moving_out"
	MovingIn          Cause = "moving_in"
	Redriving         Cause = "redriving"
	RunningEarly      Cause = "running_early"
)

// Causes that apply to tasks.
const (
	Delayed           Cause = "delayed"
	Backoff           Cause = "backoff"
	FairnessRateLimit Cause = "fairness_rate_limit"
	KeyConcurrency    Cause = "key_concurrency"
	BehindGroup       Cause = "behind_group"
	NextInGroup       Cause = "next_in_group"
	GroupHeadDead     Cause = "group_head_dead"
	MemberDelayed     Cause = "member_delayed"
	Dependencies      Cause = "dependencies"
	BatchOpen         Cause = "batch_open"
	BatchUnfilled     Cause = "batch_unfilled"
	Sleeping          Cause = "sleeping"
	AwaitsSignal      Cause = "awaits_signal"
	AwaitsChildren    Cause = "awaits_children"
	ParentDead        Cause = "parent_dead"
	ParentRemoved     Cause = "parent_removed"
	ParentFailed      Cause = "parent_failed"
	DuplicateRunning  Cause = "duplicate_running"
	StillStopping     Cause = "still_stopping"
	TasksAhead        Cause = "tasks_ahead"
	Starved           Cause = "starved"
	WorkersBusy       Cause = "workers_busy"
	DeadLetter        Cause = "dead_letter"
	Dead              Cause = "dead"
	WillExpire        Cause = "will_expire"
	Expired           Cause = "expired"
	WorkerSilent      Cause = "worker_silent"
	WorkerUnheard     Cause = "worker_unheard"
	Overdue           Cause = "overdue"
	AwaitsHandler     Cause = "awaits_failure_handler"
	FailureHandled    Cause = "failure_handled"
	AwaitsMessage     Cause = "awaits_message"
	StepRetrying      Cause = "step_retrying"
	OtherWaits        Cause = "other_waits"
	StepUnrecorded    Cause = "step_unrecorded"
	FailureStands     Cause = "failure_stands"
	FailureCaught     Cause = "failure_caught"
	NeedsNewWorker    Cause = "needs_new_worker"
	JournalNearLimit  Cause = "journal_near_limit"
)

// Has reports whether one of the findings has a cause.
func Has(all []Finding, cause Cause) bool {
	return slices.ContainsFunc(all, func(f Finding) bool { return f.Cause == cause })
}

// Remedy is something that an operator can do about a finding.
type Remedy struct {
	Action Action
	// Queue is the queue to act on. It may be empty for the queue that was asked about.
	Queue string
	// Task and Key select tasks, Operation is the ID of an operation, and To is the destination of a move.
	Task, Key, Operation, To string
	// Signal is the name of a signal or message to send, and Step that of the step to redrive from.
	Signal, Step string
	// Limit is the name of the limit to act on.
	Limit string
	// Value is a new limit, or a number of workers or members.
	Value float64
	// Time is how long the leases to take back have gone without a heartbeat.
	Time time.Duration
	// WithoutParent is set if the task would then run without a dependency that failed.
	WithoutParent bool
	// HasSteps says that a redrive of the task can begin at a step.
	HasSteps bool
	// SkipHandled makes a redrive leave out the tasks whose failure was handled.
	SkipHandled bool
}

// Action is what a remedy does. The values are part of the API and never change.
type Action string

// The actions.
const (
	Resume              Action = "resume"
	AwaitMove           Action = "await_move"
	StopOperation       Action = "stop_operation"
	RemoveRateLimit     Action = "remove_rate_limit"
	RaiseRateLimit      Action = "raise_rate_limit"
	RaiseFairnessLimit  Action = "raise_fairness_limit"
	RemoveConcurrency   Action = "remove_concurrency"
	RaiseConcurrency    Action = "raise_concurrency"
	RaiseKeyConcurrency Action = "raise_key_concurrency"
	RaiseKeyOverride    Action = "raise_key_override"
	StartWorker         Action = "start_worker"
	AddWorkers          Action = "add_workers"
	ScaleWorkers        Action = "scale_workers"
	AddHandler          Action = "add_handler"
	RunNow              Action = "run_now"
	Wake                Action = "wake"
	SendSignal          Action = "send_signal"
	CloseBatch          Action = "close_batch"
	Prioritize          Action = "prioritize"
	Cancel              Action = "cancel"
	Redrive             Action = "redrive"
	RedriveGroup        Action = "redrive_group"
	SendBack            Action = "send_back"
	Release             Action = "release"
	ReleaseSilent       Action = "release_silent"
	ReleaseUnheard      Action = "release_unheard"
	ShowQueue           Action = "show_queue"
	ShowErrors          Action = "show_errors"
	ShowOperation       Action = "show_operation"
	ListLeased          Action = "list_leased"
	ListReleased        Action = "list_released"
	ListUnheard         Action = "list_unheard"
	ListHeld            Action = "list_held"
	ListDead            Action = "list_dead"
	ListExpired         Action = "list_expired"
	LeaveDead           Action = "leave_dead"
	LeaveToCaller       Action = "leave_to_caller"
	RetryStep           Action = "retry_step"
	SendMessage         Action = "send_message"
	RedriveFromStep     Action = "redrive_from_step"
	ShowLimit           Action = "show_limit"
	CreateLimit         Action = "create_limit"
	ResumeLimit         Action = "resume_limit"
)
