package readahead

import (
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The lanes of a reader are the priorities, which begin with 1, and from TimerLanes on the clocks.
const (
	TimerLanes = rows.MaxPriority + 1
	Lanes      = TimerLanes + 2
)

// TimerPosition returns the position of a timer, which has its time as the pass.
func TimerPosition(at int64, seq uint64) rows.Position {
	return rows.Position{Priority: TimerLanes + uint8(rows.ClockOf(at)), Pass: uint64(at &^ rows.OwnTime), Seq: seq}
}

// TimerAt is the reverse of TimerPosition.
func TimerAt(p rows.Position) int64 { return rows.Clocks[p.Priority-TimerLanes] | int64(p.Pass) }

// Size is a number of tasks and of their bytes.
type Size struct{ Tasks, Bytes int }

// Reader reads ahead for one list of kinds. Its methods take a share, which is how much it may keep in memory in each lane.
type Reader struct {
	lanes    [Lanes]lane
	reading  uint8 // the lane of the read under way, or 0
	caughtUp uint32
}

type lane struct {
	missing spans
	kept    Size // in memory because of the reader
}

func (l *lane) room(share Size) Size {
	return Size{share.Tasks - l.kept.Tasks, share.Bytes - l.kept.Bytes}
}

// NewReader returns a reader that has read nothing.
func NewReader() (r Reader) {
	for lane := uint8(1); lane < Lanes; lane++ {
		r.lanes[lane].missing = spans{wholeLane(lane)}
	}
	return r
}

// Missed records that a task of its kinds may be only in the store.
func (r *Reader) Missed(p rows.Position) {
	l := &r.lanes[p.Priority]
	l.missing = l.missing.with(span{p, p})
}

// WillRead reports whether a position is still to be read.
func (r *Reader) WillRead(p rows.Position) bool {
	return slices.ContainsFunc(r.lanes[p.Priority].missing, func(s span) bool { return !p.Before(s.from) && !s.to.Before(p) })
}

// CanKeep reports whether a task may stay in memory for the reader: it has read all earlier ones, and has room.
func (r *Reader) CanKeep(p rows.Position, share Size) bool {
	l := &r.lanes[p.Priority]
	behind := len(l.missing) > 0 && !p.Before(l.missing[0].from) || r.reading == p.Priority
	room := l.room(share)
	return !behind && room.Tasks > 0 && room.Bytes > 0
}

// Count counts a task of some size that is in memory for the reader (n is 1), or that leaves it again (n is -1).
func (r *Reader) Count(lane uint8, n, bytes int) {
	kept := &r.lanes[lane].kept
	kept.Tasks += n
	kept.Bytes += n * bytes
}

// SkipTo records that nothing before a position has to be read in a lane.
func (r *Reader) SkipTo(lane uint8, p rows.Position) {
	r.lanes[lane].missing = r.lanes[lane].missing.since(p)
}

// SkipAll records that a lane is empty.
func (r *Reader) SkipAll(lane uint8) { r.lanes[lane].missing = nil }

// Next returns the first position to read in a lane. ok is false if there is none, or too little room.
func (r *Reader) Next(lane uint8, share Size) (p rows.Position, ok bool) {
	l := &r.lanes[lane]
	if len(l.missing) == 0 {
		return p, false
	}
	// Waiting until half of the room is free makes each read worth its while.
	room := l.room(share)
	return l.missing[0].from, room.Tasks > l.kept.Tasks && room.Bytes > l.kept.Bytes
}

// Begin returns the read of a lane. There is only one at a time.
func (r *Reader) Begin(lane uint8, share Size, q Query) Read {
	l := &r.lanes[lane]
	read := Read{Query: q, lane: lane, spans: l.missing, room: l.room(share)}
	l.missing = nil
	r.reading = lane
	return read
}

// Got takes the result of the read. take makes a task ready, unless it has changed since the read began; it is read again then.
func (r *Reader) Got(found Found, take func(*Task) bool) {
	l := &r.lanes[r.reading]
	for _, s := range found.rest {
		l.missing = l.missing.with(s)
	}
	for i := range found.tasks {
		if t := &found.tasks[i]; !take(t) {
			r.Missed(t.At)
		}
	}
	if !found.full {
		r.caughtUp++
	}
	r.reading = 0
}

// Reading reports whether a read has begun and not ended.
func (r *Reader) Reading() bool { return r.reading != 0 }

// CaughtUp counts the reads that have left nothing to read.
func (r *Reader) CaughtUp() uint32 { return r.caughtUp }
