package engine

import "context"

// Expunger is the part of an Engine that gets deleted rows out of its files. They would otherwise stay in its log, its tables and
// its snapshot until enough has been written to replace those.
type Expunger interface {
	// Expunge returns once no file of this member has a key or a value that was deleted or overwritten by a command applied here
	// before the call. It calls step whenever it begins one. Calls must not overlap. Unless Kind.MembersHoldRows, it is for the master.
	Expunge(ctx context.Context, step func(ExpungeStep)) error
}

// ExpungeStep is what Expunge is busy with.
type ExpungeStep int

// The steps, in their order.
const (
	// AwaitReaders lasts until the snapshots that were open have been closed.
	AwaitReaders ExpungeStep = iota
	// RewriteTables compacts them.
	RewriteTables
	// AwaitEntries lasts until PaddingCommands further commands have been applied. A log never loses its newest entries.
	AwaitEntries
	// DropFiles lasts until nobody needs the old snapshot and the old log.
	DropFiles
)

// PaddingCommands is how many commands end AwaitEntries.
const PaddingCommands = 1100

func (s ExpungeStep) String() string {
	return [...]string{
		AwaitReaders:  "waiting for a backup or another long read to end",
		RewriteTables: "rewriting its tables",
		AwaitEntries:  "closing its log",
		DropFiles:     "dropping its old log and snapshot, once no other member needs them",
	}[s]
}
