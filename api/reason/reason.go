package reason

import "google.golang.org/grpc/codes"

// Domain is the ErrorInfo domain of every error of Switchyard.
const Domain = "switchyard.dev"

// Errors of calls.
const (
	// NoPoller: no worker took the call in time. Nothing was done.
	NoPoller = "NO_POLLER"
	// CallTimedOut: a worker took the call but did not answer in time.
	CallTimedOut = "CALL_TIMED_OUT"
	// CallGone: the caller is no longer waiting for the answer.
	CallGone = "CALL_GONE"
)

// Errors of versions and upgrades.
const (
	// FeatureNotEnabled: the feature needs a higher feature level than the
	// cluster has. An operator has to finish the upgrade.
	FeatureNotEnabled = "FEATURE_NOT_ENABLED"
	// UnknownFeature: the server's version does not have the feature.
	UnknownFeature = "UNKNOWN_FEATURE"
	// UpgradeBlocked: the feature level was not raised, because a node may not
	// support the new one.
	UpgradeBlocked = "UPGRADE_BLOCKED"
	// NoTestClock: the server runs on real time, so its clock cannot be advanced.
	NoTestClock = "NO_TEST_CLOCK"
	// RestoreRefused: the backup does not fit the store, the store is not
	// empty, or another restore is in the way.
	RestoreRefused = "RESTORE_REFUSED"
)

// Errors between nodes.
const (
	// InvalidPartition: the partition number is out of range.
	InvalidPartition = "INVALID_PARTITION"
	// InvalidForward: a request was forwarded by a partition that is not a
	// neighbour.
	InvalidForward = "INVALID_FORWARD"
)

// Errors of queues.
const (
	// QueueNotFound: the queue does not exist or was just deleted.
	QueueNotFound = "QUEUE_NOT_FOUND"
	// QueueAlreadyExists: a queue with this name exists.
	QueueAlreadyExists = "QUEUE_ALREADY_EXISTS"
	// QueueNotEmpty: DeleteQueue was called without force, but the queue has
	// tasks.
	QueueNotEmpty = "QUEUE_NOT_EMPTY"
)

// Errors of tasks and leases.
const (
	// TaskNotFound: the queue has no task with this ID.
	TaskNotFound = "TASK_NOT_FOUND"
	// TaskAlreadyCompleted: the task is already completed.
	TaskAlreadyCompleted = "TASK_ALREADY_COMPLETED"
	// TaskCancelled: CancelTask or PurgeQueue removed the task.
	TaskCancelled = "TASK_CANCELLED"
	// TaskSuperseded: another task with the same unique value does the task's work.
	TaskSuperseded = "TASK_SUPERSEDED"
	// TaskExpired: the task was dropped because its time to live ended.
	TaskExpired = "TASK_EXPIRED"
	// ResultTooLarge: the result is over the limit, so the task is dead.
	ResultTooLarge = "RESULT_TOO_LARGE"
	// InvalidResult: the result is not valid in its format, so the task is dead.
	InvalidResult = "INVALID_RESULT"
	// CheckpointTooLarge: the checkpoint is over the limit, and the last one stays.
	CheckpointTooLarge = "CHECKPOINT_TOO_LARGE"
	// InvalidStep: a step or a signal breaks a rule or exceeds a limit.
	InvalidStep = "INVALID_STEP"
	// StepNotFound: the task has no step of that name.
	StepNotFound = "STEP_NOT_FOUND"
	// SignalExists: the task has a signal of that name with another value.
	SignalExists = "SIGNAL_EXISTS"
	// TooManyMessages: the task has as many unread messages as it can have.
	TooManyMessages = "TOO_MANY_MESSAGES"
	// TooManyStreams: the task has as many streams as it can have.
	TooManyStreams = "TOO_MANY_STREAMS"
	// StreamNotKept: the task has ended, and its streams have been removed.
	StreamNotKept = "STREAM_NOT_KEPT"
	// TaskFinishing: the handler has read its last message, and is about to return.
	TaskFinishing = "TASK_FINISHING"
	// TaskNotDead: only a dead or retrying task can be redriven from a step.
	TaskNotDead = "TASK_NOT_DEAD"
	// TaskNotKept: the task is not a completed one that is kept whole.
	TaskNotKept = "TASK_NOT_KEPT"
	// TaskLeased: a worker holds the task.
	TaskLeased = "TASK_LEASED"
	// TaskMoved: the task was moved to another queue.
	TaskMoved = "TASK_MOVED"
	// BatchClosed: the batch has all its members, has another size, or is over.
	BatchClosed = "BATCH_CLOSED"
	// TooManyDependents: too many tasks wait for those of one partition.
	TooManyDependents = "TOO_MANY_DEPENDENTS"
	// TaskDead: the task has failed permanently.
	TaskDead = "TASK_DEAD"
	// LeaseLost: the lease has expired, or the token belongs to an earlier
	// attempt.
	LeaseLost = "LEASE_LOST"
	// InvalidLeaseToken: the bytes are not a lease token of this queue.
	InvalidLeaseToken = "INVALID_LEASE_TOKEN"
)

