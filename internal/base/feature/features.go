package feature

// FinishCommand is what an operator runs to raise the level.
const FinishCommand = "switchyard cluster upgrade finish"

// DeathCauses is the feature that stores why a task died, and lets a move ask for tasks by that cause.
const DeathCauses = "death_causes"

// Superseding is the feature that ends outdated unique tasks, revives dependents with their parents, gives them a limit of their
// own, and keeps the slots of cancelled tasks.
const Superseding = "superseding"

// CronSpellings is the feature that accepts cron lines such as "*/60 * * * Monday", which earlier programs cannot read.
const CronSpellings = "cron_spellings"

// NarrowErrorGroups is the feature that tells error groups apart by the names of keys, attributes and columns.
const NarrowErrorGroups = "narrow_error_groups"

// Restores is the feature that fills an empty store from a backup, and records when the last backup was made.
const Restores = "restores"

// RestoreOptions is the feature that freezes restored queues, salvages damaged backups, and restores single queues.
const RestoreOptions = "restore_options"

// CompleteAndPoll is the feature that lets a poll carry completions.
const CompleteAndPoll = "complete_and_poll"

// PollIDs is the feature that lets a worker abandon a poll whose answer it has not seen.
const PollIDs = "poll_ids"

// ResumedSnapshots is the feature that lets an interrupted rebuild keep the tables that it has received.
const ResumedSnapshots = "resumed_snapshots"

// ItemErrors is the feature that lets a batch succeed although some of its partitions are unavailable.
const ItemErrors = "item_errors"

// RelayedTasks is the feature that counts a task's times from before its arrival, and lets a relay tell servers apart.
const RelayedTasks = "relayed_tasks"

// RemoteHandlers is the feature that lets a push worker say that it has not sent a task, or that the work outlasts it.
const RemoteHandlers = "remote_handlers"

// HiddenTaskRows is the feature that keeps users' functions from the rows that tasks have in the users' spaces.
const HiddenTaskRows = "hidden_task_rows"

// DecimalSpellings is the feature that stores rows under decimal keys such as -0 and 1e5, which earlier programs refuse.
const DecimalSpellings = "decimal_spellings"

// UnreadablePayloads is the feature that counts the encrypted or offloaded payloads that a filter could not read.
const UnreadablePayloads = "unreadable_payloads"

// FullSearch is the feature that searches headers, results and earlier errors, leaves out children, and knows when a run first started.
const FullSearch = "full_search"

// ReportedHolds is the feature by which partitions tell the history owner of their holds.
const ReportedHolds = "reported_holds"

// BrokenLinks is the feature that gossips which nodes cannot call each other, and keeps partitions away from them.
const BrokenLinks = "broken_links"

// FailedSteps is the feature that stores from which step the error of an attempt has come.
const FailedSteps = "failed_steps"

// StagedRestores is the feature that opens a restored store before the payloads of its history are back, and marks the leases of a backup.
const StagedRestores = "staged_restores"

// AbandonedPolls is the feature that stores the polls which were abandoned last, so that a partition's next owner refuses them too.
const AbandonedPolls = "abandoned_polls"

// BucketCalls is the feature that lets a typed function of the store use all rows of a bucket that its caller has named by number.
const BucketCalls = "bucket_calls"

// CancelUnique is the feature that cancels all unfinished tasks with a unique value.
const CancelUnique = "cancel_unique"

// QueueFiles is the feature that plans the changes which make queues match a file, and resets the number of partitions.
const QueueFiles = "queue_files"

// DeferredTimeouts is the feature that lets a worker defer the timeout of a task in a batch handler.
const DeferredTimeouts = "deferred_timeouts"

// SeparateBodies is the feature that stores a large body under one key for its whole life.
const SeparateBodies = "separate_bodies"

// PurgingOperations is the feature that lets an operation drop tasks without keeping them in the history.
const PurgingOperations = "purging_operations"

// Erasure is the feature that erases tasks in every state, and removes them from the files of the members.
const Erasure = "erasure"

// Limits is the feature that stores named limits and the costs of tasks, and lets queues have a limit or a breaker.
const Limits = "limits"

// HistoryReach is the feature that stores how far back a partition's history is complete, and what has cut it short.
const HistoryReach = "history_reach"

// Streams is the feature that stores the named streams of tasks.
const Streams = "streams"

// EncodedErrors is the feature that gives the details of an error more room if they are an envelope.
const EncodedErrors = "encoded_errors"

// HeartbeatStreams is the feature that sends a master's heartbeats over a stream.
const HeartbeatStreams = "heartbeat_streams"

// The features that build on Steps.
const (
	// ParallelWaits is version 2 of journals: waits run together, and steps end in a recorded order.
	ParallelWaits = "parallel_waits"
	// Messages queue up for a task, whose waits consume them.
	Messages = "messages"
	// HandledFailures ties a task to its failure handler, and lets redrives and purges spare what they would contradict.
	HandledFailures = "handled_failures"
	// StepOperations filters, redrives and reruns tasks by their steps.
	StepOperations = "step_operations"
	// WaitAddresses sends a signal to one particular wait, and knows which waits race.
	WaitAddresses = "wait_addresses"
	// FinishSteps lets a handler finish on condition that no message is unread.
	FinishSteps = "finish_steps"
	// RenamedSteps stores the former names of steps.
	RenamedSteps = "renamed_steps"
	// RunWarnings keeps the warnings of workers with a task.
	RunWarnings = "run_warnings"
	// LargeGathers records the children of a gather in parts.
	LargeGathers = "large_gathers"
)

