// Package backup is a node's part in backups and restores: it implements v1.BackupService. The command line keeps the rows,
// with package archive; package record has their form.
//
// A backup is the state of all replica sets at one moment, so whatever survives a power failure of the whole cluster also
// survives a restore. cut.go takes the snapshots and chooses a copy of each bucket, and create.go sends them.
//
// A restore writes rows through the router, so the new cluster may have any replica sets and any engine. One row says how far
// it has come (state.go). While it runs, the replica sets refuse all other writes, and the nodes refuse clients. restore.go has
// the steps, load.go adapts and writes the rows, and functions.go has what runs in the store. empty.go says which
// stores may be filled, and wait.go keeps a new one closed until then.
//
// The payloads of kept tasks follow once the store is open (history.go).
//
// Three parts run in the command: stages.go tells which rows can follow later,
// salvage.go mends the rows of a damaged backup, and extract.go picks out the tasks of one queue.
package backup
