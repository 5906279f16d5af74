package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Site is a partition at a moment.
type Site struct {
	View rows.View
	ID   routing.Partition
	UID  uint64
	// Wall is in unix nanoseconds, and Time on the partition's clock; see rows.WallTime for Drift.
	Wall, Time, Drift int64
	// These are settings of the queue.
	MaxAttempts int32
	Ordered     bool
}

// Run edits the journal of one task. It sees its own changes. If a read fails, its answers mean nothing, and Finish has the error.
type Run struct {
	Site
	task  *rows.Found
	lease *rows.Lease // under which the edit is made, or nil
	err   error

	head, stored rows.Journal
	steps        map[uint64]*entry
	names        map[rows.StepName]uint64 // of new entries
	edit         rows.JournalEdit
	// Effort is about how many bytes have been read.
	Effort int64
}

// entry is a step with what the head has counted of it.
type entry struct {
	rows.Step
	size    int64
	changed bool
}

// Open begins an edit for a task that a lookup has found.
func Open(s Site, f *rows.Found) *Run {
	r := &Run{Site: s, task: f, head: rows.Journal{Seq: f.Seq}, steps: map[uint64]*entry{}, Effort: int64(f.Size)}
	if r.edit.Task = f.StoredTask; f.Gone || f.Ties.Has(rows.TieSteps|rows.TieLogged) {
		r.get(&r.head)
	}
	r.stored = r.head
	return r
}

// OpenLeased begins an edit for the worker of task seq.
func OpenLeased(s Site, seq uint64, l *rows.Lease) *Run {
	r := Open(s, &rows.Found{StoredTask: rows.StoredTask{Seq: seq, ID: l.ID, State: rows.StoredLeased, Loc: l.Loc, Ties: l.Ties}})
	r.lease, r.edit.Nonce = l, l.Nonce
	return r
}

// Finish returns the edit.
func (r *Run) Finish() (*rows.JournalEdit, error) {
	e := &r.edit
	for _, number := range slices.Sorted(maps.Keys(r.steps)) {
		if s := r.steps[number]; s != nil && s.changed {
			r.put(&s.Step)
		}
	}
	if r.head != r.stored {
		r.put(&r.head)
		e.Bytes = r.head.Size() - r.stored.Size()
	}
	if e.Flags != 0 || e.Resume {
		e.Body = r.body()
	}
	return e, r.err
}

// body returns the task's body with the flags that it gains.
func (r *Run) body() []byte {
	b := r.task.Body
	if r.lease != nil {
		stored, _, err := rows.GetBody(r.View, r.UID, &r.task.Loc, r.task.Seq)
		r.err = cmp.Or(r.err, err, b.Decode(stored))
	}
	b.Ties = b.Ties.With(r.edit.Flags)
	return b.Append(nil)
}

func (r *Run) mark(flag rows.TieFlags) {
	if !r.task.Ties.Has(flag) {
		r.edit.Flags |= flag
	}
}

func (r *Run) get(row rows.Row) bool {
	ok, err := rows.Get(r.View, r.UID, row)
	r.err = cmp.Or(r.err, err)
	return ok && err == nil
}

func (r *Run) put(row rows.Row)    { r.edit.Changes = append(r.edit.Changes, rows.Put(r.UID, row)) }
func (r *Run) delete(row rows.Row) { r.edit.Changes = append(r.edit.Changes, rows.Delete(r.UID, row)) }

// step returns an entry, or nil.
func (r *Run) step(number uint64) *entry {
	s, known := r.steps[number]
	if known || number == 0 {
		return s
	}
	if row := (&rows.Step{Seq: r.task.Seq, Number: number}); r.get(row) {
		return r.remember(row)
	}
	return nil
}

func (r *Run) remember(row *rows.Step) *entry {
	s, known := r.steps[row.Number]
	if !known {
		s = &entry{Step: *row, size: row.Size()}
		r.steps[row.Number] = s
		r.Effort += s.size
	}
	return s
}

// named returns a step or a signal, or nil.
func (r *Run) named(name string, signal bool) *entry {
	index := rows.StepName{Seq: r.task.Seq, Signal: signal, Name: name}
	if index.Number = r.names[index]; index.Number == 0 && r.stored.Entries > 0 {
		r.get(&index)
	}
	return r.step(index.Number)
}

// between returns the stored entries with numbers in [from, to).
func (r *Run) between(from, to uint64) (all []*entry) {
	seq := r.task.Seq
	err := rows.Each(r.View, r.UID, &rows.Step{Seq: seq, Number: from}, &rows.Step{Seq: seq, Number: to}, func(row *rows.Step) bool {
		if s := r.remember(row); s != nil {
			all = append(all, s)
		}
		return true
	})
	r.err = cmp.Or(r.err, err)
	return all
}

// append adds an entry, which the caller has yet to save.
func (r *Run) append(name string, kind rows.StepType) *entry {
	r.mark(rows.TieSteps)
	r.head.Last++
	r.head.Entries++
	s := &entry{Step: rows.Step{Seq: r.task.Seq, Number: r.head.Last, Name: name, Type: kind, Epoch: r.head.Epoch, StartedAt: r.Wall}}
	if r.steps[s.Number] = s; kind != rows.StepChild {
		if r.put(s.Index()); r.names == nil {
			r.names = map[rows.StepName]uint64{}
		}
		r.names[rows.StepName{Seq: s.Seq, Signal: kind == rows.StepSignal, Name: name}] = s.Number
	}
	return s
}

// save notes that an entry has changed, and gives it a state.
func (r *Run) save(s *entry, state rows.StepState) {
	if state == rows.StepFailed && s.State != state && s.Type != rows.StepChild {
		s.Advances, r.head.Failed = r.head.Advances, true
	}
	// Callers tell by the time which progress they have seen.
	s.State, s.ChangedAt, s.changed = state, max(r.Wall, s.ChangedAt+int64(time.Microsecond)), true
	r.head.Bytes += s.Size() - s.size
	s.size = s.Size()
}

func (r *Run) discard(s *entry) {
	if r.delete(&s.Step); s.Type != rows.StepChild {
		r.delete(s.Index())
	}
	r.head.Entries--
	r.head.Bytes -= s.size
	r.steps[s.Number] = nil
}

// full says why there is no room for more entries and bytes, or returns "".
func (r *Run) full(entries, bytes int) string {
	switch {
	case r.head.Entries+int64(entries) > api.MaxJournalEntries:
		return fmt.Sprintf("a task can have at most %d steps, signals and children; let a new task go on with the work", api.MaxJournalEntries)
	case r.head.Bytes+int64(bytes) > api.MaxJournalBytes:
		return fmt.Sprintf("the steps, signals and children of a task can have at most %d bytes; store large data elsewhere", api.MaxJournalBytes)
	}
	return ""
}

func refusal(why, format string, args ...any) error {
	return reason.New(reason.Code(why), why, nil, format, args...)
}
