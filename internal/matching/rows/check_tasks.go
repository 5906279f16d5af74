package rows

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The rules for the rows of a task. An index is rebuilt from what it points to. Whatever else is in doubt becomes a dead
// task: that loses nothing, runs nothing early or twice at a time, and leaves the decision to a person.

// DamagedKind is the kind of the dead task that replaces an unreadable row. Its payload is the row.
const DamagedKind = "switchyard.damaged"

var deferred = Location{Deferred: true}

// seqOf returns the sequence number at the end of a key of the given length, or 0 if the key is invalid.
func (c *checker) seqOf(key []byte, length int) uint64 {
	if len(key) != length || LastSeq(key) >= seqLimit {
		return 0
	}
	c.Census.LastSeq = max(c.Census.LastSeq, LastSeq(key))
	return LastSeq(key)
}

func (c *checker) seqKey(seq uint64) []byte { return appendSeqKey(nil, c.UID, seq) }

func (c *checker) bodyAt(loc Location, seq uint64) []byte {
	return c.get(loc.Space(), loc.AppendBodyKey(nil, c.UID, seq))
}

func (c *checker) lease(seq uint64) (l Lease, ok bool) {
	row := c.get(SpaceLeases, c.seqKey(seq))
	ok = row != nil && l.decode(row) == nil
	return l, ok
}

// scheduled follows a task's row in when. value is nil if that leads nowhere.
func (c *checker) scheduled(seq uint64) (key, value []byte) {
	at := c.get(SpaceWhen, c.seqKey(seq))
	if len(at) != 8 {
		return nil, nil
	}
	key = AppendTimerKey(nil, c.UID, int64(binary.BigEndian.Uint64(at)), seq)
	return key, c.get(SpaceTimers, key)
}

func (c *checker) timer(key, _ []byte) {
	seq := c.seqOf(key, 24)
	if seq == 0 {
		c.discard("the key is invalid")
	} else if indexed, value := c.scheduled(seq); value == nil {
		c.report("the index of timers does not lead to this row", "rebuild the index")
		c.set(SpaceWhen, c.seqKey(seq), when(scheduledAt(key)).Append(nil))
	} else if scheduledAt(indexed) != scheduledAt(key) {
		// The row that the index leads to stays, so the task is neither lost nor delivered twice.
		c.discard("the task is also scheduled for another time")
	}
}

func (c *checker) body(key, value []byte) {
	loc, seq := c.locate(key)
	var t Body
	if t.Decode(value) != nil {
		// The id may have survived. It can be trusted if its own row agrees.
		var id routing.TaskID
		copy(id[:], value[min(len(value), 2):])
		if row, ok := c.idRow(id); !ok || row.Seq != seq {
			id = routing.TaskID{}
		}
		c.setAside(c.standIn(id), seq, "the task cannot be read")
		return
	}
	if t.Constraints.Has(FlagWaits) {
		defer c.waiting(t.ID)
	}
	if t.Constraints.GetUnique() != "" {
		defer c.claimed(t.ID) // in the state that the remedies below leave it in
	}
	row, ok := c.idRow(t.ID)
	// The row of an id is not rewritten when the body leaves the backlog, so for a deferred body its location may
	// be out of date.
	indexed := ok && row.Seq == seq && row.Ending == EndingNone && (loc.Deferred || row.Loc == loc)
	switch {
	case seq == 0:
		// The state rows under that number may be the other task's, so this one needs a number of its own.
		c.setAside(t, 0, "the task's key is invalid, or has the sequence number of another task")
	case !indexed && c.idTaken(t.ID, seq):
		c.setAside(t, seq, fmt.Sprintf("another task also has the id %v", t.ID))
	case !c.countTask(t.ID, loc, seq, len(value)):
		c.setAside(t, seq, "the task's state is missing or damaged")
	case !indexed:
		c.report(fmt.Sprintf("task %v cannot be found by its id", t.ID), "rebuild the index")
		c.set(SpaceIDs, AppendIDKey(nil, c.UID, t.ID), (&IDRow{Seq: seq, AddedAt: t.AddedAt, Loc: loc, Sequence: t.Constraints.GetSequence()}).Append(nil))
	case t.Constraints.GetKey() != "":
		c.keyed(&t, loc, seq)
	}
}

