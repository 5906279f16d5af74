package rows

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// The history of a task has a row for each of its last attempts that ended badly. The rows form a ring: attempt n is in
// slot n % KeptAttempts. So a failure is one write without a read, and the number of attempts in a task's state says
// which rows it has. A redrive resets that number, and therefore deletes them; see archive.go.

const (
	// KeptAttempts is how many attempts of a task are kept. It is part of the format, because it decides the slots.
	KeptAttempts = 10
	// MaxAttemptError bounds the error in a row of the history, in bytes. The task's state has the last error in full.
	MaxAttemptError = 512
)

// Attempt is a row of the space attempts.
type Attempt struct {
	Number             int32 // from 1 on
	StartedAt, EndedAt int64 // unix nanoseconds
	Expired            bool  // the lease ran out; otherwise the worker reported the failure
	Worker             string
	Error              string // at most MaxAttemptError bytes
	// Extensions have the version of the worker and the parts of the error.
	Extensions Extensions
}

func (a *Attempt) Fields() []any {
	return []any{&a.Number, &a.StartedAt, &a.EndedAt, &a.Expired, &a.Worker, &a.Error, &a.Extensions}
}

func (e Extensions) text(tag Tag) string {
	value, _ := e.Get(tag)
	return string(value)
}

func (e Extensions) withText(tag Tag, value string) Extensions {
	if value == "" {
		return e
	}
	return e.With(tag, []byte(value))
}

// WorkerVersion returns the version of the worker from the extensions of a lease or an attempt, or "".
func (e Extensions) WorkerVersion() string { return e.text(tagWorkerVersion) }

// WithWorkerVersion returns the extensions of a lease or an attempt with the version of its worker.
func (e Extensions) WithWorkerVersion(version string) Extensions {
	return e.withText(tagWorkerVersion, version)
}

// ErrorParts are the parts in which a worker has reported an error. The zero value stands for a plain text.
type ErrorParts struct {
	Type, Message, Stack string
	Details              string
	DetailsFormat        uint8 // as in Body
}

// SetParts adds the parts of its error to an attempt.
func (a *Attempt) SetParts(p ErrorParts) {
	a.Extensions = a.Extensions.withText(tagErrorType, p.Type).withText(tagErrorMessage, p.Message).withText(tagErrorStack, p.Stack)
	if p.Details != "" {
		a.Extensions = a.Extensions.With(tagErrorDetails, append([]byte{p.DetailsFormat}, p.Details...))
	}
}

// Parts returns the parts of the attempt's error.
func (a *Attempt) Parts() ErrorParts {
	p := ErrorParts{Type: a.ErrorType(), Message: a.Extensions.text(tagErrorMessage), Stack: a.Extensions.text(tagErrorStack)}
	if details := a.Extensions.text(tagErrorDetails); details != "" {
		p.DetailsFormat, p.Details = details[0], details[1:]
	}
	return p
}

// ErrorType returns the type of the attempt's error, or "".
func (a *Attempt) ErrorType() string { return a.Extensions.text(tagErrorType) }

// SetFailedStep stores from which step the attempt's error has come. An empty name says that it has another cause.
func (a *Attempt) SetFailedStep(name string) {
	a.Extensions = a.Extensions.With(tagFailedStep, append([]byte{}, name...))
}

// FailedStep returns what SetFailedStep has stored, and whether it was called.
func (a *Attempt) FailedStep() (name string, told bool) {
	value, told := a.Extensions.Get(tagFailedStep)
	return string(value), told
}

// Brief returns the attempt without the long parts of its error.
func (a *Attempt) Brief() Attempt {
	brief := *a
	brief.Extensions = Extensions("").WithWorkerVersion(a.Extensions.WorkerVersion()).withText(tagErrorType, a.ErrorType())
	return brief
}

// LastErrorParts returns the parts of a task's last error. A task that has died of a dependency has none, whatever
// became of its attempts before.
func LastErrorParts(v View, uid uint64, t *StoredTask) (ErrorParts, error) {
	if t.Cause.Kind == CauseDependency {
		return ErrorParts{}, nil
	}
	a, _, err := LastAttempt(v, uid, t)
	return a.Parts(), err
}

// ReadErrorType sets ErrorType.
func (f *Found) ReadErrorType(v View, uid uint64) error {
	if f.Gone {
		return nil
	}
	p, err := LastErrorParts(v, uid, &f.StoredTask)
	f.ErrorType = p.Type
	return err
}

// WithErrorTypes returns a copy of some tasks in which ErrorType is set.
func WithErrorTypes(v View, uid uint64, tasks []Found) (typed []Found, err error) {
	typed = slices.Clone(tasks)
	v = ReadAhead(v, len(typed), func(v View, i int) { _ = typed[i].ReadErrorType(v, uid) })
	for i := 0; i < len(typed) && err == nil; i++ {
		err = typed[i].ReadErrorType(v, uid)
	}
	return typed, err
}

