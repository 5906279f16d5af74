package ready

import (
	"github.com/switchyard-dev/switchyard/internal/matching/partition/timers"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Task is a ready task in memory.
type Task struct {
	Seq uint64
	Loc rows.Location
	// ReadyAt decides the order among the tasks of one key. It is on the wall clock, in unix nanoseconds.
	ReadyAt int64
	// DueAt is the task's time in the timer index, or 0 for a fresh task. It is negative if a worker had the task before;
	// see rows.OwnTime.
	DueAt     int64
	LastError string
	Body      []byte // as stored
	Batch     uint64 // the batch that adds it; 0 if it was read
	Attempt   int32  // attempts so far
	Outside   bool   // it has yet to pass the gate of its key

	gone    bool   // removed; heaps and rings drop it when they come across it
	ahead   uint8  // 1 + the slot of the filter that has read it ahead, or 0; see kinds_ahead.go
	refused uint32 // a bit for each filter that is known not to take it
	inc     uint32 // by how much it advances the virtual time of its key
	queue   *keyQueue
}

// CameDue returns the task of a timer. drift is how far the wall clock is ahead of the partition's own time.
func CameDue(u *timers.Timer, body []byte, drift int64) *Task {
	return &Task{
		Seq: u.Seq, Loc: u.Loc, ReadyAt: rows.WallTime(u.At, drift), DueAt: u.At,
		Attempt: u.Attempt, Outside: !u.Admitted, LastError: u.LastError, Body: body,
	}
}

// Timer returns the timer of a task that came due.
func (t *Task) Timer() *timers.Timer {
	row := rows.Scheduled{Loc: t.Loc, Admitted: !t.Outside, Attempt: t.Attempt, LastError: t.LastError}
	return &timers.Timer{At: t.DueAt, Seq: t.Seq, Scheduled: row}
}

// Ref identifies the task.
func (t *Task) Ref() rows.TaskRef {
	id, _ := rows.BodyID(t.Body) // checked when the body was read or written
	return rows.TaskRef{Seq: t.Seq, ID: id, Constraints: rows.BodyConstraints(t.Body)}
}

// Priority is that of a task which is or was in a Queue.
func (t *Task) Priority() uint8 { return t.queue.priority }

// ReadAhead reports whether the task is a fresh one that was read ahead, so that the window has yet to read its position.
func (t *Task) ReadAhead() bool { return t.ahead != 0 && t.DueAt == 0 }

func (t *Task) position() rows.Position { return t.Loc.Position(t.Seq) }

// taskOverhead is roughly what a task takes in memory besides its body, in bytes.
const taskOverhead = 192

// Size estimates the memory of the task, in bytes.
func (t *Task) Size() int { return len(t.Body) + taskOverhead }
