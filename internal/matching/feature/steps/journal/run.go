package journal

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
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
	Retry       rows.RetryPolicy
	// OldFormat says that rows must not have what feature.ParallelWaits adds to them.
	OldFormat bool
	// Level says whether the server may store what feature.Sixth adds, where no request has asked for that.
	Level feature.Level
}

// Run edits the journal of one task. It sees its own changes. If a read fails, its answers mean nothing, and Finish has the error.
type Run struct {
	Site
	task  *rows.Found
	lease *rows.Lease // under which the edit is made, or nil
	err   error

	// head is the journal's summary row with the changes of this run, and stored is that row as it was read.
	head, stored rows.Journal
	// These are parts of the head.
	state  rows.RunState
	marks  rows.Marks
	waits  []rows.OpenWait      // sorted by deadline
	unread []rows.UnreadMessage // sorted by number

	body    *rows.Body        // once it has been read
	content *v1.TaskSpec      // with which the task continues
	steps   map[uint64]*entry // nil for one that was discarded
	added   []*entry
	names   map[rows.StepName]uint64 // of new entries
	news    []string                 // warnings for the worker
	edit    rows.JournalEdit
	// Effort is about how many bytes have been read.
	Effort int64
}

// entry is a step with what the head has counted of it.
type entry struct {
	rows.Step
	replay  rows.Replay
	call    rows.Call
	size    int64
	changed bool
}

// Open begins an edit for a task that a lookup has found.
func Open(s Site, f *rows.Found) *Run {
	r := &Run{Site: s, task: f, head: rows.Journal{Seq: f.Seq}, steps: map[uint64]*entry{}, Effort: int64(f.Size)}
	r.edit.Task = f.StoredTask
	if f.Gone || f.Constraints.Has(rows.FlagSteps|rows.FlagLogged) {
		r.get(&r.head)
	}
	r.stored = r.head
	r.state = r.head.State()
	r.marks = r.head.Marks()
	// A node can learn of a higher level later than the partition's previous owner.
	r.OldFormat = r.OldFormat && r.head.Extensions == ""
	r.unread = r.head.Unread()
	r.loadWaits()
	return r
}

// OpenLeased begins an edit for the worker of task seq.
func OpenLeased(s Site, seq uint64, l *rows.Lease) *Run {
	r := Open(s, &rows.Found{StoredTask: rows.StoredTask{Seq: seq, ID: l.ID, State: rows.StoredLeased, Loc: l.Loc, Constraints: l.Constraints}})
	r.lease = l
	r.edit.Nonce = l.Nonce
	return r
}

// Finish returns the edit.
func (r *Run) Finish() (*rows.JournalEdit, error) {
	e := &r.edit
	for _, number := range slices.Sorted(maps.Keys(r.steps)) {
		if s := r.steps[number]; s != nil && s.changed {
			r.put(r.row(s))
		}
	}
	r.completeHead()
	if r.head != r.stored && !r.task.Gone {
		r.put(&r.head)
		e.Bytes = r.head.Size() - r.stored.Size()
	}
	if e.Flags != 0 || e.Resume || r.content != nil {
		e.Body = r.newBody()
	}
	return e, r.err
}

// row returns an entry as it is stored.
func (r *Run) row(s *entry) *rows.Step {
	if !r.OldFormat {
		s.SetReplay(s.replay)
		s.SetCall(s.call)
	}
	return &s.Step
}

// completeHead copies the decoded parts of the head back into its row.
func (r *Run) completeHead() {
	r.head.Waiting = 0
	if len(r.waits) > 0 {
		r.head.Waiting = r.waits[0].Number
	}
	// Nothing would remove the head of a task that has neither flag.
	if !r.OldFormat && (r.edit.Flags != 0 || r.task.Constraints.Has(rows.FlagSteps|rows.FlagLogged)) {
		r.head.Extend(r.state, r.waits, r.unread)
		r.head.SetMarks(r.marks)
	}
}

func (r *Run) storedBody() *rows.Body {
	if r.lease == nil {
		return &r.task.Body
	}
	if r.body == nil {
		r.body = &rows.Body{}
		stored, _, err := rows.GetBody(r.View, r.UID, &r.task.Loc, r.task.Seq)
		r.err = cmp.Or(r.err, err, r.body.Decode(stored))
	}
	return r.body
}

// newBody returns the task's body with what it gains.
func (r *Run) newBody() []byte {
	b := *r.storedBody()
	b.Constraints = b.Constraints.With(r.edit.Flags)
	if r.content != nil {
		replaceContent(&b, r.content)
	}
	return b.Append(nil)
}

