package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What stays of an ended task. All of it needs feature.Results. The row of its id goes together with its row in kept. A completed task
// that has one is in no list of ended tasks. The others are, because ListTasks finds them there.

// OutcomeWindow is how long it is remembered, at least, how a task has ended, in nanoseconds.
const OutcomeWindow = int64(10 * time.Minute)

// Value is a result or a checkpoint.
type Value struct {
	Format uint8 // as in Body
	Bytes  []byte
}

// Append appends the stored form of v.
func (v *Value) Append(b []byte) []byte { return append(append(b, FormatV1, v.Format), v.Bytes...) }

// Size returns the length of the stored form.
func (v *Value) Size() int64 { return int64(2 + len(v.Bytes)) }

func getValue(v View, space keyspace.Space, key []byte) (*Value, error) {
	row, ok, err := v.Get(space, key)
	if err != nil || !ok {
		return nil, err
	}
	if len(row) < 2 || row[0] != FormatV1 {
		return nil, Corrupt("result or checkpoint")
	}
	return &Value{row[1], bytes.Clone(row[2:])}, nil
}

// Kept is a row of the space kept. All times are in unix nanoseconds.
type Kept struct {
	Seq         uint64
	ID          routing.TaskID
	AddedAt     int64
	CompletedAt int64 // or when it has ended otherwise
	// ResultUntil is 0 if there never was a result, and ResultSize is 0 once there is none. RecheckAt is set while
	// dependents keep the result beyond its time.
	ResultUntil, ResultSize, RecheckAt int64
	// BodyUntil and BodySize are 0 unless the task is kept whole. It then also has the rows of its failed attempts.
	BodyUntil, BodySize int64
	Failures            int32
	// The last attempt. The rest is set if that has completed the task, or was cancelled.
	Attempt         int32
	StartedAt       int64
	Worker, Version string
	Extensions      Extensions
}

func (k *Kept) Fields() []any {
	return []any{&k.Seq, &k.ID, &k.AddedAt, &k.CompletedAt, &k.ResultUntil, &k.ResultSize, &k.RecheckAt, &k.BodyUntil, &k.BodySize,
		&k.Failures, &k.Attempt, &k.StartedAt, &k.Worker, &k.Version, &k.Extensions}
}

func (k *Kept) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceKept, appendSeqKey(nil, uid, k.Seq)
}

// HasResult and Whole report what is kept. k may be nil.
func (k *Kept) HasResult() bool { return k != nil && k.ResultSize > 0 }
func (k *Kept) Whole() bool     { return k != nil && k.BodySize > 0 }

// The indexes of kept tasks. Bodies and extra parts have their own, because a limit on their size removes them in that order.
const (
	ResultIndex = iota
	BodyIndex
	ExtraIndex
	KeptIndexes
)

// Due returns when the task is due in each index, or 0 if it is not in that index. It is in at least one.
func (k *Kept) Due() (due [KeptIndexes]int64) {
	r := k.Retention()
	due[ResultIndex] = k.ResultDue()
	if r.Has(Unmeasured) || (!k.HasResult() && !k.Whole()) {
		due[ResultIndex] = min(cmp.Or(due[ResultIndex], Never), k.CompletedAt+OutcomeWindow)
	}
	if !r.Has(ExtraBody) {
		due[BodyIndex] = k.BodyUntil
	}
	if k.Sizes().Extra > 0 {
		due[ExtraIndex] = cmp.Or(k.BodyUntil, k.ResultUntil)
	}
	return due
}

func keptDueKey(uid uint64, index int, at int64, seq uint64) []byte {
	key := append(binary.BigEndian.AppendUint64(make([]byte, 0, 25), uid), byte(index))
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, uint64(at)), seq)
}

// KeptCounts is what the meta row says about kept tasks.
type KeptCounts struct {
	Tasks, BodyBytes int64
	// First has a lower bound of the times in each index, or 0 if it is empty. Scans start there, behind the tombstones.
	First [KeptIndexes]int64
	// ExtraBytes is the size of the extra parts, which BodyBytes leaves out; see retention.go.
	ExtraBytes int64
	// Emptied counts the Tasks that only wait for the end of their OutcomeWindow. It has a tag of its own.
	Emptied int64
}

