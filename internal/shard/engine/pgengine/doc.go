// Package pgengine is the engine that keeps a replica set in a schema of PostgreSQL. Its members store nothing, and any one of
// them can be the master. Package pgdb has the SQL.
//
// # The path of a command
//
// The master commits all waiting commands as one row of the journal, with one commit in flight. Only then does it apply them,
// so nothing is ever seen that is not committed. The rows are in Pebble, whose sorted tables are files in the table of chunks.
// Most rows of a queue are deleted soon after they are written, and never get there. The rest arrive in bulk, and are read by
// primary key: no statement scans dead rows, and a view holds no snapshot of the database.
//
// A checkpoint names the files and the first entry of the journal that they may lack. Older entries and other files are
// deleted. A new master opens the checkpoint and applies the rest of the journal. The other members get only a summary, a copy of
// bucket 0, from which they know the state of the replica set.
//
// # The fence
//
// Entry n+1 is inserted only where the writer's own entry n exists. A member takes over by inserting entry n+1 itself, so the
// primary key lets only one of the two succeed. No clock is involved: time decides only when a member tries. An idle master
// writes empty entries, and a linearizable read waits for the next commit.
//
// If a commit has no answer, the master repeats it. If the entry turns out to be there, it may still be missing on a
// synchronous standby, so its commands are applied only after a later commit has been acknowledged.
//
// # Lost commits
//
// The fence holds within one database, and each copy of that has its own. So every node of the cluster keeps watermarks: the last
// entries that it knows to have been acknowledged. Members exchange them with all nodes twice a second, and trust a database only
// after that. If the journal's history lacks a watermark, the member records in that copy that it is stopped, and nobody leads there
// until an operator accepts the loss. That begins a lineage which voids the earlier watermarks. Members on a whole copy go on.
//
// # Files
//
//	engine.go, open.go, group.go, status.go   engine.Engine
//	follow.go, watch.go                       watching the journal; the rules for taking over and stopping
//	watermarks.go, compare.go                 what the nodes know to have been acknowledged
//	audit.go, persist.go                      changes of the server; resigning
//	term.go, queue.go, write.go, body.go      a master's time in office, and its commits
//	apply.go, view.go                         from commands to rows, and reading them
//	table_fs.go, checkpoint.go, summary.go    from rows to the database
//	vacuum.go                                 giving space back
package pgengine