// The features of a task's way back to its producer, and of its worker's deploys.
const (
	// Results stores what handlers return, and lets callers wait for it.
	Results = "results"
	// KeepCompleted keeps completed tasks whole, and searches payloads.
	KeepCompleted = "keep_completed"
	// Progress takes progress and checkpoints from workers.
	Progress = "progress"
	// WatchLeases tells workers at once that a lease is over.
	WatchLeases = "watch_leases"
	// Timeouts limits the time of each attempt.
	Timeouts = "timeouts"
	// ErrorParts stores the type, stack and details of errors, and the versions of workers.
	ErrorParts = "error_parts"
	// FailureHandlers adds a task when another one becomes dead or expires.
	FailureHandlers = "failure_handlers"
	// Suspects tells workers which tasks may have crashed a worker.
	Suspects = "suspects"
	// Holds lets workers hold back a queue or a fairness key for a time.
	Holds = "holds"
	// Steps keeps a journal of steps, signals and children for a task, and its log.
	Steps = "steps"
	// RateBurst is the setting of that name.
	RateBurst = "rate_burst"
	// OnlyKinds gives a poll only the kinds that it names.
	OnlyKinds = "only_kinds"
	// ScheduleOwners prunes the schedules that a program no longer declares.
	ScheduleOwners = "schedule_owners"
	// JSONBytes marks a payload as JSON without taking it from those who read it as bytes.
	JSONBytes = "json_bytes"
	// History keeps tasks however they end, finds them by their unique values, lists them newest first, and counts each kind.
	History = "history"
)

// Feature is something that a client can ask a server about.
type Feature struct {
	// Name is how GetServerInfo lists it. Clients compare it, so it never changes.
	Name string
	// Level is the lowest level at which it can be used.
	Level Level
}

// All are the features of this program, in the order of their levels.
var All = []Feature{
	{"calls", First},
	{"fairness", First},
	{"priorities", First},
	{"sticky_queues", First},

	{"dead_letter_queues", Base},
	{"dependencies", Base},
	{"error_groups", Base},
	{"explain", Base},
	{"keys", Base},
	{"list_tasks", Base},
	{"operations", Base},
	{"quotas", Base},
	{"schedules", Base},
	{"unique_tasks", Base},

	{"extensible_rows", ExtensibleRows},
	{DeathCauses, ExtensibleRows},
	{Superseding, ExtensibleRows},
	{CronSpellings, ExtensibleRows},
	{NarrowErrorGroups, ExtensibleRows},
	{Restores, ExtensibleRows},
	{"skip_reasons", ExtensibleRows},
	// This version honours the field at any level, but a client can rely on that only once no older node can answer it.
	{"keep_dead_letters", ExtensibleRows},
	{Results, ExtensibleRows},
	{KeepCompleted, ExtensibleRows},
	{Progress, ExtensibleRows},
	{WatchLeases, ExtensibleRows},
	{Timeouts, ExtensibleRows},
	{ErrorParts, ExtensibleRows},
	{OnlyKinds, ExtensibleRows},
	{ScheduleOwners, ExtensibleRows},
	{JSONBytes, ExtensibleRows},

	{CompleteAndPoll, Fourth},
	{RestoreOptions, Fourth},
	{FailureHandlers, Fourth},
	{Suspects, Fourth},
	{Holds, Fourth},
	{RateBurst, Fourth},
	{Steps, Fourth},

	{PollIDs, Fifth},
	{ResumedSnapshots, Fifth},
	{ItemErrors, Fifth},
	{ParallelWaits, Fifth},
	{Messages, Fifth},
	{HandledFailures, Fifth},
	{StepOperations, Fifth},
	{RelayedTasks, Fifth},
	{HiddenTaskRows, Fifth},
	{DecimalSpellings, Fifth},
	{History, Fifth},
	// Its fields need no new rows, so this version honours them at any level.
	{RemoteHandlers, Fifth},

	{UnreadablePayloads, Sixth},
	{FullSearch, Sixth},
	{ReportedHolds, Sixth},
	{BrokenLinks, Sixth},
	{FailedSteps, Sixth},
	{AbandonedPolls, Sixth},
	{StagedRestores, Sixth},
	{WaitAddresses, Sixth},
	{FinishSteps, Sixth},
	{RenamedSteps, Sixth},
	{RunWarnings, Sixth},
	{LargeGathers, Sixth},
	{Streams, Sixth},
	{EncodedErrors, Sixth},
	{CancelUnique, Sixth},
	{QueueFiles, Sixth},
	{DeferredTimeouts, Sixth},
	{BucketCalls, Sixth},
	{SeparateBodies, Sixth},
	{HistoryReach, Sixth},
	{PurgingOperations, Sixth},
	{HeartbeatStreams, Sixth},
	{Erasure, Sixth},
	{Limits, Sixth},
}

// Named returns the feature of a name, if this program has it.
func Named(name string) (Feature, bool) {
	for _, f := range All {
		if f.Name == name {
			return f, true
		}
	}
	return Feature{}, false
}
