package api

import "time"

// JournalParallel is the journal_version of the feature "parallel_waits".
const JournalParallel = 2

// The limits of a task's journal and log. Values have the limit of results, and waits that of delays.
const (
	// MaxStepNameBytes limits the name of a step or a signal.
	MaxStepNameBytes = 255
	// MaxJournalEntries and MaxJournalBytes limit the steps, signals and children of a task together.
	MaxJournalEntries = 10_000
	MaxJournalBytes   = 32 << 20
	// MaxChildren limits a gather on a server without the feature "large_gathers". With it, SDKs send so many in each part.
	MaxChildren = 1000
	// MaxSignals limits the names that one step waits for, and its rivals.
	MaxSignals = 100
	// MaxRunWarnings is how many warnings a task keeps, each of at most MaxRunWarningBytes.
	MaxRunWarnings     = 10
	MaxRunWarningBytes = 500

	// MaxUnreadMessages and MaxUnreadBytes limit the messages that wait for a task. They do not count towards its journal.
	MaxUnreadMessages = 1000
	MaxUnreadBytes    = 8 << 20
	// RememberedMessages is how many of a task's last messages are recognised when they are sent again.
	RememberedMessages = 10_000
	// MaxMessageIDBytes limits the ID of a message, and MaxDigestBytes the digest of a child.
	MaxMessageIDBytes = 255
	MaxDigestBytes    = 64
	// MaxLinger limits how long an idle handler is kept from being suspended.
	MaxLinger = time.Minute

	// MaxLogBytes is the size beyond which a log drops its oldest lines.
	MaxLogBytes = 1 << 20
	// MaxLogLineBytes is the size beyond which a line loses its middle.
	MaxLogLineBytes = 8 << 10
	// MaxLogBatchBytes limits the lines of one batch, each of which counts LogLineOverhead beside its text.
	MaxLogBatchBytes = 256 << 10
	LogLineOverhead  = 64
)