// Errors of arguments. The metadata has the name of the field ("field") and, if
// there is one, the limit ("limit").
const (
	// InvalidRequest: the request cannot be parsed: malformed protobuf or JSON,
	// invalid UTF-8, or a missing item.
	InvalidRequest = "INVALID_REQUEST"
	// InvalidNamespace: the length or a character is invalid.
	InvalidNamespace = "INVALID_NAMESPACE"
	// InvalidQueueName: the length or a character is invalid.
	InvalidQueueName = "INVALID_QUEUE_NAME"
	// InvalidTaskID: not a UUID.
	InvalidTaskID = "INVALID_TASK_ID"
	// InvalidKind: empty, too long, or with control characters.
	InvalidKind = "INVALID_KIND"
	// InvalidHeader: too many, too large, or an empty name.
	InvalidHeader = "INVALID_HEADER"
	// InvalidDuration: malformed or out of range.
	InvalidDuration = "INVALID_DURATION"
	// InvalidTime: malformed or too far in the future.
	InvalidTime = "INVALID_TIME"
	// InvalidRetryPolicy: a multiplier, jitter or backoff out of range.
	InvalidRetryPolicy = "INVALID_RETRY_POLICY"
	// InvalidMaxAttempts: out of range.
	InvalidMaxAttempts = "INVALID_MAX_ATTEMPTS"
	// InvalidMaxTasks: PollTasks.max_tasks out of range.
	InvalidMaxTasks = "INVALID_MAX_TASKS"
	// InvalidIdentity: too long.
	InvalidIdentity = "INVALID_IDENTITY"
	// InvalidPageSize: out of range.
	InvalidPageSize = "INVALID_PAGE_SIZE"
	// InvalidPageToken: the token does not come from this call.
	InvalidPageToken = "INVALID_PAGE_TOKEN"
	// InvalidUpdateMask: a path that is not part of the queue's configuration.
	InvalidUpdateMask = "INVALID_UPDATE_MASK"
	// InvalidPriority: negative.
	InvalidPriority = "INVALID_PRIORITY"
	// InvalidFairness: a fairness key is too long or listed twice, there are
	// too many keys, or a weight is negative or not a number.
	InvalidFairness = "INVALID_FAIRNESS"
	// InvalidKey: a key is too long, or an override has none.
	InvalidKey = "INVALID_KEY"
	// InvalidUnique: the unique value is empty or too long, or its options do
	// not fit its mode.
	InvalidUnique = "INVALID_UNIQUE"
	// InvalidDependency: a task names too many others, one twice, or itself, or
	// its batch could never end.
	InvalidDependency = "INVALID_DEPENDENCY"
	// InvalidConcurrency: a queue's concurrency limits or its settings for
	// ordering are not valid.
	InvalidConcurrency = "INVALID_CONCURRENCY"
	// InvalidRateLimit: negative or not a number.
	InvalidRateLimit = "INVALID_RATE_LIMIT"
	// InvalidLimit: out of range.
	InvalidLimit = "INVALID_LIMIT"
	// InvalidFilter: a condition of a task filter is too large, out of range or unknown.
	InvalidFilter = "INVALID_FILTER"
	// OperationNotFound: the queue has no operation with this ID, or has forgotten it.
	OperationNotFound = "OPERATION_NOT_FOUND"
	// OperationExists: a different request has started an operation with this ID.
	OperationExists = "OPERATION_EXISTS"
	// LimitNotFound: the namespace has no limit with this name.
	LimitNotFound = "LIMIT_NOT_FOUND"
	// LimitInUse: queues use the limit that was to be deleted.
	LimitInUse = "LIMIT_IN_USE"
	// InvalidCost: a cost is negative, names a rate that the queue's limit lacks, or can never fit.
	InvalidCost = "INVALID_COST"
	// TooManyOperations: the queue has too many running or recent operations, or a running move excludes a second one or a resume.
	TooManyOperations = "TOO_MANY_OPERATIONS"
	// QueueNotPaused: tasks of a group cannot be moved out of an ordered queue while it hands out tasks.
	QueueNotPaused = "QUEUE_NOT_PAUSED"
	// InvalidErrorGroup: the ID of an error group, or the action on one, is not valid.
	InvalidErrorGroup = "INVALID_ERROR_GROUP"
	// InvalidSchedule: the name or the spec of a schedule is not valid.
	InvalidSchedule = "INVALID_SCHEDULE"
	// ScheduleNotFound: the queue has no schedule with this name.
	ScheduleNotFound = "SCHEDULE_NOT_FOUND"
	// ScheduleOverlap: a schedule that skips overlaps cannot run before its
	// previous task has ended.
	ScheduleOverlap = "SCHEDULE_OVERLAP"
	// TooManySchedules: the schedules of the queue would be too large together.
	TooManySchedules = "TOO_MANY_SCHEDULES"
	// InvalidScaling: the settings of managed scaling are out of range or
	// contradict each other.
	InvalidScaling = "INVALID_SCALING"
	// PayloadTooLarge: the payload of a task exceeds the limit.
	PayloadTooLarge = "PAYLOAD_TOO_LARGE"
	// RequestTooLarge: the request exceeds the size limit.
	RequestTooLarge = "REQUEST_TOO_LARGE"
	// BatchTooLarge: the request has too many items.
	BatchTooLarge = "BATCH_TOO_LARGE"
	// BatchEmpty: the request has no items.
	BatchEmpty = "BATCH_EMPTY"
	// UnknownMethod: the server has no such call or path.
	UnknownMethod = "UNKNOWN_METHOD"
)

