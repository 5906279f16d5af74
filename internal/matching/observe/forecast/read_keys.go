package forecast

import (
	"encoding/hex"
	"math"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Only the target's key is tracked by name. For other keys, the survey records how many tasks will inherit the slot of each
// ready or running task.

// readLine sets t.Line if the task has yet to get a slot of its key.
func (r *reader) readLine(t *Task) error {
	f := r.Task
	slots, limited := r.Limits.slots(t.Key)
	// A task that has its slot goes back into line if the key was stopped since.
	if admitted := f.State == rows.StoredFresh || f.Admitted; t.Key == "" || !limited || admitted && slots > 0 {
		return nil
	}
	key, err := rows.GetKeyRow(r.View, r.Meta.UID, t.Key)
	if err != nil {
		return err
	}
	line := &Line{Slots: slots}
	t.Line, r.anchor = line, nil
	if r.Limits.Ordered {
		return r.readGroup(t, key.Lane(rows.GroupLane).Low)
	}
	inLine := f.Held.Reasons == rows.HeldByKey
	for l := &key.Lanes; l != nil; l = l.Next {
		// Ready tasks with a lower priority do not block a slot. readLeases counts the running ones.
		if l.Number <= f.Constraints.Lane {
			line.Admitted += int64(l.Admitted)
		}
	}
	for lane := uint8(1); lane <= f.Constraints.Lane; lane++ {
		l, end := key.Lane(lane), rows.Position{Priority: lane + 1}
		if l.Waiting == 0 {
			continue
		}
		// A lane that is entirely ahead does not have to be counted.
		limit, n := keptLine, int(l.Waiting)
		if inLine && lane == f.Constraints.Lane {
			limit, end = lineRows*r.Rows, f.Held.Place.Position(f.Seq)
		}
		counted, err := r.scanLine(rows.Position{Priority: lane, Pass: l.Low}, end, limit)
		if err != nil {
			return err
		}
		if end.Priority == lane {
			n, line.Cut = counted, counted == limit
		}
		line.Before += int64(n)
	}
	return nil
}

// scanLine counts up to limit tasks between two places in the line of the task, and notes the first of them.
func (r *reader) scanLine(from, to rows.Position, limit int) (n int, err error) {
	err = rows.ScanLine(r.View, r.Meta.UID, r.survey.Task.Key, from, to, func(seq uint64) bool {
		if len(r.inLine) < keptLine {
			r.inLine = append(r.inLine, seq)
		}
		if r.Limits.Ordered && len(r.members) < r.Rows {
			r.members = append(r.members, seq)
		}
		n++
		return n < limit
	})
	return n, err
}

// streamsOf calls fn with the stream of each task, skipping tasks whose bodies are in the backlog.
func (r *reader) streamsOf(seqs []uint64, fn func(i int, b *builder, addedAt int64)) error {
	body := func(v rows.View, i int) ([]byte, bool, error) {
		return rows.GetBody(v, r.Meta.UID, &rows.Location{Deferred: true}, seqs[i])
	}
	v := rows.ReadAhead(r.View, len(seqs), func(v rows.View, i int) { _, _, _ = body(v, i) })
	for i := range seqs {
		stored, ok, err := body(v, i)
		if ok && err == nil {
			_, err = rows.BodyID(stored)
		}
		if err != nil {
			return err
		}
		if ok {
			fn(i, r.stream(rows.BodyShare(stored)), rows.BodyAddedAt(stored))
		}
	}
	return nil
}

// readHeld finds the streams of the tasks that wait for their keys.
func (r *reader) readHeld() error {
	if r.Meta.Counts.Held == 0 {
		return nil
	}
	var held []uint64
	left := r.Rows
	err := rows.ScanHeldRows(r.View, r.Meta.UID, func(seq uint64, reasons rows.HoldReasons) bool {
		if left--; reasons == rows.HeldByKey {
			held = append(held, seq)
		}
		return left > 0 && len(held) < keptGroups
	})
	if err == nil {
		err = r.streamsOf(held, func(_ int, b *builder, _ int64) { b.Held++ })
	}
	if err != nil {
		return err
	}
	place := 0
	return r.streamsOf(r.inLine, func(_ int, b *builder, _ int64) { b.InLine, place = append(b.InLine, place), place+1 })
}

// lineRows is the number of line rows that cost as much to read as one body.
const lineRows = 10

// readGroup counts the earlier tasks of the task's group, and looks at the first.
func (r *reader) readGroup(t *Task, low uint64) error {
	seq, line := r.Task.Seq, t.Line
	n, err := r.scanLine(rows.Position{Priority: rows.GroupLane, Pass: low}, rows.GroupPlace(seq).Position(seq), lineRows*r.Rows)
	if err != nil || n == 0 {
		return err
	}
	line.Before, line.Cut = int64(n), n == lineRows*r.Rows
	if err := r.readMembers(line); err != nil {
		return err
	}
	id, head, ok, err := r.headOf(t.Key, seq)
	if line.Head = id; !ok {
		return err
	}
	switch head.State {
	case rows.StoredDead:
		if !r.Limits.SkipDead {
			line.HeadState = HeadDead
		}
		return nil
	case rows.StoredHeld:
		// A head that is held by its key alone is about to get the slot.
		if head.Held.Reasons != rows.HeldByKey {
			line.HeadState = HeadHeld
		}
		return nil
	case rows.StoredLeased:
		line.HeadState = HeadLeased
	case rows.StoredFresh:
		r.anchor = new(head.Loc.Position(head.Seq))
	case rows.StoredScheduled:
		in := r.seconds(rows.WallTime(head.At, r.Drift))
		if in > 0 {
			line.HeadState = HeadTimed
		}
		b := r.streamOf(&head.Body)
		b.Timed = append(b.Timed, Timed{Run{Count: 1, Own: true}, max(in, 0)})
		r.headSeq, r.own = head.Seq, 1
	}
	line.Admitted, line.Before, r.inLine = 1, line.Before-1, r.inLine[1:]
	return nil
}

// readMembers finds what the tasks between the head of a group and the target wait for, besides their turn.
func (r *reader) readMembers(line *Line) error {
	line.Unsure = int64(len(r.members)) < line.Before
	members, uid := r.members[1:], r.Meta.UID
	v := rows.ReadAhead(r.View, len(members), func(v rows.View, i int) { _, _, _ = rows.GetGates(v, uid, members[i]) })
	var seqs [2]uint64
	var last [2]Delayed
	for i, seq := range members {
		at, reasons, err := rows.GetGates(v, uid, seq)
		if err != nil {
			return err
		}
		line.Unsure = line.Unsure || reasons&^rows.HeldByKey != 0
		// On a tie the earlier task matters, since more tasks have to run after it.
		switch d := (Delayed{In: r.seconds(rows.WallTime(at, r.Drift)), Tasks: int(line.Before) - 1 - i}); {
		case at == 0:
		case d.In > last[0].In:
			last, seqs = [2]Delayed{d, last[0]}, [2]uint64{seq, seqs[0]}
		case d.In > last[1].In:
			last[1], seqs[1] = d, seq
		}
	}
	for i, d := range last {
		if d.In <= 0 {
			break
		}
		body, _, err := rows.GetBody(r.View, uid, &rows.Location{Deferred: true}, seqs[i])
		if err != nil {
			return err
		}
		id, err := rows.BodyID(body)
		if err != nil {
			return err
		}
		d.ID = id.String()
		line.Delayed = append(line.Delayed, d)
	}
	return nil
}

// readKeys finds out how many tasks wait behind each one that has a slot.
func (r *reader) readKeys() error {
	if r.Meta.Counts.Held == 0 {
		return nil
	}
	r.followers = map[string]float64{}
	var sum, placed, lineSlots float64
	var still []string // keys with a line, of which no task is ready or running
	err := rows.ScanKeyRows(r.View, r.Meta.UID, func(name []byte, row *rows.KeyRow) bool {
		var waiting, admitted float64
		for l := &row.Lanes; l != nil; l = l.Next {
			waiting, admitted = waiting+float64(l.Waiting), admitted+float64(l.Admitted)
		}
		if slots, limited := r.Limits.slots(string(name)); waiting > 0 && limited && slots <= 0 {
			r.survey.Stuck = KeyConcurrency
		} else if admitted > 0 {
			if placed += waiting; waiting > 0 {
				lineSlots += float64(slots)
			}
		} else if waiting > 0 && len(still) < keptGroups {
			still = append(still, string(name))
		}
		each := waiting / max(admitted, 1)
		r.followers[string(name)], sum = each, sum+each
		return len(r.followers) < r.Rows
	})
	// If the scan was cut short, its totals are useless, so the mean is used for the keys that it did not reach.
	if len(r.followers) == r.Rows {
		r.usualFollowers = sum / float64(r.Rows)
	} else {
		r.survey.Unplaced = max(float64(r.Meta.Counts.Held-r.survey.Suspended)-placed, 0)
		r.survey.Lined, r.survey.LineSlots = placed, lineSlots
	}
	if err != nil || r.Task != nil || !r.Limits.Ordered || r.Limits.SkipDead || r.Meta.Counts.Dead == 0 {
		return err
	}
	// A queue never catches up while a dead task blocks a group. Only idle groups can have one.
	for _, key := range still {
		_, head, ok, err := r.headOf(key, math.MaxInt64)
		if err != nil {
			return err
		}
		if ok && head.State == rows.StoredDead {
			r.survey.Stuck = Group
			break
		}
	}
	return nil
}

// headOf returns the first task of a group, if it is ahead of task seq and has not ended.
func (r *reader) headOf(key string, seq uint64) (text string, head rows.Found, ok bool, err error) {
	if text, err = rows.FirstAhead(r.View, r.Meta.UID, key, seq); err != nil || text == "" {
		return "", head, false, err
	}
	var id routing.TaskID
	_, _ = hex.Decode(id[:], []byte(strings.ReplaceAll(text, "-", ""))) // FirstAhead has just formatted it
	head, ok, err = rows.FindTask(r.View, r.Meta.UID, id)
	return text, head, err == nil && ok && !head.Gone, err
}

// isOwn reports whether the target waits for tasks with this key.
func (r *reader) isOwn(key []byte) bool {
	t := r.survey.Task
	return t != nil && t.Line != nil && string(key) == t.Key
}

// followersOf returns how many tasks will inherit a task's slot. Followers with the target's key are in its Line.
func (r *reader) followersOf(key []byte) float64 {
	if len(key) == 0 || r.isOwn(key) {
		return 0
	}
	if n, ok := r.followers[string(key)]; ok {
		return n
	}
	return r.usualFollowers
}
