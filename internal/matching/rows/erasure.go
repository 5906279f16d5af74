package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What an erasure reads of a task, and the record that it leaves. All of it needs feature.Erasure.

// Erasable is a task in any state, with the rows that outlast its body.
type Erasable struct {
	Found
	// HasBody says that Body is set.
	HasBody bool
	// OwnID is the row of its id, or nil if a later task has taken that.
	OwnID *IDRow
	// Journal is the head of its journal, or nil.
	Journal *Journal
}

// HasContent reports whether more is left of the task than its id and its times.
func (e *Erasable) HasContent() bool {
	if e.HasBody || e.Journal != nil || e.Departure != nil {
		return true
	}
	return e.Kept.HasResult() || (e.Kept != nil && (e.Kept.NameKey(0) != "" || e.Kept.Extensions.Kind() != ""))
}

// Stays returns what has content of all that a partition has had under an id: the task that has it now, the earlier ones that have
// moved away, and task seq, unless that is 0.
func Stays(v View, uid uint64, id routing.TaskID, seq uint64) (all []*Erasable, err error) {
	seqs := map[uint64]bool{seq: true}
	err = v.Scan(SpaceHistory, movedKey(uid, id, 0), movedKey(uid, id, SeqEnd), false, func(key, _ []byte) bool {
		seqs[LastSeq(key)] = true
		return true
	})
	if err != nil {
		return nil, err
	}
	row, ok, err := GetID(v, uid, id)
	if err != nil {
		return nil, err
	}
	if ok && row.Ending != EndingMerged {
		delete(seqs, row.Seq)
		e, err := erasableByID(v, uid, id, row)
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	delete(seqs, 0)
	for _, seq := range slices.Sorted(maps.Keys(seqs)) {
		k, err := GetKept(v, uid, seq)
		if err != nil {
			return nil, err
		}
		if k == nil || k.ID != id {
			continue
		}
		e, err := erasableByKept(v, uid, k)
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return slices.DeleteFunc(all, func(e *Erasable) bool { return !e.HasContent() }), nil
}

func erasableByID(v View, uid uint64, id routing.TaskID, row IDRow) (*Erasable, error) {
	f, _, err := findByRow(v, uid, id, row)
	if err != nil {
		return nil, err
	}
	e := &Erasable{Found: f, OwnID: &row}
	return e, cmp.Or(e.readBody(v, uid), e.readJournal(v, uid))
}

func erasableByKept(v View, uid uint64, k *Kept) (*Erasable, error) {
	e := &Erasable{}
	e.setKept(k)
	row, ok, err := GetID(v, uid, k.ID)
	if ok && row.Seq == k.Seq {
		e.OwnID = &row
		e.Departure = row.Departure
	}
	return e, cmp.Or(err, e.readBody(v, uid), e.readJournal(v, uid))
}

// readBody reads the body of an ended task.
func (e *Erasable) readBody(v View, uid uint64) error {
	if !e.Gone {
		e.HasBody = true
		return nil
	}
	var body []byte
	var err error
	if e.Kept.Whole() {
		body, e.HasBody, err = v.Get(SpaceKeptBodies, appendSeqKey(nil, uid, e.Seq))
	} else if e.Ended == EndingCancelled {
		body, e.HasBody, err = v.Get(SpaceJournals, waitsKey(uid, journalCancelled, e.Seq))
	}
	if err != nil || !e.HasBody {
		return err
	}
	e.Size = len(body)
	err = e.Body.Decode(bytes.Clone(body))
	e.Constraints = e.Body.Constraints
	return err
}

func (e *Erasable) readJournal(v View, uid uint64) error {
	if !e.Gone && !e.Constraints.Has(FlagSteps|FlagLogged) {
		return nil
	}
	head := &Journal{Seq: e.Seq}
	ok, err := Get(v, uid, head)
	if ok {
		e.Journal = head
	}
	return err
}

// ForgetParentKeys removes the keys of some parents from a body, and reports whether it had any. They only save a search.
func (t *Body) ForgetParentKeys(forget func(Parent) bool) (changed bool) {
	parents := t.Parents()
	for i, p := range parents {
		if p.Key != "" && forget(p) {
			parents[i].Key = ""
			changed = true
		}
	}
	if changed {
		t.SetParents(parents)
	}
	return changed
}

// DeleteCancelled deletes what KeepCancelled has kept.
func (b *Batch) DeleteCancelled(uid, seq uint64) {
	b.Change(Change{SpaceJournals, waitsKey(uid, journalCancelled, seq), nil})
}

// Erased marks a step whose child was erased. No later report of that child changes it.
func (s *Step) Erased() bool {
	_, ok := s.Extensions.Get(stepTagErased)
	return ok
}

// Erase removes what a step has of its child but the id.
func (s *Step) Erase() {
	s.Extensions = s.Extensions.With(stepTagErased, []byte{})
	s.Value = ""
	s.Task.Key = ""
	s.Error = ErrorParts{}
	s.Dead = false
}

// ClearErased is for a step that starts another child.
func (s *Step) ClearErased() {
	if s.Erased() {
		s.Extensions = s.Extensions.With(stepTagErased, nil)
	}
}

// ErasedMark records that an erasure has taken a task, in the same write. So whoever goes on with the erasure finds the task's
// relatives, and counts it once. It is a row of the space operations.
type ErasedMark struct {
	Erasure, Seq uint64
	Data         string // a v1.ErasedTask
}

func (m *ErasedMark) Fields() []any { return []any{&m.Erasure, &m.Seq, &m.Data} }
func (m *ErasedMark) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceOperations, binary.BigEndian.AppendUint64(waitsKey(uid, operationErased, m.Erasure), m.Seq)
}

// HasErasedMarks reports whether a partition has marks of an erasure.
func HasErasedMarks(v View, uid, erasure uint64) (bool, error) {
	return anyRow(v, SpaceOperations, waitsKey(uid, operationErased, erasure), waitsKey(uid, operationErased, erasure+1))
}

// IsErased reports whether an erasure has taken task seq.
func IsErased(v View, uid, erasure, seq uint64) (bool, error) {
	return Get(v, uid, &ErasedMark{Erasure: erasure, Seq: seq})
}

// DeleteErasedMarks deletes the marks of an erasure.
func (b *Batch) DeleteErasedMarks(uid, erasure uint64) {
	k := b.Op(OpDeleteRange, SpaceOperations)
	b.Args = append(b.Args, waitsKey(uid, operationErased, erasure)...)
	b.EndKey(k)
	v := b.BeginValue()
	b.Args = append(b.Args, waitsKey(uid, operationErased, erasure+1)...)
	b.EndValue(v)
}

// HasPass reports whether a fairness key has a row in passes.
func HasPass(v View, uid uint64, key string) (bool, error) {
	for priority := range uint8(MaxPriority + 1) {
		if _, ok, err := v.Get(SpacePasses, appendPassKey(nil, uid, priority, key)); ok || err != nil {
			return ok, err
		}
	}
	return false, nil
}
