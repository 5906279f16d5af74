// Package partition is the state machine of one partition of a queue. It decides which poll gets which task, and in
// which order. It does no I/O and has no clock and no randomness of its own, so a test can repeat every run exactly.
// Its caller, the runner, hands in events and the time, and carries out the work that comes back:
//
//	p := partition.New(...)     // from the rows that the store has
//	for {
//		p.Advance(now, wall)
//		for _, ev := range events {
//			p.Step(ev)          // changes memory and collects rows
//		}
//		p.Ready(&work)          // matches tasks with polls, and hands out each piece of work once
//		// write work.Batches, run work.Reads, make work.Forwards, answer work.Answers
//	}
//
// All events of a turn share a batch, and therefore one sync of the log. Memory changes immediately, but a request is
// answered only when its batch is durable. Batches become durable in the order in which they were built, so a later
// change may build on one that is still in flight. If a write fails, memory may be ahead of the store. The partition
// then refuses all requests, waits until the work under way has ended, and is loaded again from what is durable
// (failure.go).
//
// # Events
//
// Requests embed Request and carry their results back in fields of their own:
//
//	Add                       each task: added, merged, added before, refused, or "look it up and send it again"
//	Poll                      leased tasks, or none; it may wait here or at another partition
//	Settle                    per lease: completed, retried, dead, released, extended, reported on, or no longer valid
//	Await                     answered when a task ends, reports progress or loses its lease; DescribeProgress asks for that
//	ReviewKept, ChangeKept    begin and end a round of the job that removes results and kept tasks
//	Barrier                   answered when all earlier changes are durable
//	BeginLookup               before the caller looks for tasks in the store, for one of the next requests;
//	                          EndLookup instead of these when it found nothing
//	Remove, Redrive           change the tasks found; those that have changed since are marked, to be looked up again
//	Move, Reschedule, Trim    the same: to another queue, to another time, or out of a queue that is over its bounds
//	UpdateTasks               the same, for a page of an operation; PutOperation starts, stops or ends one in a root
//	ApplyPlan                 the same, for what package dependrules has decided; DescribeWatches asks for room first
//	ListUnverified            which outdated tasks are held until their dependents are known to exist
//	ApplyEdits                the same, for what package journal has decided; ReviewJournalTimers begins a round of its job
//	WithdrawHandlers          the same, for failure handlers; EndWithdrawals releases the tasks that wait for that
//	PostNotes                 puts notes to parents and final tasks into the outbox
//	CheckIn                   begins a round of a background job, or ends the job
//	UpdateStream              what has become of messages in the outbox; DescribeOutbox asks whether any are left
//	ForgetReceipts            of messages whose sources know that they have arrived
//	Describe                  counts, rates and pollers
//	Survey                    what a forecast has to know of workers, run times and arrivals
//	Drop                      closes the partition for good, unless it has tasks
//	Offer                     a child has tasks and no poll: true if a poll was sent to it
//	CancelWorker              ends the waiting polls of a worker
//	AbandonPolls              ends polls whose answers were lost, and puts their tasks back
//	EditSchedule              creates, changes or deletes a schedule
//	TakeAllowance             a root grants another partition a part of the queue's limit
//	LendTokens                a root lends another partition tokens of fairness keys
//	ReturnAllowance           a partition returns what it does not use of it
//	TakeCost, CorrectCost     a running task takes more of a named limit, or says what it has really used
//	CollectSlots, GrantSlots  the root takes back and hands out parts of the queue's concurrency limit
//
// Without an answer:
//
//	CancelPoll                the poll is answered with what it has
//	CancelAwait               the await is answered
//	WithdrawOffer             the child does not need a poll any more
//	Configure, SetShare       settings, and the partition's share of the limits of fairness keys
//	OldestDeath               tells when the retention of dead tasks is next due
//	RootLoaded                the root has just been loaded, so an offer is worth a try now
//	Close                     hands out no more tasks, so that the partition can leave memory
//	Fail                      the partition belongs to another node now, or the runner has failed
//
// And the ends of work that Ready has handed out:
//
//	Written, WriteFailed      of a batch
//	the result of Read.Run    of a read, or ReadFailed
//	PollReturned              of ForwardPoll and PollChild
//	OfferReturned             of OfferTasks
//	SchedulesFired            of FireSchedules
//	ForwardCancelled          of CancelForwarded
//	AllowanceAnswered         of AskAllowance
//	AllowanceReturned         of RecallAllowance
//	TokensLent                of BorrowTokens
//	LimitAnswered             of AskLimit
//	ShareSlots                of itself
//
// # The states of a task
//
// A new task passes three gates, and skips those that do not apply to it:
//
//	         other tasks     its time      its key
//	Add ──────▶ held ─────▶ scheduled ─────▶ held ─────▶ ready ──Poll──▶ leased ──complete──▶ gone
//	            │  ▲          ▲   ▲                  (fresh or due)       │  │
//	   a parent │  │          │   └──── fail, release, snooze, expiry ────┘  │
//	     failed │  └ Redrive ─┤                                              │
//	            └─────────▶ dead ◀──────────── last attempt failed ──────────┘
//
// A task can also be cancelled, superseded or moved to another queue, and it can expire until its first lease. A ready task is
// held again if its key's limit allows no further lease. All paths go through the hooks in lifecycle.go.
//
// match.go grants leases, and settle.go extends, ends and expires them; leases.go is only their index in memory.
// lease_takeover.go decides how long they last after a change of owner.
// retry_delay.go computes the delay before a failed task is retried, and attempts.go keeps the history of its failures.
//
// Fresh tasks are the backlog: they have had no attempt yet, and no row beside their body. A scheduled task keeps its
// row until it is leased, so "due" exists only in memory.
//
// Package ready decides the order in which tasks are handed out.
//
// # Neighbours
//
// The partitions of a queue form a tree. A poll that finds no task is forwarded to the parent; tasks
// that find no poll are offered to it, and the parent then sends a poll of its own down:
//
//	parent        ◀── ForwardPoll ───          ◀── OfferTasks ───
//	                                           ─── PollChild ───▶
//	child     a poll and no task           tasks and no poll
//
// Tasks never move. Whichever partition has the task leases it in its own log, so an offered task is as durable as any
// other. forward.go says why there are no loops.
//
// # Parts
//
// Some state is private to a package of its own. Such a part follows the same rules as the partition, learns of it only through
// its arguments, and never calls it:
//
//	ready                            the ready tasks in memory: priorities, fairness keys with their rate limits, and kinds
//	timers                           scheduled tasks, and how many of them are due
//	lookups                          which tasks have changed while someone read the store
//	readahead                        where tasks of some kinds are in the store, when others fill the memory
//	pollers                          the workers that have polled, and the kinds that they handle
//	feature/history/kindstats        the hourly statistics of each kind
//	feature/unique/claims            the index of unique values
//	feature/keys/keygate             the slots and lines of task keys
//	feature/limits/slots             the partition's share of the queue's concurrency limit
//	feature/limits/permits           its permits from a named limit
//
// # Files
//
//	step.go, events.go, tick.go      the entry points, and what happens as time passes
//	add.go, poll.go, settle.go       the requests of producers and workers; match.go joins them
//	abandoned_polls.go               leases that have not reached their worker
//	remove.go, reschedule.go         requests about tasks that a lookup has found; also move.go
//	update_tasks.go, priority.go     operations, which change many tasks
//	kept.go, await.go                results and completed tasks that are kept, and callers who wait for them
//	progress.go, timeout.go          progress, checkpoints and the time limit of an attempt
//	suspects.go, handlers.go         tasks that may have crashed their workers, and failure handlers
//	withdrawals.go                   the failure handlers of redriven tasks
//	journal.go, journal_edits.go     steps, signals, children and logs
//	holds.go                         a queue or fairness key that workers hold back for a time
//	batches.go, reads.go             what goes to the store
//	ready.go, timers.go              the reads of those parts; fairness_loans.go has the calls of the first
//	schedules.go                     schedules, which add tasks by a cron expression or an interval
//	keys.go, key_*.go                task keys: concurrency per key and ordered groups
//	stopping.go                      the slots of cancelled tasks that may still be running
//	unique*.go                       unique values
//	dependencies.go                  dependencies and batches of tasks
//	queue_*.go, bounds.go            limits of the whole queue: rate, concurrency, length, dead tasks
//	named_limit*.go                  a limit that the queue shares with others, and its breaker
//	limits.go                        limits on the partition's own memory and work
//	survey.go, kinds_untaken.go      what is measured for forecasts
//	frozen.go                        a restored queue for which no time passes
//	outbox.go                        messages to other partitions
//	background_jobs.go, alarm.go     work without a caller, and when the partition has to be loaded for it
//
// The scripts in testdata show most of this step by step.
package partition