// locate decodes the key of a body. seq is 0 if the key is invalid or another body has the same number.
func (c *checker) locate(key []byte) (loc Location, seq uint64) {
	if c.space == SpaceDeferred {
		return deferred, c.seqOf(key, 16)
	}
	p, _ := backlogPosition(key)
	loc, seq = Location{Priority: p.Priority, Pass: p.Pass}, c.seqOf(key, 25)
	if p.Priority == 0 || p.Priority > MaxPriority || p.Pass == 0 || c.inBacklog[seq] || c.bodyAt(deferred, seq) != nil {
		return loc, 0
	}
	// The backlog cannot be searched by number, so a twin on another page shows only once it is leased. Until then it
	// does no harm.
	if l, ok := c.lease(seq); ok && l.Loc != loc && c.bodyAt(l.Loc, seq) != nil {
		return loc, 0
	}
	c.inBacklog[seq] = true
	return loc, seq
}

var stateSpaces = [...]keyspace.Space{SpaceLeases, SpaceDead, SpaceWhen, SpaceHeld}

// countTask counts a task by its state, and reports whether it has a valid one. Of several, the lease wins, because a
// worker may be running the task.
func (c *checker) countTask(id routing.TaskID, loc Location, seq uint64, size int) bool {
	states := 0
	for _, space := range stateSpaces {
		if c.get(space, c.seqKey(seq)) != nil {
			states++
		}
	}
	keep := func(space keyspace.Space, name string, count *int64, lastError string) bool {
		*count++
		c.Census.Bytes += int64(size + len(lastError))
		if states > 1 {
			c.report(fmt.Sprintf("task %v has %d states", id, states), "keep it "+name)
			c.deleteStates(seq, space)
		}
		return true
	}
	counts := &c.Census.Counts
	// Only a body in the backlog may have no state. Nothing would ever deliver a deferred one without it.
	if states == 0 && !loc.Deferred {
		b := &c.Census.Backlog[loc.Priority]
		// The backlog is scanned in order, so the first task of a priority has its lowest pass.
		if b.Fresh++; b.Fresh == 1 {
			b.Low = loc.Pass
		}
		b.High = loc.Pass
		return keep(0, "fresh", &counts.Fresh, "")
	}
	if l, ok := c.lease(seq); ok && l.Loc == loc && l.ID == id {
		return keep(SpaceLeases, "leased", &counts.Leased, l.LastError)
	}
	// Dead wins over scheduled, because an operator can redrive a task but cannot undo its delivery.
	var d DeadRow
	if d.decode(c.get(SpaceDead, c.seqKey(seq))) == nil && d.Loc == loc {
		return keep(SpaceDead, "dead", &counts.Dead, d.LastError)
	}
	var h Held
	if h.decode(c.get(SpaceHeld, c.seqKey(seq))) == nil && loc.Deferred {
		if h.Aside() {
			c.Census.Blocked++
		}
		c.suspended(seq, &h)
		c.withdrawing(seq, &h)
		return keep(SpaceHeld, "held", &counts.Held, h.LastError)
	}
	var s Scheduled
	if _, row := c.scheduled(seq); s.Decode(row) == nil && s.Loc == loc {
		if s.Attempt > 0 {
			c.Census.Retries++
		}
		return keep(SpaceWhen, "scheduled", &counts.Scheduled, s.LastError)
	}
	return false
}

func (c *checker) deleteStates(seq uint64, except keyspace.Space) {
	// The timer index goes first, because its row can be found only while the row in when exists.
	if key, row := c.scheduled(seq); row != nil && except != SpaceWhen {
		c.set(SpaceTimers, key, nil)
	}
	for _, space := range stateSpaces {
		if space != except {
			c.set(space, c.seqKey(seq), nil)
		}
	}
}