// LimitedBytes returns what keep_completed_bytes limits.
func (c *KeptCounts) LimitedBytes() int64 { return c.BodyBytes + c.ExtraBytes }

func (c *KeptCounts) append(b []byte) []byte {
	for _, n := range [...]int64{c.Tasks, c.BodyBytes, c.First[ResultIndex], c.First[BodyIndex]} {
		b = binary.AppendVarint(b, n)
	}
	if c.First[ExtraIndex] != 0 {
		b = binary.AppendVarint(b, c.First[ExtraIndex])
		b = binary.AppendVarint(b, c.ExtraBytes)
	}
	return b
}

func (c *KeptCounts) read(r *Reader) {
	c.Tasks, c.BodyBytes, c.First[ResultIndex], c.First[BodyIndex] = r.varint(), r.varint(), r.varint(), r.varint()
	if len(r.Rest) > 0 {
		c.First[ExtraIndex] = r.varint()
		c.ExtraBytes = r.varint()
		r.Bad = r.Bad || c.First[ExtraIndex] == 0
	}
}

// ChangeKept replaces the row of a kept task and its places in the index, and deletes the parts that it has lost. old is nil
// for a new one, and now is nil for one that goes.
func (b *Batch) ChangeKept(uid uint64, old, now *Kept) {
	var was, is [KeptIndexes]int64
	if old != nil {
		was = old.Due()
	}
	if now != nil {
		is = now.Due()
		b.Change(Put(uid, now))
	} else {
		b.Change(Delete(uid, old))
	}
	seq := cmp.Or(old, now).Seq
	for index := range KeptIndexes {
		if was[index] != is[index] && was[index] != 0 {
			b.Change(Change{SpaceKeptDue, keptDueKey(uid, index, was[index], seq), nil})
		}
		if was[index] != is[index] && is[index] != 0 {
			b.Change(Change{SpaceKeptDue, keptDueKey(uid, index, is[index], seq), []byte{FormatV1}})
		}
	}
	b.indexMoved(uid, old, now)
	if old.Retention().Has(MayHaveArchive) && !now.Retention().Has(MayHaveArchive) {
		b.DeleteArchive(uid, seq)
	}
	if old.HasResult() && !now.HasResult() {
		b.DeleteRow(SpaceResults, uid, seq)
	}
	if old.Whole() && !now.Whole() {
		b.DeleteRow(SpaceKeptBodies, uid, seq)
		b.deleteSeparate(uid, seq, int(old.BodySize))
		b.DeleteAttempts(uid, seq, old.Failures)
	}
}

// EachDue calls fn for the entries of an index from a time on, in their order, until it returns false.
func EachDue(v View, uid uint64, index int, from int64, fn func(at int64, seq uint64) bool) error {
	return v.Scan(SpaceKeptDue, keptDueKey(uid, index, from, 0), keptDueKey(uid, index+1, 0, 0), false, func(key, _ []byte) bool {
		return len(key) != 25 || fn(int64(binary.BigEndian.Uint64(key[9:])), LastSeq(key))
	})
}

// GetKept returns what is kept of task seq, or nil.
func GetKept(v View, uid, seq uint64) (*Kept, error) {
	k := &Kept{Seq: seq}
	if ok, err := Get(v, uid, k); err != nil || !ok {
		return nil, err
	}
	return k, nil
}

func (f *Found) setKept(k *Kept) {
	if f.Kept = k; k != nil {
		f.Gone, f.Seq, f.ID, f.AddedAt, f.Attempt = true, k.Seq, k.ID, k.AddedAt, k.Attempt
		f.Ended = k.Retention().Ending
	}
}

// Lasts reports whether the task has ended, and can be remembered for longer than OutcomeWindow.
func (f *Found) Lasts() bool { return f.Kept != nil || f.Recalled }

// ReadKeptBody sets the body of a task that is kept whole.
func (f *Found) ReadKeptBody(v View, uid uint64) error {
	if !f.Kept.Whole() {
		return nil
	}
	body, _, err := v.Get(SpaceKeptBodies, appendSeqKey(nil, uid, f.Seq))
	if err != nil {
		return err
	}
	return f.Body.Decode(bytes.Clone(body))
}

