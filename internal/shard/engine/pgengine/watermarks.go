package pgengine

import (
	"cmp"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// One watermark would do if all were of one history. Copies of a database that have both been written have different writers, so
// the latest watermark of several is kept.
const (
	watermarksPerOrigin = 8
	maxWatermarks       = 4 * watermarksPerOrigin
)

// Watermarks is what a node knows to have been acknowledged by a replica set. The zero value is empty. It is safe for concurrent use.
type Watermarks struct {
	mu  sync.Mutex
	all []pgdb.Watermark
}

// All returns the watermarks.
func (m *Watermarks) All() []pgdb.Watermark {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.all)
}

// Add takes watermarks in any order.
func (m *Watermarks) Add(watermarks ...pgdb.Watermark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, watermark := range watermarks {
		m.add(watermark)
	}
}

func (m *Watermarks) add(watermark pgdb.Watermark) {
	if watermark.Lineage == "" || slices.ContainsFunc(m.all, func(old pgdb.Watermark) bool { return outdates(old, watermark) }) {
		return
	}
	m.all = append(slices.DeleteFunc(m.all, func(old pgdb.Watermark) bool { return outdates(watermark, old) }), watermark)
	kin := slices.DeleteFunc(slices.Clone(m.all), func(old pgdb.Watermark) bool { return !related(old.Lineage, watermark.Lineage) })
	if len(kin) > watermarksPerOrigin {
		oldest := slices.MinFunc(kin, func(a, b pgdb.Watermark) int { return cmp.Compare(a.Term, b.Term) })
		m.all = slices.DeleteFunc(m.all, func(old pgdb.Watermark) bool { return old == oldest })
	}
	m.all = m.all[max(len(m.all)-maxWatermarks, 0):]
}

// outdates reports whether a makes b superfluous.
func outdates(a, b pgdb.Watermark) bool {
	return outranks(a.Lineage, b.Lineage) || (a.Lineage == b.Lineage && a.Writer == b.Writer && a.Seq >= b.Seq)
}

// related reports whether two lineages descend from the same store.
func related(a, b string) bool { return engine.Origin(a) == engine.Origin(b) }

// outranks reports whether an operator has given up lineage b for a.
func outranks(a, b string) bool { return related(a, b) && engine.Generation(a) > engine.Generation(b) }