// ReadErrorType sets ErrorType, after ReadState. Outside of a walk, it stays as it was given to EntryOf.
func (e *Entry) ReadErrorType() error {
	if e.w == nil {
		return nil
	}
	e.w.Effort += lookupEffort
	return e.Found.ReadErrorType(e.w.v, e.w.m.UID)
}

// ShortFor reports whether the attempt's error is a text with its middle cut out. Releases differ in where they cut.
func (a *Attempt) ShortFor(text string) bool {
	head, _, cut := strings.Cut(a.Error, " […] ")
	return cut && strings.HasPrefix(strings.ToValidUTF8(text, ""), head)
}

func appendAttemptKey(b []byte, uid, seq uint64, number int32) []byte {
	return append(appendSeqKey(b, uid, seq), byte(number%KeptAttempts))
}

// PutAttempt adds an attempt to the history of task seq, in place of the oldest if that is full.
func (b *Batch) PutAttempt(uid, seq uint64, a *Attempt) {
	k := b.Op(OpPut, SpaceAttempts)
	b.Args = appendAttemptKey(b.Args, uid, seq, a.Number)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = appendRecord(b.Args, a)
	b.EndValue(v)
}

// DeleteAttempts deletes the history of task seq, of which so many attempts have ended. For 0 it does nothing.
func (b *Batch) DeleteAttempts(uid, seq uint64, ended int32) {
	// One range would be shorter in the log, but ranges that are deleted by the thousand slow down all reads.
	for n := range min(ended, KeptAttempts) {
		k := b.Op(opDelete, SpaceAttempts)
		b.Args = appendAttemptKey(b.Args, uid, seq, n+1)
		b.EndKey(k)
	}
}

// EndedAttempts returns how many attempts of the task have ended badly since it was added or redriven.
func (t *StoredTask) EndedAttempts() int32 {
	if t.State == StoredLeased {
		return t.Attempt - 1
	}
	return t.Attempt
}

// Failed reports whether the task has a last error, which may be empty.
func (t *StoredTask) Failed() bool { return t.State == StoredDead || t.EndedAttempts() > 0 }

// Attempts returns the history of a task, the oldest attempt first. A task that came from another queue, or whose rows
// were repaired, may lack some.
func Attempts(v View, uid uint64, t *StoredTask) (all []Attempt, err error) {
	if t.EndedAttempts() <= 0 {
		return nil, nil
	}
	var bad error
	err = v.Scan(SpaceAttempts, appendSeqKey(nil, uid, t.Seq), appendSeqKey(nil, uid, t.Seq+1), false, func(_, value []byte) bool {
		var a Attempt
		bad = Decode(value, &a)
		all = append(all, a)
		return bad == nil
	})
	slices.SortFunc(all, func(a, b Attempt) int { return cmp.Compare(a.Number, b.Number) })
	return all, cmp.Or(err, bad)
}

// LastAttempt returns the newest row of a task's history. ok is false if there is none.
func LastAttempt(v View, uid uint64, t *StoredTask) (a Attempt, ok bool, err error) {
	if t.EndedAttempts() <= 0 {
		return a, false, nil
	}
	value, ok, err := v.Get(SpaceAttempts, appendAttemptKey(nil, uid, t.Seq, t.EndedAttempts()))
	if ok && err == nil {
		err = Decode(value, &a)
	}
	return a, ok && err == nil, err
}

// attempt discards the rows that the end of their task would leave behind. A missing row is no finding, because nothing
// depends on the history.
func (c *checker) attempt(key, value []byte) {
	var a Attempt
	if len(key) != 17 || Decode(value, &a) != nil || a.Number < 1 || key[16] != byte(a.Number%KeptAttempts) {
		c.discard("the row cannot be read")
		return
	}
	// The state is read through the checker, so a task that an earlier remedy has set aside counts as it is now.
	f := Found{StoredTask: StoredTask{Seq: binary.BigEndian.Uint64(key[8:])}}
	if k := c.keptRow(f.Seq); k.Whole() && a.Number <= k.Failures {
		return
	}
	if f.findState(remedied{c.view, c}, c.UID) != nil || a.Number > f.EndedAttempts() {
		c.discard("the row belongs to no attempt of a task")
	}
}

// remedied is a View whose single rows include the changes of a checker.
type remedied struct {
	View
	c *checker
}

// Get implements View. The checker keeps the error.
func (r remedied) Get(space keyspace.Space, key []byte) ([]byte, bool, error) {
	value := r.c.get(space, key)
	return value, value != nil, nil
}
