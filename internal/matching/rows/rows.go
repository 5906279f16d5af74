package rows

import (
	"errors"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Spaces of the store that belong to this package; doc.go has their keys and values. The numbers are on disk.
const (
	SpaceQueues    keyspace.Space = 0x10
	SpaceMeta      keyspace.Space = 0x11
	SpaceBacklog   keyspace.Space = 0x12
	SpaceDeferred  keyspace.Space = 0x13
	SpaceTimers    keyspace.Space = 0x14
	SpaceWhen      keyspace.Space = 0x15
	SpaceLeases    keyspace.Space = 0x16
	SpaceIDs       keyspace.Space = 0x17
	SpaceDead      keyspace.Space = 0x18
	SpaceEnded     keyspace.Space = 0x19
	SpacePasses    keyspace.Space = 0x1a
	SpaceClock     keyspace.Space = 0x1b
	SpaceExpiry    keyspace.Space = 0x1c
	SpaceLate      keyspace.Space = 0x3d
	SpaceHeld      keyspace.Space = 0x1d
	SpaceKeys      keyspace.Space = 0x1e
	SpaceClaims    keyspace.Space = 0x36
	SpaceLapses    keyspace.Space = 0x37
	SpaceLines     keyspace.Space = 0x30
	SpaceOutbox    keyspace.Space = 0x33
	SpaceReceipts  keyspace.Space = 0x34
	SpaceAlarms    keyspace.Space = 0x35
	SpaceSchedules keyspace.Space = 0x3b
	SpaceFires     keyspace.Space = 0x3c
	SpaceWaits     keyspace.Space = 0x38
	SpaceWatches   keyspace.Space = 0x39
	SpaceOutcomes  keyspace.Space = 0x3a
	SpaceAttempts  keyspace.Space = 0x3e

	SpaceOperations keyspace.Space = 0x32
)

// PartitionSpaces are the spaces whose keys start with a partition's uid. Deleting a partition deletes its range
// in each of them, so a new space must be added here or its rows outlive their partition.
var PartitionSpaces = []keyspace.Space{
	SpaceBacklog, SpaceDeferred, SpaceTimers, SpaceWhen, SpaceLeases, SpaceIDs, SpaceDead, SpaceEnded, SpacePasses, SpaceClock,
	SpaceExpiry, SpaceLate, SpaceHeld, SpaceKeys, SpaceClaims, SpaceLapses, SpaceLines,
	SpaceOutbox, SpaceReceipts, SpaceAlarms,
	SpaceSchedules, SpaceFires,
	SpaceOperations,
	SpaceWaits, SpaceWatches, SpaceOutcomes,
	SpaceAttempts,
}

// Every value that is more than a number starts with the version of its format. A row is written in the lowest
// version that can express it, so most rows do without the fields of the second one.
const (
	// FormatV1 is the only version of most rows.
	FormatV1 = 1
	// formatV2 extends version 1 of two rows: ids add the pass of a location in the backlog, bodies add priority,
	// fairness key and weight. In the timer index, it marks a task as admitted.
	formatV2 = 2
	// formatV3 is the shortest version of a lease, and adds ties to version 2 of a body.
	formatV3 = 3
	// formatV4 adds ties to a lease.
	formatV4 = 4
	// formatV5 puts the start of a lease whose deadline has moved in front of one of the other versions.
	formatV5 = 5
	// formatV6 puts the heartbeat that a worker has promised in front of any other version of a lease.
	formatV6 = 6

	// These are the last versions of their rows. They have Extensions, and are written only if there are any.
	extendedBody   = 4
	extendedLease  = 7
	extendedRecord = 2
)

// Priorities run from 1, which goes first, to MaxPriority. Arrays that are indexed by priority leave element 0
// unused.
const (
	MaxPriority     = 5
	DefaultPriority = 3
)

// MaxFairKey is the maximum length of a fairness key in bytes. A body stores the length in one byte.
const MaxFairKey = 64

// ErrCorrupt is wrapped by every error about a row or an argument that cannot be decoded.
var ErrCorrupt = errors.New("matching: corrupt row")

// Corrupt returns an error that wraps ErrCorrupt and names the row.
func Corrupt(what string) error { return fmt.Errorf("%w: %s", ErrCorrupt, what) }
