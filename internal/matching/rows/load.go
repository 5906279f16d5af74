package rows

import (
	"cmp"
	"encoding/binary"
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/limits/allowance"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Loaded is what a new owner of a partition starts from. Tasks are not part of it: they are read later, and only as
// many as fit into memory, so that loading takes the same time for every backlog, apart from its keys.
type Loaded struct {
	Meta   Meta
	Leases []StoredLease
	// Stopping are the leases of cancelled tasks that may still be running.
	Stopping []StoredLease
	// LastID is the highest task id that is stored. Any higher id must be new.
	LastID        routing.TaskID
	Passes        []StoredPass
	Keys          []StoredKey
	ClaimExpiries ClaimExpiries
	Dependencies  Dependencies
	Time          TimeNote
	Limit         Allowances
	PendingWork   PendingWork
	Schedules     []*Schedule
	// Checkpoints has the size of each checkpoint, by the sequence number of its task.
	Checkpoints map[uint64]int32
	Suspects    map[uint64]Suspicion
	// Stats are the partition's own rows of Meta.StatsHour.
	Stats []KindHour
	// FirstExpiry is when the next time to live ends, in unix nanoseconds; see ExpiredTasks.
	FirstExpiry int64
	// NoTimers says that no task waits for a time, which saves the partition its first read of the timer index.
	NoTimers bool
	// Upgraded says that Meta has counts which the stored row lacks; see TimerCounts.Unknown.
	Upgraded bool
}

// StoredLease is a row of the space leases with the sequence number of its task.
type StoredLease struct {
	Seq uint64
	Lease
}

// Empty is what Load finds of a partition that has no rows but its meta row.
func Empty(m Meta) Loaded {
	return Loaded{Meta: m, NoTimers: true, FirstExpiry: Never, ClaimExpiries: ClaimExpiries{Next: Never}, Limit: Allowances{Report: allowance.Report{UID: m.UID}}}
}

// Load reads what an owner needs besides the meta row m, which it received when it took the partition. v must be newer
// than that moment. Then no write of an earlier owner can follow, because the store refuses its range id.
func Load(v View, m Meta) (Loaded, error) {
	// A view runs again if its member is lost meanwhile. So everything is collected in a new value: leases appended to
	// a list of the caller's would be in it twice.
	l := Loaded{Meta: m, NoTimers: true}
	uid := m.UID
	start, end := appendSeqKey(nil, uid, 0), UIDEnd(uid)
	// All leases have to be in memory: their deadlines must be watched, and a worker may present its token at any time.
	// Limits.Leases of the partition keeps them from becoming too many.
	var err error
	if l.Leases, err = readLeases(v, SpaceLeases, uid); err != nil {
		return l, err
	}
	if l.Stopping, err = readLeases(v, SpaceStopping, uid); err != nil {
		return l, err
	}
	// The partition treats an id above this one as new, without a lookup. Ids are usually ordered by time, so that
	// is nearly every id.
	if l.LastID, err = HighestID(v, uid); err != nil {
		return l, err
	}
	// Some of these rows are obsolete. The partition sorts them out, since that depends on the virtual time.
	if l.Passes, err = readPasses(v, uid); err != nil {
		return l, err
	}
	if l.Keys, err = readKeys(v, uid); err != nil {
		return l, err
	}
	if l.ClaimExpiries, err = readClaimExpiries(v, uid); err != nil {
		return l, err
	}
	if !m.Tagged && m.Counts.Held > 0 {
		if l.Meta.Blocked, err = countBlocked(v, uid, l.ClaimExpiries); err != nil {
			return l, err
		}
	}
	if l.Dependencies, err = readDependencies(v, uid); err != nil {
		return l, err
	}
	if m.Suspects {
		if l.Suspects, err = readSuspects(v, uid); err != nil {
			return l, err
		}
	}
	if hour := m.StatsHour; hour != 0 {
		if l.Stats, _, err = ReadKindHours(v, uid, KindHour{Hour: hour}, KindHour{Hour: hour, Origin: 1}, math.MaxInt); err != nil {
			return l, err
		}
	}
	if m.Checkpoints > 0 {
		if l.Checkpoints, err = readCheckpoints(v, uid); err != nil {
			return l, err
		}
	}
	if l.Time, err = readTime(v, uid); err != nil {
		return l, err
	}
	if l.Schedules, err = ReadSchedules(v, uid, "", math.MaxInt, math.MaxInt); err != nil {
		return l, err
	}
	if l.Limit, err = readAllowances(v, uid); err != nil {
		return l, err
	}
	if l.PendingWork, err = ReadPendingWork(v, uid); err != nil {
		return l, err
	}
	if l.FirstExpiry, err = firstExpiry(v, uid); err != nil {
		return l, err
	}
	if l.Upgraded = m.Timers.Unknown; l.Upgraded {
		if l.Meta.Timers, err = countRetries(v, uid); err != nil {
			return l, err
		}
	}
	// One row is enough to know that the timer index has to be read. It can be as large as the backlog.
	return l, v.Scan(SpaceTimers, start[:8], end, false, func(_, _ []byte) bool {
		l.NoTimers = false
		return false
	})
}

func readLeases(v View, space keyspace.Space, uid uint64) (leases []StoredLease, err error) {
	var bad error
	err = v.Scan(space, appendSeqKey(nil, uid, 0), UIDEnd(uid), false, func(key, value []byte) bool {
		s := StoredLease{Seq: LastSeq(key)}
		bad = s.Lease.decode(value)
		leases = append(leases, s)
		return bad == nil
	})
	return leases, cmp.Or(err, bad)
}

// HighestID returns the highest task id that a partition has stored, or the zero id.
func HighestID(v View, uid uint64) (id routing.TaskID, err error) {
	err = v.Scan(SpaceIDs, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), true, func(key, _ []byte) bool {
		copy(id[:], key[8:])
		return false
	})
	return id, err
}

