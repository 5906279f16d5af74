package raftengine

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/wal"
)

// Durability says when a command counts as logged.
type Durability int

const (
	// Fsync: once its log entry has been synced to the disk. It survives a power failure.
	Fsync Durability = iota
	// Interval: once its log entry has been handed to the operating system, which writes it to the
	// disk every Options.SyncInterval. It survives the end of the process. A power failure can undo
	// the last interval.
	Interval
)

func (d Durability) String() string {
	if d == Interval {
		return "interval"
	}
	return "fsync"
}

// Options of Open. The zero value of a field is its default.
type Options struct {
	// Dir is the directory of the engine. It is created if it does not exist. Not used with Memory.
	Dir string
	// Memory keeps everything in memory: for tests and trials.
	Memory bool
	// Machine gives commands their meaning. Required.
	Machine engine.Machine
	// ClusterID is the id of the cluster. A new directory records it, or a random one if it is
	// empty. For an existing directory it must be the recorded one, or empty.
	ClusterID string
	// BucketCount is the cluster's number of buckets, 1 to MaxBucketCount, default 3000. A new
	// directory records it, and an existing one must have the same.
	BucketCount uint32
	// Adopt, if set, begins the migration of a directory of feature.First. It takes the place of what meta.json says.
	Adopt *Description
	// Durability and SyncInterval (default 100 ms) say when a command counts as logged.
	Durability   Durability
	SyncInterval time.Duration

	// Transport connects this engine to the other members of its replica set, and says which member
	// this is. The engine closes it. Without a transport the engine is the only member of its
	// replica set, which is created with a new directory.
	Transport *raftrpc.Transport
	// HeartbeatTimeout is how long a member waits for a sign of its master before it stands for
	// election. It does not wait for a master whose port refuses calls. Members may differ in it.
	// Default DefaultHeartbeatTimeout.
	//
	// LeaseTimeout is how long a master continues without hearing from a majority: at most
	// HeartbeatTimeout, which is its default. ElectionTimeout is how long an election may
	// take before it is repeated: at least HeartbeatTimeout, which is its default. It doubles while
	// elections keep failing, and on a slow disk.
	HeartbeatTimeout, LeaseTimeout, ElectionTimeout time.Duration
	// BrokenOutside, if set, counts the nodes outside of the replica set with which the member of a name cannot exchange calls.
	// A master gives way to a member that has fewer, and is no worse otherwise.
	BrokenOutside func(name string) int
	// WrongClock, if set, reports whether most nodes of the cluster agree on another time than this machine's. A master then
	// gives way to a healthy member.
	WrongClock func() bool
	// StallTimeout is how long one write to the disk may take before Status warns, and before a
	// master lets another member take its place (default 5 s, 10 ms to 10 m).
	StallTimeout time.Duration
	// TrailingBytes is how much of the log stays behind a snapshot for members that were away for a
	// short time (default half of SnapshotBytes). For members that answer but lag behind it is up
	// to four times as much. All others get a snapshot. A replica set of one member keeps nothing.
	TrailingBytes int64

	// MaxInFlight bounds the commands that are proposed and not done (default 16384), and
	// MaxInFlightBytes their arguments (default 256 MiB). More are refused with OVERLOADED.
	MaxInFlight      int
	MaxInFlightBytes int64
	// MaxArgs bounds the arguments of one command, in bytes (default 64 MiB).
	MaxArgs int

	// MinFreeBytes is the free disk space below which NoRoom is true (default 5 % of the disk, at most 1 GiB). limitsOf raises it on
	// small disks.
	MinFreeBytes uint64
	// SnapshotBytes is how much is logged between two snapshots (default 128 MiB; with Memory 16
	// MiB). It bounds the size of the log and the duration of a restart.
	SnapshotBytes int64
	// CacheBytes is the size of Pebble's block cache (default 64 MiB).
	CacheBytes int64
	// MaxOpenFiles is about how many files Pebble keeps open (default 4096).
	MaxOpenFiles int
	// MemTableBytes is the size of one of Pebble's memtables (default 64 MiB), of which
	// there are up to four while the disk is busy.
	MemTableBytes uint64

	// Logger receives the engine's log lines. Default: none.
	Logger *slog.Logger
	// OnFatal is called once, on its own goroutine, after an error that the engine cannot recover
	// from. It should report the error and end the process.
	OnFatal func(error)
	// Now is the machine's clock, for read leases. Default time.Now.
	Now func() time.Time
	// CommandTime is the clock for the times of commands, which never go back. Default Now.
	CommandTime func() time.Time

	// fs is Pebble's file system and logFS the log's; tests inject faults here.
	fs    vfs.FS
	logFS wal.FS
	// segmentBytes is the size of the log's files, 0 for its default.
	segmentBytes int64
	closeGrace   time.Duration
	unshareAfter time.Duration
	passOnFor    time.Duration
}

// DefaultBucketCount is the default of Options.BucketCount.
const DefaultBucketCount = 3000

// MaxBucketCount is the largest number of buckets.
const MaxBucketCount = 1 << 20

