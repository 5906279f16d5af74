package keyspace

// Space is a set of rows within a bucket. The numbers are on disk.
type Space uint8

// FirstUser is the first of the spaces that belong to the store's users.
const FirstUser Space = 64

// These are all of Switchyard's own spaces, each with the package that describes its rows. A new one takes a free number below
// FirstUser; those below 0x10 are for the store itself.
const (
	Bucket        Space = 0x01 // shard/storage
	Metadata      Space = 0x02 // shard/storage
	Split         Space = 0x03 // shard/storage
	Requests      Space = 0x07 // shard/storage
	KV            Space = 0x08 // shard/storage
	Inherited     Space = 0x0e // shard/storage
	Tables        Space = 0x0f // shard/storage
	Queues        Space = 0x10 // matching/rows
	Meta          Space = 0x11 // matching/rows
	Backlog       Space = 0x12 // matching/rows
	Deferred      Space = 0x13 // matching/rows
	Timers        Space = 0x14 // matching/rows
	When          Space = 0x15 // matching/rows
	Leases        Space = 0x16 // matching/rows
	IDs           Space = 0x17 // matching/rows
	Dead          Space = 0x18 // matching/rows
	Ended         Space = 0x19 // matching/rows
	Passes        Space = 0x1a // matching/rows
	Clock         Space = 0x1b // matching/rows
	Expiry        Space = 0x1c // matching/rows
	Held          Space = 0x1d // matching/rows
	Keys          Space = 0x1e // matching/rows
	Sticky        Space = 0x1f // matching/routing/fanout
	APIKeys       Space = 0x20 // access/keys
	History       Space = 0x21 // matching/rows
	Bodies        Space = 0x22 // matching/rows; see references.go
	Erasures      Space = 0x23 // matching/rows/erasurerow
	Limits        Space = 0x24 // matching/rows/limitrow
	Namespaces    Space = 0x28 // frontend/namespaces
	BackupState   Space = 0x29 // cluster/backup
	APIKeyMarks   Space = 0x2e // access/keys
	APIKeyUses    Space = 0x2f // access/keys
	Lines         Space = 0x30 // matching/rows
	Suspects      Space = 0x31 // matching/rows
	Operations    Space = 0x32 // matching/rows
	Outbox        Space = 0x33 // matching/rows
	Receipts      Space = 0x34 // matching/rows
	Alarms        Space = 0x35 // matching/rows
	Claims        Space = 0x36 // matching/rows
	ClaimExpiries Space = 0x37 // matching/rows
	Waits         Space = 0x38 // matching/rows
	Watches       Space = 0x39 // matching/rows
	Outcomes      Space = 0x3a // matching/rows
	Schedules     Space = 0x3b // matching/rows
	Fires         Space = 0x3c // matching/rows
	Late          Space = 0x3d // matching/rows
	Attempts      Space = 0x3e // matching/rows
	Stopping      Space = 0x3f // matching/rows

	// Releases have stored these among the users' spaces; see Shared.
	Kept        Space = 0x44 // matching/rows
	KeptBodies  Space = 0x45 // matching/rows
	Results     Space = 0x46 // matching/rows
	KeptDue     Space = 0x47 // matching/rows
	Readers     Space = 0x48 // matching/rows
	Checkpoints Space = 0x49 // matching/rows
	Journals    Space = 0x4a // matching/rows
)

// Shared reports whether a space has rows of both users and partitions. A row is a partition's if its key begins with the uid in one
// of its bucket's rows in Meta. Uids are random, so a user's key does that with a probability of 2^-64 for each partition.
func (s Space) Shared() bool { return Kept <= s && s <= Journals }

// UIDLen is the length of a partition's uid.
const UIDLen = 8

// PartitionUID returns the uid in a row of Meta. It follows the first byte in every version of the row.
func PartitionUID(meta []byte) (uid []byte, ok bool) {
	if len(meta) < 1+UIDLen {
		return nil, false
	}
	return meta[1 : 1+UIDLen], true
}