// StoredPass is a row of the space passes: how far a fairness key has advanced in one priority.
type StoredPass struct {
	Priority uint8
	Key      string
	Pass     uint64
}

func readPasses(v View, uid uint64) (out []StoredPass, err error) {
	var bad error
	err = v.Scan(SpacePasses, binary.BigEndian.AppendUint64(nil, uid), UIDEnd(uid), false, func(key, value []byte) bool {
		r := Reader{Rest: value}
		version, pass := r.Byte(), r.uvarint()
		if bad = r.end("pass"); bad != nil {
			return false
		}
		// The partition uses the priority as an index.
		if version != FormatV1 || len(key) < 9 || key[8] == 0 || key[8] > MaxPriority {
			bad = Corrupt("pass")
			return false
		}
		out = append(out, StoredPass{key[8], string(key[9:]), pass})
		return true
	})
	if err == nil {
		err = bad
	}
	return out, err
}

// Never is later than any real time.
const Never = math.MaxInt64

// Alarm is the time by which a partition must be loaded. Most partitions have none, so a scan of this space
// finds the others quickly.
type Alarm struct {
	At        int64 // unix nanoseconds
	Partition routing.Partition
}

// SetAlarm writes the alarm of a partition, or deletes it if its time is Never.
func (b *Batch) SetAlarm(uid uint64, a Alarm) {
	var row []byte
	if a.At != Never {
		// The row names its partition, because a node that scans for alarms cannot tell that from the uid.
		row = append(binary.BigEndian.AppendUint64([]byte{FormatV1}, uint64(a.At)), a.Partition.Key()...)
	}
	b.Change(Change{SpaceAlarms, binary.BigEndian.AppendUint64(nil, uid), row})
}

// DecodeAlarm reads the row of an alarm.
func DecodeAlarm(b []byte) (Alarm, error) {
	r := Reader{Rest: b}
	version, at := r.Byte(), int64(r.U64())
	id, ok := routing.ParseKey(string(r.Rest))
	if r.Bad || !ok || version != FormatV1 {
		return Alarm{}, Corrupt("alarm")
	}
	return Alarm{at, id}, nil
}

// PendingWork is what a partition has to do even if nobody calls it.
type PendingWork struct {
	Alarm       int64 // its time, or 0 if there is none
	Streams     []StoredStream
	Receipts    bool
	Withdrawals bool
	// Operations are the IDs of the running operations.
	Operations []string
}

// ReadPendingWork reads the pending work of a partition.
func ReadPendingWork(v View, uid uint64) (d PendingWork, err error) {
	row, ok, err := v.Get(SpaceAlarms, binary.BigEndian.AppendUint64(nil, uid))
	if err != nil {
		return d, err
	}
	if ok {
		a, err := DecodeAlarm(row)
		if err != nil {
			return d, err
		}
		d.Alarm = a.At
	}
	if d.Streams, err = Streams(v, uid); err != nil {
		return d, err
	}
	running, err := RunningOperations(v, uid)
	if err != nil {
		return d, err
	}
	for _, o := range running {
		d.Operations = append(d.Operations, o.ID)
	}
	if d.Withdrawals, err = hasWithdrawals(v, uid); err != nil {
		return d, err
	}
	// One is enough to start the sweep, which reads the rest in pages.
	receipts, err := Receipts(v, uid, Receipt{}, 1)
	d.Receipts = len(receipts) > 0
	return d, err
}

// alarm checks an alarm. The next owner writes a missing one again.
func (c *checker) alarm(key, value []byte) {
	if _, err := DecodeAlarm(value); err != nil || len(key) != 8 {
		c.discard("the row cannot be read")
	}
}
