package ready

import (
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// passBook remembers the last pass of each fairness key, so that the next task of the key gets its position behind it.
//
// A key whose last pass is not ahead of the virtual time need not be remembered. Of the others, up to limit are
// remembered exactly. If there are more, those that are least ahead go into a sketch. It has several tables, each key
// leaves its pass in one cell of each, and a cell keeps the highest. The pass of a key is taken to be the lowest of its
// cells. That is never too low, so no key gains from it. It is too high only for a key all of whose cells were
// overwritten by keys further ahead. Cells need not be cleared: the virtual time passes them by.
//
// Rows of the space passes let a later owner continue. To save writes, a row is written only for a key that is some
// tasks ahead, and for a number of tasks in advance.
type passBook struct {
	limit      int
	priorities [rows.MaxPriority + 1]map[string]*passEntry
	n          int                   // entries over all priorities
	sketch     [][sketchCells]uint64 // nil until it is needed
	stale      []staleRow            // rows that no entry stands for, to be deleted once the virtual time has reached them
}

type passEntry struct {
	last   uint64 // the pass of the last task that was added
	stored uint64 // what the row says; 0: no row
}

type staleRow struct {
	priority uint8
	key      string
}

const (
	sketchTables = 4
	sketchCells  = 4096
	// The pass of a key is stored when it is passAhead increments ahead of the virtual time, in advance for the next
	// passBlock.
	passAhead = 16
	passBlock = 32
)

func (p *passBook) get(priority uint8, key []byte) *passEntry {
	return p.priorities[priority][string(key)]
}

func (p *passBook) set(priority uint8, key string, e *passEntry) {
	if p.priorities[priority] == nil {
		p.priorities[priority] = map[string]*passEntry{}
	}
	p.priorities[priority][key] = e
	p.n++
}

// note learns the pass of a task that was read from the store. A previous owner may have added it without storing how
// far its key was, because the key was only a few tasks ahead.
func (p *passBook) note(base uint64, loc rows.Location, key []byte) {
	if len(key) == 0 || loc.Pass <= base {
		return
	}
	if e := p.get(loc.Priority, key); e != nil {
		e.last = max(e.last, loc.Pass)
	} else if p.n < p.limit {
		p.set(loc.Priority, string(key), &passEntry{last: loc.Pass})
	} else {
		p.remember(loc.Priority, string(key), loc.Pass)
	}
}

// remember puts a pass into the sketch.
func (p *passBook) remember(priority uint8, key string, pass uint64) {
	if p.sketch == nil {
		p.sketch = make([][sketchCells]uint64, sketchTables)
	}
	h := passHash(priority, key)
	for i := range p.sketch {
		cell := &p.sketch[i][h>>(16*i)%sketchCells]
		*cell = max(*cell, pass)
	}
}

// estimate returns the pass of a key from the sketch.
func (p *passBook) estimate(priority uint8, key string) uint64 {
	if p.sketch == nil {
		return 0
	}
	h, least := passHash(priority, key), uint64(math.MaxUint64)
	for i := range p.sketch {
		least = min(least, p.sketch[i][h>>(16*i)%sketchCells])
	}
	return least
}

// passHash is 64-bit FNV-1a with another round of mixing, because each table uses only 12 of the bits.
func passHash(priority uint8, key string) uint64 {
	h := uint64(14695981039346656037)
	h = (h ^ uint64(priority)) * 1099511628211
	for i := range len(key) {
		h = (h ^ uint64(key[i])) * 1099511628211
	}
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	return h ^ h>>33
}

// Base returns the virtual time of a priority.
func (q *Queue) Base(priority uint8) uint64 { return q.lanes[priority].base }

// AssignPass returns the pass of a new fresh task: one increment behind the last one of its key, or behind the virtual
// time if that is later, so that a key gains nothing from having been idle. Rows for the next owner go into b.
func (q *Queue) AssignPass(b *rows.Batch, priority uint8, key []byte, weight float32) uint64 {
	base := q.Base(priority)
	// The pass of tasks without a key is in the meta row, which every batch has anyway.
	if len(key) == 0 {
		m := &q.meta.Priorities[priority]
		inc := uint64(rows.UnitPass)
		if w := q.rates.weight("", weight); w != 1 {
			inc = rows.PassIncrement(w)
		}
		m.Last = max(base, m.Last) + inc
		return m.Last
	}
	p := &q.passes
	e := p.get(priority, key)
	if e == nil {
		// Making room for a quarter at a time spreads the cost of sorting over many new keys.
		if p.n >= p.limit {
			q.prunePasses(b, p.limit*3/4)
		}
		k := string(key)
		e = &passEntry{last: p.estimate(priority, k)}
		p.set(priority, k, e)
	}
	inc := q.PassIncrement(key, weight)
	e.last = max(base, e.last) + inc
	// The row runs ahead of the key, which saves a write for each task. If the partition is loaded again in the
	// meantime, the next task of the key is further behind than necessary, by up to passBlock turns. Running behind
	// would be worse: tasks could overtake earlier ones of the same key.
	if e.last > e.stored && e.last-base > passAhead*inc {
		e.stored = e.last + passBlock*inc
		b.PutPass(q.meta.UID, priority, string(key), e.stored)
	}
	return e.last
}

// PassIncrement returns by how much a task advances the virtual time of its key. weight is that in its body.
func (q *Queue) PassIncrement(key []byte, weight float32) uint64 {
	return rows.PassIncrement(q.rates.weightOf(key, weight))
}

// KeysRemembered returns of how many keys the last pass is known exactly.
func (q *Queue) KeysRemembered() int { return q.passes.n }

// prunePasses forgets entries that are obsolete. If more than keep are left, it moves those that are least ahead of
// the virtual time to the sketch.
func (q *Queue) prunePasses(b *rows.Batch, keep int) {
	p := &q.passes
	type ahead struct {
		level uint8
		key   string
		by    uint64
	}
	var left []ahead
	for priority, keys := range p.priorities {
		base := q.Base(uint8(priority))
		for key, e := range keys {
			// Without any task in the priority, no key has an advantage that would have to be made up for.
			if e.last > base && q.meta.Priorities[priority].Fresh > 0 {
				left = append(left, ahead{uint8(priority), key, max(e.last, base) - base})
				continue
			}
			delete(keys, key)
			p.n--
			if e.stored != 0 {
				b.DeletePass(q.meta.UID, uint8(priority), key)
			}
		}
	}
	if len(left) <= keep {
		return
	}
	slices.SortFunc(left, func(a, b ahead) int {
		switch {
		case a.by < b.by:
			return -1
		case a.by > b.by:
			return 1
		}
		return 0
	})
	// An estimate may be too high, which costs a key some turns. Those that are least ahead have the least to lose:
	// their cells are soon overtaken by the virtual time.
	for _, a := range left[:len(left)-keep] {
		e := p.priorities[a.level][a.key]
		p.remember(a.level, a.key, e.last)
		delete(p.priorities[a.level], a.key)
		p.n--
		// The sketch does not survive this owner. Until the virtual time reaches it, the row is all that the next one
		// has.
		if e.stored != 0 {
			p.stale = append(p.stale, staleRow{a.level, a.key})
		}
	}
}

// ForgetPasses removes the name of a key, which may be empty, from memory and from the store. The sketch keeps its place.
func (q *Queue) ForgetPasses(b *rows.Batch, key string) {
	if key == "" {
		return
	}
	p := &q.passes
	p.stale = slices.DeleteFunc(p.stale, func(s staleRow) bool {
		if s.key == key {
			b.DeletePass(q.meta.UID, s.priority, key)
		}
		return s.key == key
	})
	for priority := range uint8(len(p.priorities)) {
		e := p.priorities[priority][key]
		if e == nil {
			continue
		}
		if e.last > q.Base(priority) && q.meta.Priorities[priority].Fresh > 0 {
			p.remember(priority, key, e.last)
		}
		delete(p.priorities[priority], key)
		p.n--
		if e.stored != 0 {
			b.DeletePass(q.meta.UID, priority, key)
		}
	}
}

// SweepPasses deletes up to limit rows that are no longer of use.
func (q *Queue) SweepPasses(limit int, open func() *rows.Batch) {
	p := &q.passes
	if p.n > 0 {
		q.prunePasses(open(), p.limit)
	}
	n := min(len(p.stale), limit)
	for _, s := range p.stale[:n] {
		if e := p.get(s.priority, []byte(s.key)); e != nil {
			// The key has an entry again. That deletes the row when it goes, if it knows that there is one.
			e.stored = max(e.stored, 1)
		} else if q.meta.Priorities[s.priority].Fresh == 0 || p.estimate(s.priority, s.key) <= q.Base(s.priority) {
			// Without tasks, the virtual time stands still and would never reach the row.
			open().DeletePass(q.meta.UID, s.priority, s.key)
		} else {
			p.stale = append(p.stale, s)
		}
	}
	p.stale = p.stale[n:]
}

// load takes over the rows that the previous owner has written. They say how far each key may have been, not how far it
// was.
func (p *passBook) load(limit int, stored []rows.StoredPass, base func(priority uint8) uint64) {
	p.limit = limit
	// The keys that are furthest ahead come first, since an estimate would be worst for them.
	slices.SortFunc(stored, func(a, b rows.StoredPass) int {
		x, y := a.Pass-min(a.Pass, base(a.Priority)), b.Pass-min(b.Pass, base(b.Priority))
		switch {
		case x > y:
			return -1
		case x < y:
			return 1
		}
		return 0
	})
	for _, r := range stored {
		switch {
		case r.Pass <= base(r.Priority):
			p.stale = append(p.stale, staleRow{r.Priority, r.Key})
		case p.n < limit*3/4: // which leaves room for new keys
			p.set(r.Priority, r.Key, &passEntry{last: r.Pass, stored: r.Pass})
		default:
			p.remember(r.Priority, r.Key, r.Pass)
			p.stale = append(p.stale, staleRow{r.Priority, r.Key})
		}
	}
}
