package rows

// Tag names an extension. All tags are declared in this file, in one block for each list. A number is never used again.
type Tag uint64

// The tags of a body, a lease, an attempt, a dead row, a kept task and a message. Values pass from one of these to another,
// so they share one list.
const (
	tagCause         Tag = 1  // in a dead row, in the message that moves its task, and in the body of a dead letter
	tagOptions       Tag = 2  // in a body and its lease
	tagAfter         Tag = 3  // in a body
	tagHandler       Tag = 4  // in a body
	tagMembers       Tag = 5  // in a body that has tagAfter too
	tagIsolation     Tag = 6  // in a lease
	tagWait          Tag = 7  // in a lease
	tagJournal       Tag = 8  // in the row of a kept task
	tagPoll          Tag = 9  // in a lease
	tagWorkerVersion Tag = 10 // in an attempt and a lease
	tagErrorType     Tag = 11 // in an attempt, like the next three
	tagErrorMessage  Tag = 12
	tagErrorStack    Tag = 13
	tagErrorDetails  Tag = 14 // the format, and the value
	tagFailedStep    Tag = 15 // in an attempt; needs feature.FailedSteps
	tagRestart       Tag = 20 // in a lease
	tagHandlerLink   Tag = 30 // goes with tagCause
	tagRetention     Tag = 31 // in a kept task or a lease, like the next two; they need feature.History
	tagName          Tag = 32
	tagKind          Tag = 33
	tagPlaceholder   Tag = 34 // in a kept body; it needs feature.StagedRestores, like the next
	tagRestored      Tag = 35 // in a lease
	tagCost          Tag = 36 // in a body; needs feature.Limits
)

// The tags of the meta row.
const (
	metaTagBytes             Tag = 1
	metaTagHeld              Tag = 2
	metaTagTimers            Tag = 3
	metaTagSpared            Tag = 4
	metaTagLetters           Tag = 5
	metaTagBlocked           Tag = 6
	metaTagLastEnded         Tag = 7
	metaTagKept              Tag = 8
	metaTagCheckpoints       Tag = 9
	metaTagSuspects          Tag = 10
	metaTagExpiringHandled   Tag = 11
	metaTagFirstJournalTimer Tag = 12
	metaTagLastArchived      Tag = 13
	metaTagStatsHour         Tag = 14
	metaTagAbandoned         Tag = 15
	metaTagTrimmed           Tag = 16
	metaTagEmptied           Tag = 17
)

// The tags of a journal's head.
const (
	journalTagRun      Tag = 1
	journalTagWaits    Tag = 2
	journalTagUnread   Tag = 3
	journalTagMarks    Tag = 4 // needs feature.Sixth, like the next two
	journalTagWarnings Tag = 5
	journalTagStart    Tag = 10
	journalTagStreams  Tag = 20 // needs feature.Streams
)

// The tags of a step.
const (
	stepTagReplay Tag = 1
	stepTagCall   Tag = 2 // needs feature.Sixth, like the next
	stepTagErased Tag = 3
)

// The tags of a task's log.
const logTagOrigins Tag = 1

// The tags of an OperationPart.
const (
	partTagSkips      Tag = 1 // the counts that Skips returns, as varints
	partTagFlagged    Tag = 2 // needs feature.HandledFailures
	partTagUnreadable Tag = 3 // needs feature.UnreadablePayloads
)

// The tags of a ScheduleState.
const (
	tagOwed  Tag = 1 // the times of Owed, in 8 bytes each
	tagOwner Tag = 2 // the time of Owner in 8 bytes, followed by its name
)