// setFlag gives the task a flag in the same write as the edit, unless it has it.
func (r *Run) setFlag(flag rows.TaskFlags) {
	if !r.task.Constraints.Has(flag) {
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

// remember returns the one entry that the run has for a row, or nil if it has discarded it. Every read of an entry passes through
// here, which is why a run sees its own changes.
func (r *Run) remember(row *rows.Step) *entry {
	s, known := r.steps[row.Number]
	if !known {
		s = &entry{Step: *row, replay: row.Replay(), call: row.Call(), size: row.Size()}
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

// current returns the entries since the task has last continued.
func (r *Run) current() []*entry { return r.between(r.state.First, rows.SeqEnd) }

// between returns the entries with numbers in [from, to).
func (r *Run) between(from, to uint64) (all []*entry) {
	seq := r.task.Seq
	err := rows.Each(r.View, r.UID, &rows.Step{Seq: seq, Number: from}, &rows.Step{Seq: seq, Number: to}, func(row *rows.Step) bool {
		if s := r.remember(row); s != nil {
			all = append(all, s)
		}
		return true
	})
	r.err = cmp.Or(r.err, err)
	for _, s := range r.added {
		if s.Number >= from && s.Number < to && r.steps[s.Number] != nil {
			all = append(all, s)
		}
	}
	slices.SortFunc(all, byNumber)
	return all
}

func byNumber(a, b *entry) int { return cmp.Compare(a.Number, b.Number) }

// append adds an entry, which the caller has yet to save.
func (r *Run) append(name string, kind rows.StepType) *entry {
	r.head.Last++
	return r.insert(r.head.Last, name, kind)
}

// insert is append for a number that was set aside.
func (r *Run) insert(number uint64, name string, kind rows.StepType) *entry {
	r.setFlag(rows.FlagSteps)
	r.head.Entries++
	s := &entry{Step: rows.Step{Seq: r.task.Seq, Number: number, Name: name, Type: kind, Epoch: r.head.Epoch, StartedAt: r.Wall}}
	r.steps[s.Number] = s
	r.added = append(r.added, s)
	if kind.Indexed() {
		r.put(s.Index())
		if r.names == nil {
			r.names = map[rows.StepName]uint64{}
		}
		r.names[rows.StepName{Seq: s.Seq, Signal: kind == rows.StepSignal, Name: name}] = s.Number
	}
	return s
}

// save notes that an entry has changed, and gives it a state.
// Every change of an entry has to end here, which keeps the head's size and its list of waits in step with the entries.
func (r *Run) save(s *entry, state rows.StepState) {
	if s.State != state && s.Type.Called() {
		r.enter(s, state)
	}
	// Callers tell by the time which progress they have seen.
	s.State = state
	s.ChangedAt = max(r.Wall, s.ChangedAt+int64(time.Microsecond))
	s.changed = true
	r.head.Bytes += s.Size() - s.size
	s.size = s.Size()
}

// enter updates the head for a step that is about to get another state.
func (r *Run) enter(s *entry, state rows.StepState) {
	if s.State == rows.StepWaiting {
		r.closeWait(s.Number)
	}
	r.noteContest(s, state)
	switch state {
	case rows.StepWaiting:
		r.openWait(s)
	case rows.StepFailed:
		r.number(s)
		r.noteFailure(s.Name)
		s.Advances = r.head.Advances
		r.head.Failed = true
		r.edit.StepFailed = !r.OldFormat
	case rows.StepCompleted, rows.StepAbandoned:
		r.number(s)
		if r.state.FailedAt == s.Name {
			r.noteFailure("")
		}
	case rows.StepRetrying:
	}
}

// number gives a step the next place in the order.
func (r *Run) number(s *entry) {
	r.state.Order++
	s.replay.Order = r.state.Order
}

// noteFailure records at which step the task has failed last, if any.
func (r *Run) noteFailure(name string) {
	r.state.FailedAt = name
	r.state.Unrecorded = false
}

// discard deletes an entry with its index row, and subtracts it from the head.
func (r *Run) discard(s *entry) {
	if s.State == rows.StepWaiting {
		r.closeWait(s.Number)
	}
	r.delete(&s.Step)
	if s.Type.Indexed() {
		r.delete(s.Index())
	}
	r.head.Entries--
	r.head.Bytes -= s.size
	r.steps[s.Number] = nil
}

func refusal(why, format string, args ...any) error {
	return reason.New(reason.Code(why), why, nil, format, args...)
}
