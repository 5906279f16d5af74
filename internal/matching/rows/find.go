package rows

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// View reads the rows of a bucket as of one moment. *storage.View implements it and has the details: above all, a value
// is valid only until the next call, or during fn.
type View interface {
	Get(space keyspace.Space, key []byte) (value []byte, ok bool, err error)
	Scan(space keyspace.Space, from, to []byte, reverse bool, fn func(key, value []byte) bool) error
}

// StoredTask is a task as it was found in the store, with everything that the partition needs to remove or redrive it
// without reading it again.
type StoredTask struct {
	Seq     uint64
	ID      routing.TaskID
	AddedAt int64 // unix nanoseconds
	Loc     Location
	Size    int // of the body, in bytes
	// KeepCompleted is as in the Options of the body.
	KeepCompleted int64
	// ErrorSize is the size of the last error, in bytes.
	ErrorSize int
	// Attempt is the current attempt of a leased task, or the number of past ones. Without it, the task's history would
	// outlive the task.
	Attempt int32
	// Key is the fairness key. It is set for fresh tasks only, which memory keeps by key.
	Key   string
	State storedState
	// At is the time of a scheduled task, as in its key; see OwnTime.
	At          int64
	Constraints *Constraints
	Admitted    bool  // as in the row of a scheduled task
	Held        Held  // the row of a held task
	Cause       Cause // as in the row of a dead task
	// Changed is a result. The partition sets it if the task has changed since it was found, and leaves the task
	// alone. The caller then looks it up again.
	Changed bool
}

type storedState uint8

// The states of a task, by the row beside its body.
const (
	StoredFresh storedState = iota // no row
	StoredScheduled
	StoredLeased
	StoredDead
	StoredHeld
)

// Blocked reports whether the task waits for parents or members.
func (t *StoredTask) Blocked() bool { return t.State == StoredHeld && t.Held.Blocked() }

// Found is everything that the store knows about a task. Which fields are set depends on State.
type Found struct {
	StoredTask
	Gone  bool   // the task has ended, and only its id is left
	Ended Ending // how it ended, if it is gone
	// Recalled says that the task was completed so long ago that it is not known whether it had a result.
	Recalled bool
	// Kept is what stays of an ended task, or nil. Its Body is read only on demand.
	Kept *Kept
	// Departure is as in IDRow.
	Departure *Departure
	// Heir is the task that has superseded it.
	Heir      routing.TaskID
	Body      Body
	LastError string
	ErrorType string // of LastError; only ReadErrorType sets it
	Deadline  int64  // of the lease, on the partition's clock, in nanoseconds
	StartedAt int64  // of the lease, on the same clock
	RenewedAt int64  // when the lease was granted or last extended, on the same clock
	Identity  string
	// Steps has the waits of a suspended task, or the step at which it has last failed. Only ReadSteps sets it.
	Steps []string
	// WorkerVersion is that of the lease.
	WorkerVersion string
	DeadAt        int64 // unix nanoseconds
	// AdmittedAt and ExpiredAt are as in IDRow. They are set only if the task was found through its id.
	AdmittedAt, ExpiredAt int64
}

// GetID reads the row of a task's id. ok is false if there is none.
func GetID(v View, uid uint64, id routing.TaskID) (row IDRow, ok bool, err error) {
	value, ok, err := v.Get(SpaceIDs, AppendIDKey(nil, uid, id))
	if err == nil && ok {
		err = row.Decode(value)
	}
	return row, ok, err
}

// FindTask looks up a task by its id. ok is false if the id is not stored: it was never added, or its task ended and
// the id has been forgotten since. The id of an add that was merged leads to the task that stands for it.
func FindTask(v View, uid uint64, id routing.TaskID) (f Found, ok bool, err error) {
	id, row, ok, err := ResolveID(v, uid, id)
	if err != nil || !ok {
		return f, false, err
	}
	return findByRow(v, uid, id, row)
}

// FindOutcome is FindTask that also finds a recalled task; see IDRow.Recalls.
func FindOutcome(v View, uid uint64, id routing.TaskID) (f Found, ok bool, err error) {
	id, row, ok, err := ResolveID(v, uid, id)
	switch {
	case err == nil && row.Recalls(id):
		return Found{StoredTask: StoredTask{ID: id, AddedAt: row.AddedAt}, Gone: true, Recalled: true}, true, nil
	case err != nil || !ok:
		return f, false, err
	}
	return findByRow(v, uid, id, row)
}