// state checks that a row in one of the stateSpaces has a body. The check of that body covers the rest.
func (c *checker) state(key, _ []byte) {
	seq := c.seqOf(key, 16)
	if seq == 0 {
		c.discard("the key is invalid")
		return
	}
	// Only a task on its first lease has a state while its body is still in the backlog, and only the lease says
	// where in the backlog that is.
	l, leased := c.lease(seq)
	if c.bodyAt(deferred, seq) == nil && (!leased || c.bodyAt(l.Loc, seq) == nil) {
		// The task's content is gone. Deleting this row too would hide the loss from the operator.
		c.setAside(c.standIn(l.ID), seq, "the row leads to no task")
	}
}

func (c *checker) id(key, value []byte) {
	var row IDRow
	if len(key) != 24 || row.Decode(value) != nil || row.Seq >= seqLimit {
		c.discard("the row cannot be read")
		return
	}
	// Ids are remembered after their tasks have ended, so a row without a body is normal. Its number must not be
	// given out again, or the id would lead to another task.
	c.Census.LastSeq = max(c.Census.LastSeq, row.Seq)
	if found, ok := c.follow(row); ok && found != routing.TaskID(key[8:]) {
		c.discard(fmt.Sprintf("the id %v leads to task %v", routing.TaskID(key[8:]), found))
	}
}

func (c *checker) idRow(id routing.TaskID) (row IDRow, ok bool) {
	ok = row.Decode(c.get(SpaceIDs, AppendIDKey(nil, c.UID, id))) == nil
	return row, ok
}

// follow returns the id in the body that FindTask would reach from row.
func (c *checker) follow(row IDRow) (routing.TaskID, bool) {
	body := c.bodyAt(row.Loc, row.Seq)
	if body == nil {
		body = c.bodyAt(deferred, row.Seq)
	}
	id, err := BodyID(body)
	return id, err == nil && row.Ending == EndingNone
}

// idTaken reports whether a task other than seq has an id.
func (c *checker) idTaken(id routing.TaskID, seq uint64) bool {
	row, ok := c.idRow(id)
	if !ok || row.Seq == seq {
		return false
	}
	found, ok := c.follow(row)
	return ok && found == id
}

// standIn returns a task that contains the current row.
func (c *checker) standIn(id routing.TaskID) Body {
	return Body{ID: id, AddedAt: c.Now, Kind: DamagedKind, Payload: c.row.Value,
		Headers: []Header{{"key", hex.EncodeToString(c.row.Key)}, {"space", c.row.Space}}}
}

// setAside replaces the current row by the dead task t. It gets a new sequence number and a new id if it needs them.
func (c *checker) setAside(t Body, seq uint64, problem string) {
	if seq == 0 {
		seq = c.FreeSeq
		c.FreeSeq++
	}
	// The deletions come first, because the dead task may get the very key that the damaged row had.
	c.deleteStates(seq, SpaceDead)
	c.set(c.space, c.row.Key, nil)
	if t.ID == (routing.TaskID{}) || c.idTaken(t.ID, seq) {
		// A check announces the same id that fixing will use. The leading zeros keep it below ids that are ordered by
		// time, or every later add would need a lookup; see Loaded.LastID.
		sum := sha256.Sum256(append([]byte{byte(c.space)}, c.row.Key...))
		t.ID = routing.TaskID(sum[:16])
		clear(t.ID[:4])
	}
	c.report(problem, fmt.Sprintf("set it aside as dead task %v", t.ID))
	body, dead := t.Append(nil), DeadRow{Loc: deferred, DeadAt: c.Now, LastError: "set aside by a repair: " + problem}
	c.set(SpaceDeferred, c.seqKey(seq), body)
	c.set(SpaceDead, c.seqKey(seq), dead.Append(nil))
	c.set(SpaceIDs, AppendIDKey(nil, c.UID, t.ID), (&IDRow{Seq: seq, AddedAt: t.AddedAt, Loc: deferred}).Append(nil))
	c.Census.Counts.Dead++
	c.Census.Bytes += int64(len(body) + len(dead.LastError))
}
