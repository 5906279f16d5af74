// Package raftengine is the default engine: a Raft group over hashicorp/raft, with its
// rows in Pebble.
//
// One such group is a replica set. Its master is Raft's leader, and the other members are
// replicas. The log is Raft's log, and the rows are what the log adds up to.
//
// # The path of a command
//
// Propose puts a command into a queue and passes it to Raft. Raft's main goroutine takes
// all waiting commands, writes them to the log with one sync, and passes them on to the
// goroutine that applies them. Meanwhile the next commands gather. Applying writes rows
// into a Pebble batch without a sync, because the Raft log serves as the write-ahead log
// and Pebble's own is off. The applying goroutine also answers the callers, so no command
// needs a goroutine of its own.
//
// # What is durable
//
// Every Pebble batch also contains the index of the last log entry in it. Pebble writes its
// tables in the order of the batches, so after a crash the rows are those of some prefix of
// the log, and the index says which. The engine resumes from there and applies the rest of
// the log. No entry is ever applied twice. Only ingested tables can be ahead of that index;
// see engine.Ingester and ingest.go. Such a table shares its file with the log at first;
// side_files.go separates the two, and verifies the log's copy.
//
// A snapshot is a Pebble checkpoint: hard links to the tables, not a copy of the rows. One
// is taken after a certain number of logged bytes, and always after the rows were flushed.
// Only then is the log truncated. So at every moment the rows on disk and the log together
// hold everything that was acknowledged.
//
// # The directory
//
//	meta.json       feature level (level.go), ids of the cluster, the replica set and this member
//	meta.copy.json  the same, in case meta.json is damaged
//	LOCK            held while a process uses the directory
//	log/            the Raft log, Raft's term and vote, and a note of how far the log is known to be committed
//	rows/           Pebble; rows-… after the rows came from another member
//	snapshots/      the newest checkpoint, and an unfinished one (tmp-…)
//	reserve         space that is given up when the disk is full
//	damaged/        data in quarantine
//	do-not-start    says why nobody may use the data before a person has decided
//
// Inspect reads a directory without changing it, and says whether this program knows all its formats.
//
// # When something breaks
//
// A failed write or sync, or rows that cannot be read, end the engine. From then on it
// refuses everything with STORE_FAILED, gives the reason in Status, and calls
// Options.OnFatal, which should end the process. A restart replays the log. The engine
// never continues after an error that leaves open what the disk has kept. It also never
// takes an error of its own disk for the result of a command, because the replicas would
// diverge. A full disk is no such error: the engine waits for space, unless a write into a preallocated segment fails.
// docs/design/when-a-disk-lies.md has the whole list. The files:
//
//	disk_errors.go, disk_full.go, disk_stall.go   errors, no space, and writes that do not return
//	disk_space.go                                 measures free space, and keeps a reserve
//	disk_compactions.go                           keeps space for compactions
//	disk_replica.go                               refuses what a replica has no space for
//	damaged.go, quarantine.go, rebuild.go         damaged files, and how the other members replace them
//	committed.go, do_not_start.go                 a master that lacks committed entries
//	recover.go                                    a store that is left with one copy
//
// A disk that stalls returns no error. A master whose write takes longer than
// Options.StallTimeout stops sending heartbeats, so that another member is elected, and
// continues as a replica when its disk responds.
//
// # Several members
//
// With Options.Transport the engine is one member of a replica set of up to seven. Only the
// master accepts commands. The others answer NON_MASTER with its name. A master that loses
// its place answers OUTCOME_UNKNOWN to commands that Raft already had. A read that must see
// every acknowledged write first calls ReadBarrier, which asks a majority and writes
// nothing. A member that is too far behind, or has lost its disk, gets a snapshot: the files
// of a checkpoint. Its new rows take effect at the moment when meta.json names their
// directory. Without a transport this member is the only one.
//
// The master and its replicas sync an entry at the same time; parallel_sync.go says why that is safe.
// Busy callers share rounds of replication (gather.go).
// A read that may be slightly stale calls LeaseBarrier on any member; see read_lease.go.
// Callers that wait at a barrier together share one question to the others (rounds.go).
// A member that has just started serves no reads until it has caught up (caught_up.go).
//
// # Who is the master
//
// Package election has the rules, and these files apply them:
//
//	master_loss.go, campaign.go    a replica gives up on its master, and asks for pre-votes
//	election_timeout.go            how long an election may take
//	fit_master.go                  who can call whom, and a master that gives way to a better connected member
//	slow_master.go, hand_over.go   one that gives way for other reasons
//	raft_workarounds.go            what relies on how hashicorp/raft works inside
//
// # Who is a member
//
// Raft knows members by identities, name#random, which are created with the data directory.
// A member that lost its directory has also lost its promises, such as a vote or an entry
// that it confirmed, so it counts as another member. The rules:
//
//	a message        is accepted only by the exact identity that it names
//	a new identity   starts without a log and without a vote
//	the master       adds the identity that answers in the place of a silent one, without a vote;
//	                 then it removes the silent one; then the new one gets its vote,
//	                 once it has caught up
//	each change      is of one identity, and starts after the previous one and an entry of the
//	                 master's own term are committed
//	the next master  continues from the current members, wherever the last one stopped
//
// If a majority has lost its data permanently, Recover makes one member the only one, offline.
//
// A member that was started from an older copy of its directory has forgotten promises too, and no one can see it. It
// can help to elect a master that lacks committed entries. The members that have these entries then stop, and keep
// them: see committed.go.
//
// nextChange decides on the changes. TestMembers_everyOrderOfEvents explores the protocol, and
// TestMembers_holes shows what it cannot cope with.
//
// These files stay one package because the log, the rows, snapshots and repairs must agree on what is durable,
// and do so through the private state of one Engine. The parts that stand alone are packages wal and raftrpc.
package raftengine