// ResolveID is GetID that follows the id of a merged add. It returns the id to which the row belongs.
func ResolveID(v View, uid uint64, id routing.TaskID) (_ routing.TaskID, row IDRow, ok bool, err error) {
	row, ok, err = GetID(v, uid, id)
	if err == nil && row.Ending == EndingMerged {
		merged := row
		id = merged.Into
		row, ok, err = GetID(v, uid, id)
		// The original may have ended, and a later add may have its id now.
		ok = ok && row.Seq < merged.Seq
	}
	return id, row, ok, err
}

// findByRow reads the task that the row of an id leads to.
func findByRow(v View, uid uint64, id routing.TaskID, row IDRow) (f Found, ok bool, err error) {
	f.StoredTask = StoredTask{Seq: row.Seq, ID: id, AddedAt: row.AddedAt, Loc: row.Loc}
	f.AdmittedAt, f.ExpiredAt = row.AdmittedAt, row.ExpiredAt
	// Cancelling or expiring a task rewrites this row, so there is no body to look for.
	if row.Ending != EndingNone {
		f.Gone, f.Ended, f.Heir, f.Departure = true, row.Ending, row.Into, row.Departure
		k, err := GetKept(v, uid, row.Seq)
		f.setKept(k)
		return f, true, err
	}
	value, ok, err := GetBody(v, uid, &f.Loc, row.Seq)
	if err != nil {
		return f, false, err
	}
	// A completion deletes the body and leaves the id as it is, so an id without a body is a completed task.
	if !ok {
		f.Gone = true
		k, err := GetKept(v, uid, row.Seq)
		f.setKept(k)
		return f, true, err
	}
	// The payload aliases what is decoded, and the value does not survive the next read.
	if err := f.Body.Decode(bytes.Clone(value)); err != nil {
		return f, false, err
	}
	f.Key, f.Size, f.Constraints = f.Body.FairKey, len(value), f.Body.Constraints
	f.KeepCompleted = f.Body.Extensions.Options().KeepCompleted
	err = f.findState(v, uid)
	return f, true, err
}

// GetBody reads the body of task seq. *loc is where it was put when the task was added. If it has been moved out of the
// backlog since, *loc is updated. The body is valid until the next read of v.
func GetBody(v View, uid uint64, loc *Location, seq uint64) (body []byte, ok bool, err error) {
	body, ok, err = v.Get(loc.Space(), loc.AppendBodyKey(nil, uid, seq))
	if err != nil || ok || loc.Deferred {
		return body, ok, err
	}
	// Moving a body does not rewrite the row of the task's id. That saves a write for each retry, at the price of a
	// second read here.
	moved := Location{Deferred: true}
	if body, ok, err = v.Get(moved.Space(), moved.AppendBodyKey(nil, uid, seq)); ok && err == nil {
		*loc = moved
	}
	return body, ok, err
}

// findState reads the row beside the task's body. There is at most one, so the order of the lookups does not matter.
func (f *Found) findState(v View, uid uint64) error {
	key := appendSeqKey(nil, uid, f.Seq)
	for _, s := range [...]stateSpace{
		{space: SpaceLeases, state: StoredLeased}, {space: SpaceWhen, state: StoredScheduled},
		{space: SpaceDead, state: StoredDead}, {space: SpaceHeld, state: StoredHeld},
	} {
		value, ok, err := v.Get(s.space, key)
		if err == nil && ok && s.state == StoredScheduled {
			if len(value) != 8 {
				return Corrupt("time of a timer")
			}
			// The row only has the time, which completes the key of the row that has the rest.
			f.At = int64(binary.BigEndian.Uint64(value))
			// Every batch writes and deletes the two rows together, and a view has the rows of one moment.
			if value, ok, err = v.Get(SpaceTimers, AppendTimerKey(nil, uid, f.At, f.Seq)); err == nil && !ok {
				err = Corrupt("timer without its row")
			}
		}
		if err != nil {
			return err
		}
		if ok {
			err = f.setState(s.state, value)
			f.Cause.Handler = f.Body.completeLink(f.Cause.Handler)
			return err
		}
	}
	// Having no row for the most frequent state keeps an add down to two rows, the body and the id.
	f.State = StoredFresh
	return nil
}

