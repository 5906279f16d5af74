package rows

import (
	"errors"
	"fmt"
)

// Every value that is more than a number starts with the version of its format. A row is written in the lowest
// version that can express it, so most rows omit the later fields.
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