// Errors of namespaces.
const (
	// NamespaceNotFound: the namespace has not been created.
	NamespaceNotFound = "NAMESPACE_NOT_FOUND"
	// NamespaceAlreadyExists: the namespace has been created before.
	NamespaceAlreadyExists = "NAMESPACE_ALREADY_EXISTS"
	// NamespaceNotEmpty: the namespace still has queues.
	NamespaceNotEmpty = "NAMESPACE_NOT_EMPTY"
	// InvalidQuota: unknown or out of range.
	InvalidQuota = "INVALID_QUOTA"
	// QueueFull: the queue has reached its max_length. The task was not added.
	QueueFull = "QUEUE_FULL"
	// QuotaExceeded: the request would exceed a quota of its namespace. Nothing
	// was done. RetryAfter says whether and when to try again.
	QuotaExceeded = "QUOTA_EXCEEDED"
)

// Errors of access.
const (
	// Unauthenticated: the server needs an API key, and the request has none or
	// one that is not valid.
	Unauthenticated = "UNAUTHENTICATED"
	// AccessDenied: the API key does not have the right that the call needs.
	// The error does not tell whether the queue exists.
	AccessDenied = "ACCESS_DENIED"
	// AdminOnly: the call is served only on the node's admin address.
	AdminOnly = "ADMIN_ONLY"
	// AccessKeyNotFound: there is no API key with this ID.
	AccessKeyNotFound = "ACCESS_KEY_NOT_FOUND"
	// AccessNeedsAdmin: one key must always have the right admin.
	AccessNeedsAdmin = "ACCESS_NEEDS_ADMIN"
)

