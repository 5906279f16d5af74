package kindstats

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// countedKinds is how many kinds a partition counts by name in an hour.
const countedKinds = 100

// Counter has a partition's statistics of the current hour. A batch that ends runs also has the rows of their kinds, so the counts
// are as durable as the tasks, and an idle partition writes none.
type Counter struct {
	byKind  map[string]*kindRow
	changed []*kindRow // by the open batch
	// The last result of WithKind, which saves encoding it for each task of a poll.
	kind          string
	without, with rows.Extensions
}

type kindRow struct {
	rows.KindHour
	changed bool
}

// Load continues from the stored rows of the current hour.
func (c *Counter) Load(stored []rows.KindHour) {
	c.byKind = make(map[string]*kindRow, len(stored))
	for _, h := range stored {
		c.byKind[h.Kind] = &kindRow{KindHour: h}
	}
}

// Len returns the number of kinds in memory.
func (c *Counter) Len() int { return len(c.byKind) }

// WithKind adds a kind to the extensions of a new lease, so that the next owner can count the run too.
func (c *Counter) WithKind(e rows.Extensions, kind string) rows.Extensions {
	if kind != c.kind || e != c.without {
		c.kind = kind
		c.without = e
		c.with = e.WithKind(kind)
	}
	return c.with
}

// Advance begins another hour if necessary, and once a day deletes the oldest ones. wall is the wall clock, and early is the
// earliest that the present can be.
func (c *Counter) Advance(b *rows.Batch, meta *rows.Meta, wall, early int64) {
	last := meta.StatsHour
	hour := max(rows.HourOf(wall), 1)
	// A clock that is a little behind the last owner's must not overwrite the previous hour. One that is far behind has been corrected.
	if last != 0 && (hour == last || hour == last-1) {
		return
	}
	if last != 0 && hour/24 != last/24 {
		b.DeleteKindHours(meta.UID, rows.HourOf(early)-rows.StatsHours)
	}
	meta.StatsHour = hour
	clear(c.byKind)
}

// Count adds to the row of a kind in the hour that Advance has left in the meta row.
func (c *Counter) Count(hour int64, kind string, counts rows.KindCounts) {
	row := c.byKind[kind]
	if row == nil && len(c.byKind) >= countedKinds {
		kind = ""
		row = c.byKind[kind]
	}
	if row == nil {
		row = &kindRow{KindHour: rows.KindHour{Hour: hour, Kind: kind}}
		c.byKind[kind] = row
	}
	row.Add(counts)
	if !row.changed {
		row.changed = true
		c.changed = append(c.changed, row)
	}
}

// Flush puts the rows that have changed into a batch.
func (c *Counter) Flush(b *rows.Batch, uid uint64) {
	for _, row := range c.changed {
		b.PutKindHour(uid, &row.KindHour)
		row.changed = false
	}
	c.changed = c.changed[:0]
}
