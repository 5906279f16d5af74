package rows

import (
	"slices"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// What searches and bulk operations need of a journal.

// RewindTo names the step from which a task that is HeldToRewind runs again. It needs feature.StepOperations.
type RewindTo struct {
	Seq  uint64
	Name string
}

func (r *RewindTo) Fields() []any { return []any{&r.Seq, &r.Name} }

func (r *RewindTo) Key(uid uint64) (keyspace.Space, []byte) {
	return SpaceJournals, journalKey(uid, r.Seq, partRewind)
}

// CanRewind reports whether a task can be redriven from a step: it is dead, suspended or waiting for a retry.
func (t *StoredTask) CanRewind() bool {
	return t.State == StoredDead || (t.State == StoredScheduled && t.Attempt > 0) || t.Held.Reasons&HeldByWait != 0
}

// ReadSteps sets Steps, with at most limit waits.
func (f *Found) ReadSteps(v View, uid uint64, limit int) (err error) {
	if f.Gone || !f.Constraints.Has(FlagSteps) {
		return nil
	}
	f.Steps, err = f.stepsAt(v, uid, limit)
	return err
}

// ReadSteps sets Steps, after ReadState and ReadHead. Outside of a walk, it stays as it was given to EntryOf.
func (e *Entry) ReadSteps() (err error) {
	if e.w == nil || e.Gone || !BodyHasFlag(e.body, FlagSteps) {
		return nil
	}
	e.Steps, err = e.stepsAt(e.w.v, e.w.m.UID, api.MaxJournalEntries)
	e.w.Effort += (1 + len(e.Steps)) * lookupEffort
	return err
}

// WithSteps returns a copy of some tasks that have their first step.
func WithSteps(v View, uid uint64, tasks []Found) (with []Found, err error) {
	with = slices.Clone(tasks)
	v = ReadAhead(v, len(with), func(v View, i int) { _ = with[i].ReadSteps(v, uid, 1) })
	for i := 0; i < len(with) && err == nil; i++ {
		err = with[i].ReadSteps(v, uid, 1)
	}
	return with, err
}

// FirstStep returns the first of Steps, or "".
func (f *Found) FirstStep() string {
	if len(f.Steps) == 0 {
		return ""
	}
	return f.Steps[0]
}

func (t *StoredTask) stepsAt(v View, uid uint64, limit int) ([]string, error) {
	suspended := t.Held.Reasons&HeldByWait != 0
	if !suspended && !t.Failed() {
		return nil, nil
	}
	head := &Journal{Seq: t.Seq}
	if _, err := Get(v, uid, head); err != nil {
		return nil, err
	}
	if suspended {
		return head.waitNames(v, uid, limit)
	}
	name, err := head.failedAt(v, uid)
	if name == "" {
		return nil, err
	}
	return []string{name}, err
}

func (j *Journal) waitNames(v View, uid uint64, limit int) (names []string, _ error) {
	waits := j.Waits()
	if len(waits) == 0 {
		waits = []OpenWait{{Number: j.Waiting}}
	}
	for _, w := range waits[:min(len(waits), limit)] {
		s := &Step{Seq: j.Seq, Number: w.Number}
		if ok, err := Get(v, uid, s); err != nil {
			return nil, err
		} else if ok {
			names = append(names, s.Name)
		}
	}
	return names, nil
}

// failedAt returns RunState.FailedAt. For a journal of an earlier level, it goes by the last entry.
func (j *Journal) failedAt(v View, uid uint64) (string, error) {
	if j.Extensions != "" {
		return j.State().FailedAt, nil
	}
	last := &Step{Seq: j.Seq, Number: j.Last}
	_, err := Get(v, uid, last)
	if last.State == StepFailed || last.State == StepRetrying || (last.Type == StepChild && j.Failed) {
		return last.Name, err
	}
	return "", err
}

// HasStep reports whether a task has a step of that name.
func (t *StoredTask) HasStep(v View, uid uint64, name string) (bool, error) {
	if !t.Constraints.Has(FlagSteps) {
		return false, nil
	}
	return Get(v, uid, &StepName{Seq: t.Seq, Name: name})
}

// DeadRuns returns the dead tasks that have steps or were gathered, those that have been dead longest first. It looks at the limit
// tasks that have been dead longest.
func DeadRuns(v View, uid uint64, limit int) (runs []DeadSince, _ error) {
	const page = 256
	dead, err := LongestDead(v, uid, limit)
	if err != nil {
		return nil, err
	}
	for some := range slices.Chunk(dead, page) {
		tasks, err := DeadBySeq(v, uid, some)
		if err != nil {
			return nil, err
		}
		isRun := map[uint64]bool{}
		for i := range tasks {
			isRun[tasks[i].Seq] = tasks[i].Constraints.Has(FlagSteps | FlagGathered)
		}
		runs = append(runs, slices.DeleteFunc(some, func(d DeadSince) bool { return !isRun[d.Seq] })...)
	}
	return runs, nil
}