// Errors that depend on the state of the server.
const (
	// Overloaded: the server has reached a limit on concurrent work. Nothing
	// was done. Retry with backoff.
	Overloaded = "OVERLOADED"
	// DiskFull: the disks of the store are nearly full, so it accepts no new
	// tasks. Nothing was done.
	DiskFull = "DISK_FULL"
	// ShuttingDown: the node is shutting down. Retry, if possible on another
	// node.
	ShuttingDown = "SHUTTING_DOWN"
	// NotReady: the node is starting, or the store currently has no master.
	// Retry.
	NotReady = "NOT_READY"
	// PartitionMoved: another node owns the partition now. Retry.
	PartitionMoved = "PARTITION_MOVED"
	// PartitionFailed: a bug in the server hit this partition of the queue, and
	// the node has unloaded it. The request may have taken effect. Retry; the
	// node reloads the partition. After three failures it waits until an
	// operator acts or an hour has passed.
	PartitionFailed = "PARTITION_FAILED"
	// OutcomeUnknown: the store changed its master during a write. The request
	// may have taken effect. It is safe to retry, because adds have IDs and
	// leases have tokens.
	OutcomeUnknown = "OUTCOME_UNKNOWN"
	// StalePartitionCounts: the caller used outdated partition counts. The
	// metadata has the current ones (read, write). Nothing was done. Choose a
	// partition again.
	StalePartitionCounts = "STALE_PARTITION_COUNTS"
	// StickyWorkerUnavailable: the worker has not polled its sticky queue
	// recently. Nothing was done. Use the normal queue.
	StickyWorkerUnavailable = "STICKY_WORKER_UNAVAILABLE"
	// WorkerCancelled: the worker's polls were cancelled recently, so its new
	// polls are rejected for some time.
	WorkerCancelled = "WORKER_CANCELLED"
	// StorageFailed: the store cannot read or write, for example because of a
	// damaged file. An operator has to act. The request may have taken effect.
	StorageFailed = "STORAGE_FAILED"
	// NoMajority: a replica set of the store has too few running members to
	// accept writes. Nothing was changed. Somebody has to start the others.
	NoMajority = "NO_MAJORITY"
	// WritesBlocked: an operator has made a bucket that the request needs
	// read-only.
	WritesBlocked = "WRITES_BLOCKED"
	// DeadlineExceeded: the deadline of the request passed. The request may
	// have taken effect.
	DeadlineExceeded = "DEADLINE_EXCEEDED"
	// RequestCancelled: the caller cancelled the request or disconnected.
	RequestCancelled = "REQUEST_CANCELLED"
	// Internal: a bug in the server. See its log.
	Internal = "INTERNAL"
)

