// Package rows defines how the tasks of a partition are stored: keys, values, and the batch that carries them to the
// store. It does no I/O; callers pass in a View. Three parties share it, which is why it is a package of its own: the
// state machine of a partition, the functions that run in the store, and the calls that look up tasks.
//
//	space     key                         value
//	queues    namespace NUL queue         configuration of a queue (in the bucket of the namespace)
//	meta      partition key               uid, range id, next sequence number, watermarks, counts; see also TimerCounts
//	backlog   uid priority pass seq       body of a task that is ready and has never been leased
//	deferred  uid seq                     body of a task that was delayed or held, or that outlived its first lease
//	bodies    uid seq                     a large body, to which the row in backlog, deferred or kept bodies refers
//	leases    uid seq                     lease: attempt, deadline, nonce, worker
//	stopping  uid seq                     the lease of a cancelled task that keeps its slot until the work has stopped
//	late      uid seq                     the nonce of a task's last lease, if that has expired
//	attempts  uid seq slot                one of the last attempts that ended badly: times, worker, error and its parts
//	suspects  uid seq                     how many attempts of a task have ended without a word from their workers
//	timers    uid time seq                a task that waits for a time: attempt, last error
//	when      uid seq                     the time under which the task is in timers
//	dead      uid seq                     a dead task: attempts, error, time of death, cause
//	held      uid seq                     a task that waits for other tasks: reasons, attempt, last error
//	keys      uid key                     how many tasks a key has, and how many of them have slots
//	lines     uid key lane pass seq       the id of a task that stands in the line of its key
//	claims    uid key value kind seq      a task or a window with a unique value
//	lapses    uid time claim              a window to delete, or an ended task whose successor may run
//	waits     uid kind seq parent         what a dependent waits for: its counts, and each of its parents
//	watches   uid seq token               a dependent that waits for this task
//	outcomes  uid number seq              a death, redrive or end that waits and watches have yet to follow
//	ids       uid task-id                 sequence number by task id; how the task ended
//	ended     uid time nonce              ids of the tasks that one write ended
//	kept      uid seq                     an ended task of which the result or the body is kept, see Kept
//	kept bodies, results  uid seq         these; during a restore, a body may be a placeholder, see placeholder.go
//	kept due  uid index time seq          when a row of kept has to be looked at again
//	readers   uid seq token               a dependent for which a result stays
//	checkpoints uid kind seq              the checkpoint of a task, and its size
//	journals  uid kind …                  steps, signals, children and logs, see journal.go; withdrawals, see handler_links.go
//	history   uid kind …                  earlier attempts, the unique values of kept tasks, and statistics; see history.go
//	passes    uid priority fairness-key   how far a fairness key has advanced
//	schedules uid name                    the spec of a schedule, see Schedule
//	fires     uid name                    its state: next and last fire
//	clock     uid                         the partition's own time, see TimeNote
//	expiry    uid, time, seq              the id of a task whose time to live ends then, see ExpiredTasks
//	outbox    uid kind stream number      a message to another partition, or the ticket of its stream
//	receipts  uid ticket number           a message that has taken effect here
//	alarms    uid                         when the partition has to be in memory
//	operations uid kind id                an operation on many tasks (in the root), or how far it has come here; see also ErasedMark
//
// The uid is a random number that a partition gets when it is first used. If a queue is deleted and created again, its
// partitions have new uids and never see a row of the old ones.
//
// The state of a task is recorded in at most one small row beside its body: none while the task is fresh in the backlog,
// then one in leases, timers (with when), held or dead. So a change of state does not send the payload through the log
// again. A small body is copied when its task leaves the backlog, and a large one stays where it is; see body_places.go.
//
// "Key" has three meanings here: the key of a row (spaces.go), a task's fairness key (Position), and the task's own
// key, which limits concurrency or forms an ordered group (keys.go).
//
// Check finds rows that break these rules, and says how to fix them. A new space needs a line in spaces.go.
//
// The formats are on disk, and the members of a replica set may run different versions of the program. A program
// refuses a row whose version it does not know. A new field of a body, a lease, the meta row or a record is one of its
// Extensions, and is written only from a new feature level on. testdata/baseline/rows.txt has the bytes of each version.
package rows
