package pgengine

import (
	"cmp"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// One mark would do if all were of one history. Copies of a database that have both been written have different writers, so
// the latest mark of several is kept.
const (
	marksPerOrigin = 8
	maxMarks       = 4 * marksPerOrigin
)

// Marks is what a node knows to have been acknowledged by a replica set. The zero value is empty. It is safe for concurrent use.
type Marks struct {
	mu  sync.Mutex
	all []pgdb.Mark
}

// All returns the marks.
func (m *Marks) All() []pgdb.Mark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.all)
}

// Add takes marks in any order.
func (m *Marks) Add(marks ...pgdb.Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, mark := range marks {
		m.add(mark)
	}
}

func (m *Marks) add(mark pgdb.Mark) {
	if mark.Lineage == "" || slices.ContainsFunc(m.all, func(old pgdb.Mark) bool { return outdates(old, mark) }) {
		return
	}
	m.all = append(slices.DeleteFunc(m.all, func(old pgdb.Mark) bool { return outdates(mark, old) }), mark)
	kin := slices.DeleteFunc(slices.Clone(m.all), func(old pgdb.Mark) bool { return !related(old.Lineage, mark.Lineage) })
	if len(kin) > marksPerOrigin {
		oldest := slices.MinFunc(kin, func(a, b pgdb.Mark) int { return cmp.Compare(a.Term, b.Term) })
		m.all = slices.DeleteFunc(m.all, func(old pgdb.Mark) bool { return old == oldest })
	}
	m.all = m.all[max(len(m.all)-maxMarks, 0):]
}

// outdates reports whether a makes b superfluous.
func outdates(a, b pgdb.Mark) bool {
	return outranks(a.Lineage, b.Lineage) || (a.Lineage == b.Lineage && a.Writer == b.Writer && a.Seq >= b.Seq)
}

// related reports whether two lineages descend from the same store.
func related(a, b string) bool { return engine.Origin(a) == engine.Origin(b) }

// outranks reports whether an operator has given up lineage b for a.
func outranks(a, b string) bool { return related(a, b) && engine.Generation(a) > engine.Generation(b) }