// ReadEnding adds what only the row of its id says about a kept task that a walk has found.
func (f *Found) ReadEnding(v View, uid uint64) error {
	if f.Ended == EndingNone || f.Ended == EndingCancelled {
		return nil
	}
	row, ok, err := GetID(v, uid, f.ID)
	if ok && row.Seq == f.Seq {
		f.Heir = row.Into
		f.Departure = row.Departure
		f.ExpiredAt = row.ExpiredAt
	}
	return err
}

// ReadKeptError sets LastError and ErrorType of a kept task that was not completed.
func (f *Found) ReadKeptError(v View, uid uint64) error {
	if f.Ended == EndingNone || !f.Kept.Whole() {
		return nil
	}
	last, err := f.Kept.lastFailure(v, uid)
	f.LastError = last.Error
	f.ErrorType = last.ErrorType()
	return err
}

// lastFailure returns the zero value if no failed attempt is kept.
func (k *Kept) lastFailure(v View, uid uint64) (Attempt, error) {
	last, _, err := LastAttempt(v, uid, &StoredTask{Seq: k.Seq, Attempt: k.Failures})
	return last, err
}

// GetResult returns the result of task seq, or nil.
func GetResult(v View, uid, seq uint64) (*Value, error) {
	return getValue(v, SpaceResults, appendSeqKey(nil, uid, seq))
}

// ResultReader is a dependent of a task that has a result. The result stays until the dependent has ended.
type ResultReader struct {
	Seq, Token uint64 // as in Watch
	Dependent  Address
	Since      int64 // unix nanoseconds
}

func (r *ResultReader) Fields() []any { return []any{&r.Seq, &r.Token, &r.Dependent, &r.Since} }

func (r *ResultReader) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceReaders, binary.BigEndian.AppendUint64(appendSeqKey(nil, uid, r.Seq), r.Token)
}

// kept checks a row of kept. The other rows of its task follow from it, and are checked afterwards.
func (c *checker) kept(key, _ []byte) {
	var k Kept
	if !c.intact(&k, "; the result and the content of a completed task are lost") {
		return
	}
	c.seqOf(key, 16)
	stored := k
	if k.ResultSize = int64(len(c.get(SpaceResults, key))); k.ResultUntil == 0 {
		k.ResultSize = 0
	}
	body := c.get(SpaceKeptBodies, key)
	if _, k.BodySize = placeholderOf(body); k.BodyUntil == 0 || new(Body).Decode(body) != nil {
		k.BodyUntil, k.BodySize = 0, 0
		r := k.Retention()
		k.SetRetention(Retention{Ending: r.Ending, Flags: r.Flags & (ExtraResult | Emptied)})
	}
	if k != stored {
		c.report("the result or the content of a completed task is missing or damaged", "keep the rest")
		c.set(SpaceKept, key, Encode(&k))
	}
	for index, at := range k.Due() {
		if index := keptDueKey(c.UID, index, at, k.Seq); at != 0 && c.get(SpaceKeptDue, index) == nil {
			c.report("the task would be kept for ever", "rebuild the index")
			c.set(SpaceKeptDue, index, []byte{FormatV1})
		}
	}
	sizes := k.Sizes()
	c.Census.Kept++
	if k.Retention().Has(Emptied) {
		c.Census.Emptied++
	}
	c.Census.KeptBodyBytes += sizes.Body
	c.Census.ExtraBytes += sizes.Extra
	c.Census.Bytes += sizes.Total
}

// keptRow returns the row of kept for task seq, or nil.
func (c *checker) keptRow(seq uint64) *Kept {
	k, _ := GetKept(remedied{c.view, c}, c.UID, seq) // A damaged one has a finding of its own.
	return k
}

func (c *checker) keptPart(key, _ []byte) {
	if k := c.keptRow(c.seqOf(key, 16)); c.space == SpaceResults && !k.HasResult() || c.space == SpaceKeptBodies && !k.Whole() {
		c.discard("the row leads to no task")
	}
}

func (c *checker) keptDue(key, _ []byte) {
	k := c.keptRow(c.seqOf(key, 25))
	if k == nil || key[8] >= KeptIndexes || k.Due()[key[8]] != int64(binary.BigEndian.Uint64(key[9:])) {
		c.discard("the row leads to no task")
	}
}

func (c *checker) reader(_, _ []byte) {
	if r := new(ResultReader); c.intact(r, "") && !c.keptRow(r.Seq).HasResult() {
		c.discard("the row leads to no result")
	}
}
