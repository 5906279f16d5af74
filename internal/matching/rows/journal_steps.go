package rows

import "github.com/switchyard-dev/switchyard/internal/shard/keyspace"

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
	return t.State == StoredDead || t.State == StoredScheduled && t.Attempt > 0 || t.Held.Reasons&HeldByWait != 0
}