// setDefaults replaces zero values by defaults and checks the others.
func (o *Options) setDefaults() error {
	bad := func(format string, args ...any) error {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf(format, args...)}
	}
	if o.Machine == nil {
		return bad("a state machine is required")
	}
	if !o.Memory && o.Dir == "" {
		return bad("a data directory is required, except in memory mode")
	}
	if o.BucketCount == 0 {
		o.BucketCount = DefaultBucketCount
	}
	if o.BucketCount > MaxBucketCount {
		return bad("bucket_count %d is over the limit of %d", o.BucketCount, MaxBucketCount)
	}
	if o.Durability != Fsync && o.Durability != Interval {
		return bad("unknown durability %d", o.Durability)
	}
	if o.SyncInterval == 0 {
		o.SyncInterval = 100 * time.Millisecond
	}
	if o.SyncInterval < time.Millisecond || o.SyncInterval > time.Minute {
		return bad("sync interval %v is not between 1ms and 1m", o.SyncInterval)
	}
	if o.MaxInFlight == 0 {
		o.MaxInFlight = 16384
	}
	if o.MaxInFlightBytes == 0 {
		o.MaxInFlightBytes = 256 << 20
	}
	if o.MaxArgs == 0 {
		o.MaxArgs = 64 << 20
	}
	if o.SnapshotBytes == 0 {
		o.SnapshotBytes = 128 << 20
		if o.Memory {
			// The log is in memory as well.
			o.SnapshotBytes = 16 << 20
		}
	}
	// Members that are a little behind can catch up from this part of the log. Without it, each would need a
	// whole snapshot.
	if o.TrailingBytes == 0 {
		o.TrailingBytes = max(o.SnapshotBytes/2, 1)
	}
	if err := o.setTimeouts(); err != nil {
		return err
	}
	// A command that does not fit into a request would be stored in the master's log, and could
	// never reach another member. Nothing after it could be committed either.
	if o.Transport != nil && int64(o.MaxArgs)+1<<20 > o.Transport.MaxRequestBytes() {
		return bad("arguments of %d bytes exceed the limit of %d for requests between members", o.MaxArgs, o.Transport.MaxRequestBytes())
	}
	if o.MaxOpenFiles == 0 {
		o.MaxOpenFiles = 4096
	}
	if o.CacheBytes == 0 {
		o.CacheBytes = 64 << 20
	}
	if o.MemTableBytes == 0 {
		o.MemTableBytes = 64 << 20
	}
	// Zero values have been replaced by now, so what is below 1 was set to a negative number.
	for _, limit := range []struct {
		name  string
		value int64
	}{
		{"commands in flight", int64(o.MaxInFlight)}, {"bytes in flight", o.MaxInFlightBytes}, {"bytes of arguments", int64(o.MaxArgs)},
		{"bytes between snapshots", o.SnapshotBytes}, {"bytes of cache", o.CacheBytes}, {"log bytes retained after a snapshot", o.TrailingBytes},
	} {
		if limit.value < 1 {
			return bad("the limit of %s is %d; it must be at least 1", limit.name, limit.value)
		}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.OnFatal == nil {
		o.OnFatal = func(error) {}
	}
	if o.unshareAfter == 0 {
		o.unshareAfter = unshareAfter
	}
	if o.closeGrace == 0 {
		o.closeGrace = closeGrace
	}
	if o.passOnFor == 0 {
		o.passOnFor = o.timeForElections(passOnTries)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.CommandTime == nil {
		o.CommandTime = o.Now
	}
	return nil
}

// DefaultHeartbeatTimeout is the shortest timeout that the heartbeats of every master satisfy, whatever its own.
const DefaultHeartbeatTimeout = 3 * tickEvery

// timeForElections returns the time to miss a master and to hold n elections. Only the first waits for a long heartbeat timeout.
func (o *Options) timeForElections(n time.Duration) time.Duration {
	const election = 500 * time.Millisecond
	return o.HeartbeatTimeout + (n-1)*min(o.HeartbeatTimeout, election)
}

// soloHeartbeat is the heartbeat timeout without a transport. There is no master to miss, so a
// short one would only make timers fire more often.
const soloHeartbeat = 2 * time.Second

func (o *Options) setTimeouts() error {
	// A shorter timeout replaces a lost master sooner, but also one that is merely busy for a moment.
	if o.HeartbeatTimeout == 0 {
		o.HeartbeatTimeout = DefaultHeartbeatTimeout
		if o.Transport == nil {
			o.HeartbeatTimeout = soloHeartbeat
		}
	}
	if o.LeaseTimeout == 0 {
		o.LeaseTimeout = o.HeartbeatTimeout
	}
	if o.ElectionTimeout == 0 {
		o.ElectionTimeout = o.HeartbeatTimeout
	}
	// This is far longer than any write of a healthy disk takes, even under load: an election costs more than
	// a slow write.
	if o.StallTimeout == 0 {
		o.StallTimeout = 5 * time.Second
	}
	if o.StallTimeout < 10*time.Millisecond || o.StallTimeout > 10*time.Minute {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("stall timeout %v is not between 10ms and 10m", o.StallTimeout)}
	}
	if o.HeartbeatTimeout < 10*time.Millisecond || o.HeartbeatTimeout > time.Minute {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("heartbeat timeout %v is not between 10ms and 1m", o.HeartbeatTimeout)}
	}
	// Raft demands this. No read relies on the lease; see confirm.
	if o.LeaseTimeout < 5*time.Millisecond || o.LeaseTimeout > o.HeartbeatTimeout {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("lease timeout %v is not between 5ms and the heartbeat timeout of %v", o.LeaseTimeout, o.HeartbeatTimeout)}
	}
	// This is also what Raft demands.
	if o.ElectionTimeout < o.HeartbeatTimeout || o.ElectionTimeout > 10*time.Minute {
		return &shard.Error{Code: shard.InvalidConfig, Reason: fmt.Sprintf("election timeout %v is not between the heartbeat timeout of %v and 10m", o.ElectionTimeout, o.HeartbeatTimeout)}
	}
	return nil
}
