package rows

import (
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Spaces of the store that belong to this package; doc.go has their keys and values.
const (
	SpaceQueues        = keyspace.Queues
	SpaceMeta          = keyspace.Meta
	SpaceBacklog       = keyspace.Backlog
	SpaceDeferred      = keyspace.Deferred
	SpaceTimers        = keyspace.Timers
	SpaceWhen          = keyspace.When
	SpaceLeases        = keyspace.Leases
	SpaceIDs           = keyspace.IDs
	SpaceDead          = keyspace.Dead
	SpaceEnded         = keyspace.Ended
	SpacePasses        = keyspace.Passes
	SpaceClock         = keyspace.Clock
	SpaceExpiry        = keyspace.Expiry
	SpaceLate          = keyspace.Late
	SpaceHeld          = keyspace.Held
	SpaceKeys          = keyspace.Keys
	SpaceClaims        = keyspace.Claims
	SpaceClaimExpiries = keyspace.ClaimExpiries
	SpaceLines         = keyspace.Lines
	SpaceOutbox        = keyspace.Outbox
	SpaceReceipts      = keyspace.Receipts
	SpaceAlarms        = keyspace.Alarms
	SpaceSchedules     = keyspace.Schedules
	SpaceFires         = keyspace.Fires
	SpaceWaits         = keyspace.Waits
	SpaceWatches       = keyspace.Watches
	SpaceOutcomes      = keyspace.Outcomes
	SpaceAttempts      = keyspace.Attempts
	SpaceStopping      = keyspace.Stopping

	SpaceOperations = keyspace.Operations
	SpaceSuspects   = keyspace.Suspects

	SpaceKept        = keyspace.Kept
	SpaceKeptBodies  = keyspace.KeptBodies
	SpaceResults     = keyspace.Results
	SpaceKeptDue     = keyspace.KeptDue
	SpaceReaders     = keyspace.Readers
	SpaceCheckpoints = keyspace.Checkpoints
	SpaceJournals    = keyspace.Journals
	SpaceHistory     = keyspace.History
	SpaceBodies      = keyspace.Bodies
)

// spaces are those whose keys start with a partition's uid, each with the function that checks its rows. Deleting a
// partition deletes its range in each of them, so the rows of a space that is missing here would outlive it.
//
// A Check goes through them in this order, and nodes name their place in it by its index. The timer index comes first,
// because a body finds its row there only through an intact row in when. The other states follow the bodies, which by then
// have claimed the rows that belong to them.
var spaces = []struct {
	name  string
	space keyspace.Space
	check func(c *checker, key, value []byte)
}{
	{"timers", SpaceTimers, (*checker).timer},
	{"waits", SpaceWaits, (*checker).wait},
	{"backlog", SpaceBacklog, (*checker).body},
	{"deferred", SpaceDeferred, (*checker).body},
	{"leases", SpaceLeases, (*checker).state},
	{"when", SpaceWhen, (*checker).state},
	{"dead", SpaceDead, (*checker).state},
	{"held", SpaceHeld, (*checker).state},
	{"late", SpaceLate, (*checker).late},
	{"attempts", SpaceAttempts, (*checker).attempt},
	{"ids", SpaceIDs, (*checker).id},
	{"claims", SpaceClaims, (*checker).claim},
	{"lapses", SpaceClaimExpiries, (*checker).claimExpiry},
	{"outcomes", SpaceOutcomes, (*checker).outcome},
	{"watches", SpaceWatches, (*checker).watch},
	{"lines", SpaceLines, (*checker).line},
	{"keys", SpaceKeys, (*checker).key},
	{"ended", SpaceEnded, (*checker).bookkeeping},
	{"passes", SpacePasses, (*checker).bookkeeping},
	{"schedules", SpaceSchedules, (*checker).scheduleSpec},
	{"fires", SpaceFires, (*checker).scheduleState},
	{"clock", SpaceClock, (*checker).bookkeeping},
	{"expiry", SpaceExpiry, (*checker).bookkeeping},
	{"outbox", SpaceOutbox, (*checker).outbox},
	{"receipts", SpaceReceipts, (*checker).receipt},
	{"operations", SpaceOperations, (*checker).operation},
	{"alarms", SpaceAlarms, (*checker).alarm},
	{"stopping", SpaceStopping, (*checker).stopping},
	{"kept", SpaceKept, (*checker).kept},
	{"kept bodies", SpaceKeptBodies, (*checker).keptPart},
	{"results", SpaceResults, (*checker).keptPart},
	{"kept due", SpaceKeptDue, (*checker).keptDue},
	{"readers", SpaceReaders, (*checker).reader},
	{"checkpoints", SpaceCheckpoints, (*checker).checkpoint},
	{"suspects", SpaceSuspects, (*checker).suspect},
	{"journals", SpaceJournals, (*checker).journal},
	{"history", SpaceHistory, (*checker).history},
	{"bodies", SpaceBodies, (*checker).separateBody},
}

// PartitionSpaces are the numbers of those spaces.
var PartitionSpaces = func() (all []keyspace.Space) {
	for _, s := range spaces {
		all = append(all, s.space)
	}
	return all
}()

// All integers in keys are big endian, so that the store's byte order is their numeric order.

// Location says where the body of a task is stored: in the backlog, under its priority and pass, or deferred, under
// its sequence number alone. A task that is ready when it is added starts in the backlog and stays there during its
// first lease. If the task outlives that lease, the body is moved and becomes deferred, because a scan of the backlog
// treats every body without a lease as a fresh task.
type Location struct {
	Deferred bool
	// Priority and Pass are zero for a deferred body.
	Priority uint8
	Pass     uint64
}

// deferredFlag stands in the place of the priority in rows that refer to a deferred body.
const deferredFlag = 0x80

func (l Location) byte() byte {
	// A deferred body is keyed by sequence number alone. It needs no priority, so one byte serves both cases.
	if l.Deferred {
		return deferredFlag
	}
	return l.Priority
}

func locationOf(b byte) Location {
	if b == deferredFlag {
		return Location{Deferred: true}
	}
	return Location{Priority: b}
}

// Space returns the space that has the body.
func (l Location) Space() keyspace.Space {
	if l.Deferred {
		return SpaceDeferred
	}
	return SpaceBacklog
}

// AppendBodyKey appends the key of the body of task seq in the space that Space returns.
func (l Location) AppendBodyKey(b []byte, uid, seq uint64) []byte {
	if l.Deferred {
		return appendSeqKey(b, uid, seq)
	}
	return appendBacklogKey(b, uid, l.Priority, l.Pass, seq)
}

// appendSeqKey appends the key of the spaces that are ordered by sequence number: deferred, leases, when and dead.
func appendSeqKey(b []byte, uid, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	return binary.BigEndian.AppendUint64(b, seq)
}

// appendBacklogKey orders rows like Position.Before, so one scan returns tasks in delivery order.
func appendBacklogKey(b []byte, uid uint64, priority uint8, pass, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	b = append(b, priority)
	b = binary.BigEndian.AppendUint64(b, pass)
	return binary.BigEndian.AppendUint64(b, seq)
}

// backlogPosition decodes a key of the backlog.
func backlogPosition(key []byte) (p Position, ok bool) {
	// uid 8, priority 1, pass 8, sequence number 8
	if len(key) != 25 {
		return Position{}, false
	}
	return Position{Priority: key[8], Pass: binary.BigEndian.Uint64(key[9:]), Seq: binary.BigEndian.Uint64(key[17:])}, true
}

// AppendTimerKey appends the key of a task in the timer index. at is a time on one of two clocks; see OwnTime.
func AppendTimerKey(b []byte, uid uint64, at int64, seq uint64) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	// Negative times sort last when unsigned, so each of the two clocks has a contiguous range of keys.
	b = binary.BigEndian.AppendUint64(b, uint64(at))
	return binary.BigEndian.AppendUint64(b, seq)
}

