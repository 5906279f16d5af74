package readahead

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Query is what the partition says about a read.
type Query struct {
	// Selects reports whether a task is of the reader's kinds. It is called outside of the partition's goroutine.
	Selects func(body []byte) bool
	// Lows are the low marks of the backlog.
	Lows [rows.MaxPriority + 1]uint64
	// Due is the present as a pass, for a lane of timers.
	Due uint64
	// Look bounds the rows that are read, selected or not.
	Look Size
	// Overhead is what a task takes in memory besides its body, in bytes.
	Overhead int
}

// Read asks for the tasks of some kinds in the spans of one lane.
type Read struct {
	Query
	lane  uint8
	spans spans
	room  Size // bounds the result
}

// Found answers Read.
type Found struct {
	tasks []Task
	rest  spans // that it has not read
	full  bool  // it has ended at a limit
}

// Task is a task that was read ahead.
type Task struct {
	At    rows.Position
	Timer rows.Scheduled // in a lane of timers
	Body  []byte
}

// Run reads the rows.
func (r Read) Run(v rows.View, uid uint64) (Found, error) {
	out := Found{}
	for i, s := range r.spans {
		read := r.backlog
		if r.lane >= TimerLanes {
			read = r.timers
		}
		next, err := read(v, uid, s, &out)
		if err != nil || next != nil {
			if next != nil {
				out.rest = append(spans{{*next, s.to}}, r.spans[i+1:]...)
			}
			return out, err
		}
	}
	return out, nil
}

// spent reports whether a limit is reached. None is before the first row, so each read makes progress.
func (r *Read) spent(out *Found) bool {
	out.full = r.room.Tasks <= 0 || r.room.Bytes <= 0 || r.Look.Tasks <= 0 || r.Look.Bytes <= 0
	return out.full
}

func (r *Read) consider(t Task, out *Found) {
	r.Look.Tasks--
	r.Look.Bytes -= len(t.Body)
	if r.Selects(t.Body) {
		r.room.Tasks--
		r.room.Bytes -= len(t.Body) + r.Overhead
		t.Body = slices.Clone(t.Body)
		out.tasks = append(out.tasks, t)
	}
}

// backlog and timers read a span. If they stop before its end, they return where to continue.

func (r *Read) backlog(v rows.View, uid uint64, s span, out *Found) (next *rows.Position, err error) {
	err = rows.ScanBacklog(v, uid, s.from, &r.Lows, func(p rows.Position, body []byte) bool {
		if s.to.Before(p) {
			return false
		}
		if r.spent(out) {
			next = new(p)
			return false
		}
		r.consider(Task{At: p, Body: body}, out)
		return true
	})
	return next, err
}

func (r *Read) timers(v rows.View, uid uint64, s span, out *Found) (next *rows.Position, err error) {
	if s.from.Pass > r.Due {
		return &s.from, nil
	}
	var due []Task
	var bad error
	from, to := rows.AppendTimerKey(nil, uid, TimerAt(s.from), s.from.Seq), rows.AppendTimerKey(nil, uid, TimerAt(s.to), s.to.Seq)
	err = v.Scan(rows.SpaceTimers, from, append(to, 0), false, func(key, value []byte) bool {
		t := Task{At: TimerPosition(int64(binary.BigEndian.Uint64(key[8:])), rows.LastSeq(key))}
		if t.At.Pass > r.Due || len(due) >= r.Look.Tasks {
			next, out.full = new(t.At), t.At.Pass <= r.Due
			return false
		}
		bad = t.Timer.Decode(value)
		due = append(due, t)
		return bad == nil
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, err
	}
	// Only its body has the kind of a task.
	body := func(v rows.View, i int) ([]byte, bool, error) {
		loc := due[i].Timer.Loc
		return v.Get(loc.Space(), loc.AppendBodyKey(nil, uid, due[i].At.Seq))
	}
	v = rows.ReadAhead(v, len(due), func(v rows.View, i int) { _, _, _ = body(v, i) })
	full := out.full
	for i, t := range due {
		if r.spent(out) {
			return &due[i].At, nil
		}
		var ok bool
		if t.Body, ok, err = body(v, i); err == nil && !ok {
			err = rows.Corrupt("waiting task without a body")
		} else if err == nil {
			_, err = rows.BodyID(t.Body)
		}
		if err != nil {
			return nil, err
		}
		r.consider(t, out)
	}
	out.full = full
	return next, nil
}