// table is every reason with the code that it goes with.
var table = []struct {
	reason string
	code   codes.Code
}{
	{QueueNotFound, codes.NotFound},
	{QueueAlreadyExists, codes.AlreadyExists},
	{QueueNotEmpty, codes.FailedPrecondition},
	{TaskNotFound, codes.NotFound},
	{TaskAlreadyCompleted, codes.FailedPrecondition},
	{TaskCancelled, codes.FailedPrecondition},
	{TaskExpired, codes.FailedPrecondition},
	{TaskSuperseded, codes.FailedPrecondition},
	{ResultTooLarge, codes.InvalidArgument},
	{InvalidResult, codes.InvalidArgument},
	{CheckpointTooLarge, codes.InvalidArgument},
	{InvalidStep, codes.InvalidArgument},
	{StepNotFound, codes.NotFound},
	{SignalExists, codes.AlreadyExists},
	{TooManyMessages, codes.FailedPrecondition},
	{TooManyStreams, codes.FailedPrecondition},
	{StreamNotKept, codes.NotFound},
	{TaskFinishing, codes.FailedPrecondition},
	{TaskNotDead, codes.FailedPrecondition},
	{TaskNotKept, codes.FailedPrecondition},
	{TaskLeased, codes.FailedPrecondition},
	{TaskMoved, codes.FailedPrecondition},
	{BatchClosed, codes.FailedPrecondition},
	{TooManyDependents, codes.FailedPrecondition},
	{TaskDead, codes.FailedPrecondition},
	{LeaseLost, codes.FailedPrecondition},
	{InvalidLeaseToken, codes.InvalidArgument},
	{InvalidRequest, codes.InvalidArgument},
	{InvalidNamespace, codes.InvalidArgument},
	{InvalidQueueName, codes.InvalidArgument},
	{InvalidTaskID, codes.InvalidArgument},
	{InvalidKind, codes.InvalidArgument},
	{InvalidHeader, codes.InvalidArgument},
	{InvalidDuration, codes.InvalidArgument},
	{InvalidTime, codes.InvalidArgument},
	{InvalidRetryPolicy, codes.InvalidArgument},
	{InvalidMaxAttempts, codes.InvalidArgument},
	{InvalidMaxTasks, codes.InvalidArgument},
	{InvalidIdentity, codes.InvalidArgument},
	{InvalidPageSize, codes.InvalidArgument},
	{InvalidPageToken, codes.InvalidArgument},
	{InvalidUpdateMask, codes.InvalidArgument},
	{InvalidPriority, codes.InvalidArgument},
	{InvalidFairness, codes.InvalidArgument},
	{InvalidKey, codes.InvalidArgument},
	{InvalidUnique, codes.InvalidArgument},
	{InvalidDependency, codes.InvalidArgument},
	{InvalidConcurrency, codes.InvalidArgument},
	{InvalidRateLimit, codes.InvalidArgument},
	{InvalidLimit, codes.InvalidArgument},
	{InvalidErrorGroup, codes.InvalidArgument},
	{InvalidFilter, codes.InvalidArgument},
	{PayloadTooLarge, codes.InvalidArgument},
	{RequestTooLarge, codes.InvalidArgument},
	{BatchTooLarge, codes.InvalidArgument},
	{BatchEmpty, codes.InvalidArgument},
	{UnknownMethod, codes.Unimplemented},
	{FeatureNotEnabled, codes.FailedPrecondition},
	{UnknownFeature, codes.Unimplemented},
	{UpgradeBlocked, codes.FailedPrecondition},
	{NoTestClock, codes.FailedPrecondition},
	{RestoreRefused, codes.FailedPrecondition},
	{NamespaceNotFound, codes.NotFound},
	{NamespaceAlreadyExists, codes.AlreadyExists},
	{NamespaceNotEmpty, codes.FailedPrecondition},
	{InvalidQuota, codes.InvalidArgument},
	{QueueFull, codes.ResourceExhausted},
	{QuotaExceeded, codes.ResourceExhausted},
	{Unauthenticated, codes.Unauthenticated},
	{AccessDenied, codes.PermissionDenied},
	{AdminOnly, codes.PermissionDenied},
	{AccessKeyNotFound, codes.NotFound},
	{AccessNeedsAdmin, codes.FailedPrecondition},
	{Overloaded, codes.ResourceExhausted},
	{DiskFull, codes.ResourceExhausted},
	{ShuttingDown, codes.Unavailable},
	{NotReady, codes.Unavailable},
	{PartitionMoved, codes.Unavailable},
	{OutcomeUnknown, codes.Unavailable},
	{PartitionFailed, codes.Unavailable},
	{StalePartitionCounts, codes.Aborted},
	{StickyWorkerUnavailable, codes.FailedPrecondition},
	{WorkerCancelled, codes.FailedPrecondition},
	{NoPoller, codes.DeadlineExceeded},
	{CallTimedOut, codes.DeadlineExceeded},
	{CallGone, codes.NotFound},
	{InvalidPartition, codes.InvalidArgument},
	{OperationNotFound, codes.NotFound},
	{OperationExists, codes.AlreadyExists},
	{TooManyOperations, codes.FailedPrecondition},
	{LimitNotFound, codes.NotFound},
	{LimitInUse, codes.FailedPrecondition},
	{InvalidCost, codes.InvalidArgument},
	{QueueNotPaused, codes.FailedPrecondition},
	{InvalidSchedule, codes.InvalidArgument},
	{ScheduleNotFound, codes.NotFound},
	{ScheduleOverlap, codes.FailedPrecondition},
	{TooManySchedules, codes.FailedPrecondition},
	{InvalidScaling, codes.InvalidArgument},
	{InvalidForward, codes.InvalidArgument},
	{StorageFailed, codes.Unavailable},
	{NoMajority, codes.Unavailable},
	{WritesBlocked, codes.Unavailable},
	{DeadlineExceeded, codes.DeadlineExceeded},
	{RequestCancelled, codes.Canceled},
	{Internal, codes.Internal},
}

// All returns all reasons, in the order of the documentation.
func All() []string {
	all := make([]string, len(table))
	for i, row := range table {
		all[i] = row.reason
	}
	return all
}

// Code returns the gRPC code of a reason, or codes.Unknown if the text is not a
// reason of this package.
func Code(reason string) codes.Code {
	for _, row := range table {
		if row.reason == reason {
			return row.code
		}
	}
	return codes.Unknown
}

// Retryable reports whether the same request may succeed soon without any
// intervention. The server rejected it before it started, so nothing was done.
func Retryable(reason string) bool { return Refused.Has(reason) }