// AppendIDKey appends the key of a task's row in the space ids.
func AppendIDKey(b []byte, uid uint64, id routing.TaskID) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	return append(b, id[:]...)
}

func appendPassKey(b []byte, uid uint64, priority uint8, key string) []byte {
	b = binary.BigEndian.AppendUint64(b, uid)
	b = append(b, priority)
	// The fairness key comes last, so it needs neither a length nor escaping.
	return append(b, key...)
}

// LastSeq returns the sequence number at the end of a key of the backlog, the timer index, or any space that is ordered
// by sequence number.
func LastSeq(key []byte) uint64 { return binary.BigEndian.Uint64(key[len(key)-8:]) }

// UIDEnd returns a key behind all keys of a partition and before those of any other, for use as the end of a scan.
func UIDEnd(uid uint64) []byte {
	if uid == math.MaxUint64 {
		// There is no next uid. This end is in front of task ids that begin with 255, which is accepted: uids are
		// random, so one partition in 2^64 has this one.
		return []byte{255, 255, 255, 255, 255, 255, 255, 255, 255}
	}
	return binary.BigEndian.AppendUint64(nil, uid+1)
}

// Position is the place of a fresh task in the backlog: by priority, then by pass, then by sequence number. A pass is
// a virtual time; internal/matching/partition/ready/fairness_passes.go assigns it.
type Position struct {
	Priority  uint8
	Pass, Seq uint64
}

// Before reports whether a task at p is handed out before one at q. It must agree with the byte order of
// appendBacklogKey.
func (p Position) Before(q Position) bool {
	if p.Priority != q.Priority {
		return p.Priority < q.Priority
	}
	if p.Pass != q.Pass {
		return p.Pass < q.Pass
	}
	return p.Seq < q.Seq
}

// Compare orders positions for package slices.
func (p Position) Compare(q Position) int {
	switch {
	case p.Before(q):
		return -1
	case q.Before(p):
		return 1
	}
	return 0
}

// Position returns the position of task seq, whose body is in the backlog at l.
func (l Location) Position(seq uint64) Position { return Position{l.Priority, l.Pass, seq} }

// EndPosition is behind the positions of all tasks.
var EndPosition = Position{Priority: math.MaxUint8}

// A task advances the virtual time of its fairness key by UnitPass divided by its weight, so a key of weight 2 gets
// two turns for each turn of a key of weight 1.
const (
	UnitPass = 1000
	// MinWeight is the lowest weight that counts; lower ones are raised to it. It keeps an increment within 32 bits.
	MinWeight = 0.001
)

// PassIncrement returns by how much a task of the given weight advances the virtual time of its key. It is at least 1.
func PassIncrement(weight float64) uint64 {
	// Written this way round, the condition also catches NaN. The frontend refuses it, but a row may contain it.
	if !(weight >= MinWeight) {
		weight = MinWeight
	}
	// An increment of 0 would let a key with a huge weight take every turn from then on.
	return max(1, uint64(UnitPass/weight+0.5))
}
