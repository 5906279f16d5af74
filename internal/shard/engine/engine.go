package engine

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
)

// Engine keeps rows and applies commands in one order. All methods may be called
// from any goroutine.
type Engine interface {
	Group
	TableMaker
	Verifier
	Expunger
	// Collector has the metrics.
	prometheus.Collector

	// Propose asks for cmd to be applied. It does not wait. done is called exactly
	// once, after the command's rows are visible to View and as durable as the
	// engine was told to make them, or with an error. It never runs inside Propose,
	// and it runs on a goroutine that applies commands, so it must be quick.
	//
	// Commands proposed by one goroutine one after the other are applied in that
	// order. cmd.Args belongs to the engine until done runs. cmd.Time is ignored: the
	// engine stamps the command itself.
	//
	// Errors of the engine are *shard.Error. NonMaster, MissingMaster, Overloaded and
	// ArgumentsTooLarge mean that nothing was done; with OutcomeUnknown, StoreFailed and
	// StoreClosed it is unknown whether the command took effect, or will.
	Propose(cmd Command, done func(result []byte, err error))

	// View calls fn with a reader of this member's rows at one moment, which includes
	// every command whose done has run here before. The reader must not be used after fn
	// returned. An error of fn is returned as it is.
	View(ctx context.Context, fn func(Reader) error) error

	// LongView is View for a function that takes long. Its reader holds on to nothing between reads.
	LongView(ctx context.Context, fn func(Reader) error) error

	// ReadBarrier returns nil once this member is known to have been the master at a
	// moment after the call, with every command applied here that was acknowledged
	// before the call, by whichever master. A View after it is a linearizable read.
	// Callers that wait at the same time share the cost. Its errors are those of
	// ctx and *shard.Error: NonMaster, StoreFailed, StoreClosed.
	ReadBarrier(ctx context.Context) error

	// LeaseBarrier returns nil once this member, master or not, has applied every command that was
	// acknowledged ReadLease or more before the call, by its own clock. While it holds a read lease,
	// it returns at once. Calls renew the lease in the background, and wait for a new one if it has
	// expired. Its errors are those of ctx and *shard.Error: OutOfSync, StoreFailed, StoreClosed.
	LeaseBarrier(ctx context.Context) error

	// CaughtUp returns OutOfSync until this member has applied what was committed before it started
	// or joined, and nil from then on. Until then, a View may show older rows than it did before a
	// restart. It does not wait.
	CaughtUp() error

	// Watch calls fn with who the master is as this member knows it, and again whenever
	// that changes, until stop is called. fn runs on one goroutine of the engine, so it
	// must be quick and must not call stop. Only the latest change is told when several
	// happen at once, but a loss of mastership here is always told before it is won again.
	// When stop returns, fn does not run and will not.
	Watch(fn func(Leadership)) (stop func())

	// Status reports the engine's condition. It is cheap.
	Status() Status

	// NoRoom reports whether only commands that free space should be proposed, because disks are
	// nearly full. It is cheap.
	NoRoom() bool
	// Shortage returns how many bytes of dispensable data should be deleted, so that it does not come to NoRoom. Only the
	// master knows. It is cheap.
	Shortage() uint64
	// SetMinFreeBytes changes the free space of this member's disk, if it uses one, below which NoRoom is true.
	SetMinFreeBytes(n uint64)

	// BucketCount returns the number of buckets that the machine had when the rows were created.
	BucketCount() uint32

	// Size returns roughly how many bytes the rows whose keys are at least from and below to take on
	// disk. What was written lately need not be part of it.
	Size(from, to []byte) (int64, error)

	// Close stops the engine: it refuses new commands, waits for those in flight and
	// for views until ctx ends, and releases everything.
	Close(ctx context.Context) error
}

// ReadLease is how long a read lease lasts, and so how stale the rows can be after LeaseBarrier.
const ReadLease = 500 * time.Millisecond

// Group manages the members of an engine. Unless it KeepsStoppedMembers, they join and leave by starting and stopping, so AddMember
// only confirms that, and there is no data to discard or to hold back. Its methods may be called
// from any goroutine. All but Bootstrap, Discard and HoldBack are for the master; others answer NonMaster.
type Group interface {
	// Bootstrap makes a group out of engines that were never part of one: this one
	// first, with itself as the master, and then the other members as AddMember does.
	// Called again after it was cut short, it adds those that are missing. members must
	// contain this member. On an engine whose group has members that are not among
	// members, it fails with NonEmpty.
	Bootstrap(ctx context.Context, members []Member) error
	// AddMember adds a member, or changes the address or the vote of one. A new voter
	// is brought up to date first, without a vote, so that the group can write
	// throughout; that needs the member to be reachable. When ctx ends before, the member
	// may get its vote later. At most MaxMembers, else InvalidConfig.
	AddMember(ctx context.Context, m Member) error
	// RemoveMember removes a member; it does nothing when there is none of that id. The master
	// does not remove itself: it hands over and answers NonMaster with the new master, which
	// removes it, or fails when nobody takes over. The last voter cannot be removed.
	RemoveMember(ctx context.Context, id string) error
	// HandOver makes the member id the master, or the one that is most up to date when id
	// is empty. Commands that come meanwhile wait, and are then refused with NonMaster and
	// the new master. When it fails, this member goes on as the master.
	HandOver(ctx context.Context, id string) error
	// Discard says that the data of this member, master or not, is not to be trusted. The
	// engine fails at once with the reason, and the next Open sets the data aside and begins as a
	// new member, which the others fill. It fails with InvalidConfig when there are no others.
	Discard(reason error) error
	// HoldBack says that this member must not take part, and that its data must be kept. The engine fails
	// at once with the reason, and so does every later Open of the data, until a person decides.
	HoldBack(reason error)
}