// setState takes over the row of a task's state. That of a scheduled task is its timer, and a fresh task has none.
func (f *Found) setState(state storedState, value []byte) (err error) {
	switch f.State = state; state {
	case StoredLeased:
		var l Lease
		err = l.decode(value)
		// Only a leased task can have its body in either space, so a walk needs the lease to find it.
		f.Attempt, f.Deadline, f.Identity, f.LastError, f.Loc = l.Attempt, l.Deadline, l.Identity, l.LastError, l.Loc
		f.StartedAt, f.RenewedAt, f.Deadline = l.StartedAt, l.Deadline-l.Duration, min(l.Deadline, l.TimesOutAt())
		f.WorkerVersion = l.Extensions.WorkerVersion()
	case StoredScheduled:
		var s Scheduled
		err = s.Decode(value)
		f.Attempt, f.LastError, f.Admitted = s.Attempt, s.LastError, s.Admitted
	case StoredDead:
		var d DeadRow
		err = d.decode(value)
		f.Attempt, f.LastError, f.DeadAt, f.Cause = d.Attempt, d.LastError, d.DeadAt, d.Cause
	case StoredHeld:
		err = f.Held.decode(value)
		f.Attempt, f.LastError = f.Held.Attempt, f.Held.LastError
	}
	f.ErrorSize = len(f.LastError)
	return err
}

// fillBody reads the body at f.Loc. ok is false if there is none.
func (f *Found) fillBody(v View, uid uint64) (bool, error) {
	// Unlike the row of an id, the row of a dead task is written after the body was moved, so its location is exact and
	// one read is enough.
	value, ok, err := v.Get(f.Loc.Space(), f.Loc.AppendBodyKey(nil, uid, f.Seq))
	if err != nil || !ok {
		return false, err
	}
	if err := f.Body.Decode(bytes.Clone(value)); err != nil {
		return false, err
	}
	f.ID, f.AddedAt, f.Size, f.Constraints = f.Body.ID, f.Body.AddedAt, len(value), f.Body.Constraints
	f.KeepCompleted = f.Body.Extensions.Options().KeepCompleted
	f.Cause.Handler = f.Body.completeLink(f.Cause.Handler)
	return true, nil
}

// anyRow reports whether a space has a row in [from, to).
func anyRow(v View, space keyspace.Space, from, to []byte) (found bool, err error) {
	err = v.Scan(space, from, to, false, func(_, _ []byte) bool {
		found = true
		return false
	})
	return found, err
}

// readAheadBytes bounds the rows that ReadAhead keeps. Further ones are read one by one.
const readAheadBytes = 2 << 20

// remoteView is a view for which each call may be a round trip.
type remoteView interface {
	Remote() bool
	GetMany(space keyspace.Space, keys [][]byte, fn func(i int, value []byte, ok bool) bool) error
}

// ReadAhead returns a view in which n lookups find their rows without further round trips. It tries all lookups,
// fetches the rows that they have asked for together, and repeats that until none is missing. So the number of round trips
// depends on the steps of one lookup, and not on n. lookUp must have no effects. Errors are left to the real lookups.
func ReadAhead(v View, n int, lookUp func(v View, i int)) View {
	remote, ok := v.(remoteView)
	// Repeating the lookups pays off only if it saves round trips.
	if n < 2 || !ok || !remote.Remote() {
		return v
	}
	c := &cachedView{View: v, rows: map[cachedKey]cachedRow{}}
	for more := true; more; more = c.fetch(remote) {
		c.missing = map[keyspace.Space][][]byte{}
		for i := range n {
			lookUp(c, i)
		}
	}
	c.missing = nil
	return c
}

type cachedView struct {
	View
	rows    map[cachedKey]cachedRow
	size    int
	missing map[keyspace.Space][][]byte // nil once the tries are over
}

type cachedKey struct {
	space keyspace.Space
	key   string
}

type cachedRow struct {
	value           []byte
	fetched, exists bool
}

var errNotFetched = errors.New("rows: not fetched yet")

func (c *cachedView) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	k := cachedKey{space, string(key)}
	switch row, asked := c.rows[k]; {
	case row.fetched:
		return row.value, row.exists, nil
	case c.missing == nil:
		return c.View.Get(space, key)
	case !asked:
		c.rows[k], c.missing[space] = cachedRow{}, append(c.missing[space], bytes.Clone(key))
	}
	// An error stops the lookup. If the row seemed absent instead, the lookup would go on to ask for rows that it does
	// not need.
	return nil, false, errNotFetched
}

// fetch reads the missing rows, and reports whether another try could get further.
func (c *cachedView) fetch(v remoteView) bool {
	for space, keys := range c.missing {
		err := v.GetMany(space, keys, func(i int, value []byte, ok bool) bool {
			// Absent rows are remembered too, because a task's state is found by trying one space after another.
			c.rows[cachedKey{space, string(keys[i])}] = cachedRow{bytes.Clone(value), true, ok}
			c.size += len(value)
			return c.size < readAheadBytes
		})
		if err != nil || c.size >= readAheadBytes {
			return false
		}
	}
	return len(c.missing) > 0
}