// MaxMembers is the largest number of members of a group.
const MaxMembers = 7

// Member is one member of a group.
type Member struct {
	// ID is its name, unique in the group and the same across restarts.
	ID string
	// Address is where it was last said to be reachable, host:port.
	Address string
	// Identity tells it from others that had its name: it changes when the member loses its data. Empty for a member
	// that is still to be added.
	Identity string
	// Voter tells whether it counts for majorities and can become the master.
	Voter bool
	// HoldsForgotten is set when the member has stopped because it holds committed log entries that its master lacked.
	// They may exist nowhere else.
	HoldsForgotten bool

	// Acknowledged is the number of the last log entry that it is known to have, and
	// Silent how long ago it answered last. Only the master knows, and only of others;
	// Silent is negative before the first answer.
	Acknowledged uint64
	Silent       time.Duration
	// Rebuild is zero unless this is the master, and it is rebuilding the member.
	Rebuild Rebuild
}

// Leadership is who the master of a group is, as one member knows it.
type Leadership struct {
	// Here tells whether it is this member. It is set only after everything from before
	// was applied, so that commands and ReadBarrier are answered.
	Here bool
	// Master is its id, empty when it is not known.
	Master string
	// Term grows with every election. Of two masters, the one with the larger term is the
	// later one.
	Term uint64
}

// Command is one change, applied on every replica.
type Command struct {
	// Function names what the machine is to do, 1 to 255 bytes.
	Function string
	// Bucket is the bucket that the command is on, 0 for a command on none.
	Bucket shard.BucketID
	// View is how often the cluster's bucket_count had been doubled, as the caller knew it:
	// it says what Bucket means. 0 to MaxView.
	View uint8
	// Time is the master's clock when it took the command, to the nanosecond. It never
	// runs backwards from one command to the next.
	Time time.Time
	// Args are the function's arguments. They must not be changed.
	Args []byte
	// Label, unless it is empty, says that Args is a table made by a TableMaker, and is what the machine
	// needs to know about it, in a few bytes.
	Label []byte
}

// Machine gives commands their meaning. An engine calls it from one goroutine at a
// time. It must be deterministic: the same commands on the same rows write the same
// rows on every replica.
type Machine interface {
	// Reset tells the machine that the rows are now those of r: once before the first
	// command, and whenever the engine took over the state of another replica, which may be older. The
	// reader must not be used after Reset returned. It may have only the rows of bucket 0; see Kind.MembersHoldRows.
	Reset(r Reader) error
	// Apply carries out cmd through tx. When it returns an error, nothing that it wrote
	// is kept and the error goes to the proposer as it is. An error made by Fatal
	// stops the engine instead. The result must not share memory with what tx.Get
	// returned.
	Apply(tx Tx, cmd *Command) (result []byte, err error)
}

// Splitter is a Machine whose number of buckets may be doubled while it runs. An engine
// then takes a directory or a snapshot whose number is a power of two times its own, or the
// other way round, and the machine checks the rest by its rows.
type Splitter interface {
	Machine
	// Splits marks the interface.
	Splits()
}

// Doubled reports whether one number of buckets is the other, doubled any number of times.
func Doubled(a, b uint32) bool {
	a, b = min(a, b), max(a, b)
	return a == b || a > 0 && b%a == 0 && b/a&(b/a-1) == 0
}

// Reader reads rows. It is for one goroutine.
type Reader interface {
	// Get returns the value of key, and whether there is one. The value is valid until
	// the reader's next call.
	Get(key []byte) (value []byte, ok bool, err error)
	// Scan calls fn with the rows whose keys are at least from and below to, in the
	// order of their keys or backwards, until fn returns false. Key and value are valid
	// during fn. fn may call Get of the same reader, and Scan unless the reader is remote.
	Scan(from, to []byte, reverse bool, fn func(key, value []byte) bool) error
}

// Tx is what one command reads and writes. Its reads see the rows as they were before
// the command, never the command's own writes.
type Tx interface {
	Reader
	// Put makes room for a row and returns where its key and value go. Both must be
	// filled before the next call.
	Put(keyLen, valueLen int) (key, value []byte)
	// Delete makes room for the key of a row to be deleted, like Put. There need not be
	// such a row.
	Delete(keyLen int) (key []byte)
	// DeleteRange deletes all rows whose keys are at least from and below to.
	DeleteRange(from, to []byte)
	// Flush makes everything that earlier commands wrote visible to View. A machine
	// calls it before it lets readers see a change of its own, such as a bucket's state.
	Flush() error
	// Freeze returns the rows as they were before the command, for reading beside the commands that
	// follow. The reader is for one goroutine; release must be called after its last use, once, and
	// soon when the engine is closed, which waits for it. Its error says that rows could not be read.
	Freeze() (r Reader, release func() error, err error)
	Ingester
}

// fatal marks an error that must stop the engine.
type fatal struct{ err error }

func (f *fatal) Error() string { return f.err.Error() }
func (f *fatal) Unwrap() error { return f.err }

// Fatal wraps an error that a machine returns when going on would make replicas
// differ, such as a command that this version does not know.
func Fatal(err error) error { return &fatal{err} }

// IsFatal reports whether err was made by Fatal.
func IsFatal(err error) bool {
	var f *fatal
	return errors.As(err, &f)
}

// State says what an engine can do at the moment.
type State int

// States of an engine.
const (
	// Starting: it replays its log, or is not part of a group yet.
	Starting State = iota
	// Master: it takes commands.
	Master
	// Replica: it follows a master, or waits for one to be elected.
	Replica
	// Failed: it has met an error that it cannot go on with; see Status.Err.
	Failed
	// Closed: Close was called.
	Closed
	// Damaged: its rows are not used, because they are damaged, and it waits until the other members can
	// rebuild it; see Status.Warning.
	Damaged
)

var stateNames = [...]string{"starting", "master", "replica", "failed", "closed", "damaged"}

func (s State) String() string {
	if s >= 0 && int(s) < len(stateNames) {
		return stateNames[s]
	}
	return "unknown"
}

// WarningLowSpace begins a Status.Warning about the free space of the disk. Routers of earlier
// releases classify warnings by this text and the two below, so they must not change.
const WarningLowSpace = "low space: "

// These values of Status.Warning are those of a healthy member that is waiting for its data.
const (
	WarningNoGroup    = "this member is not part of a group yet: it was neither bootstrapped nor added by a master"
	WarningCatchingUp = "this member started without data and has no vote until it has caught up"
)

// Status is the condition of an engine at one moment.
type Status struct {
	Kind
	State State
	// DiskStalled is set while a write to the disk has had no answer for so long that something is
	// wrong with it; Warning says more.
	DiskStalled bool
	// Err is why the engine failed, nil in other states.
	Err error
	// Warning is something that an operator should look at soon, or empty. WarningCode classifies it.
	Warning     string
	WarningCode shard.Code
	// Member is this member's id, and Master that of the master, empty when not known.
	Member, Master string
	// Term is the number of the latest election that this member knows of.
	Term uint64
	// Members are the members of the group in the order in which they came, empty when
	// this engine is not part of one yet.
	Members []Member
	// Group is the id of the group, empty for a member without data.
	Group string
	// Former are the names and addresses of all members from before a recovery, for as long as the
	// recovered member is the only one.
	Former []Member
	// Neighbours are the other replica sets of the cluster that a recovered member has found beside its rows.
	Neighbours []string
	// Voteless is set while this member has no vote and was not told that it should have none: it began
	// without data and has not caught up, was not added yet, or was removed.
	Voteless bool
	// Incomplete is set while this member has no intact copy of all rows: they are damaged, or it began
	// without data and has not caught up.
	Incomplete bool
	// Level is the feature level that a program needs in order to open this member's data. Migrating is set while the
	// rows may still be those of an earlier one.
	Level     feature.Level
	Migrating bool
	// Copy names the copy when the rows were taken over from another member at some time, and is
	// empty when this member has applied every command itself.
	Copy string
	// Applied is the number of the last command whose rows are visible.
	Applied uint64
	// Logged is the number of the last command in the log, and Committed of the last one
	// that a majority is known to have.
	Logged, Committed uint64
	// InFlight and InFlightBytes count commands proposed and not done yet.
	InFlight      int
	InFlightBytes int64
	// SnapshotAt is the number of the last command in the newest snapshot, 0 for none.
	SnapshotAt uint64
	// LogBytes is what was logged since that snapshot: about what a restart replays.
	LogBytes int64
	// StateBytes is the size of the rows on disk, as far as known.
	StateBytes int64
	// Started is when the engine was opened.
	Started time.Time
	// Elected has the last few times at which this member became master, oldest first. It must not be changed.
	Elected []time.Time
	// Failovers are those of its elections that no hand-over has caused.
	Failovers Failovers
	// SyncTime is a moving average of the duration of a sync of the log, or 0 if there has been none.
	SyncTime time.Duration
}
