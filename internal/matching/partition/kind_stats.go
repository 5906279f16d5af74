package partition

import (
	"time"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The statistics of the current hour are in memory. A batch that ends runs also has the rows of their kinds, so the counts are as
// durable as the tasks, and an idle partition writes none.

// statsKinds is how many kinds a partition counts by name in an hour.
const statsKinds = 100

type kindStats struct {
	byKind  map[string]*kindRow
	changed []*kindRow // by the open batch
	// The last result of noteKind, which saves encoding it for each task of a poll.
	kind          string
	without, with rows.Extensions
}

type kindRow struct {
	rows.KindHour
	changed bool
}

func (s *kindStats) load(stored []rows.KindHour) {
	s.byKind = make(map[string]*kindRow, len(stored))
	for _, h := range stored {
		s.byKind[h.Kind] = &kindRow{KindHour: h}
	}
}

func (s *kindStats) flush(b *Batch, uid uint64) {
	for _, row := range s.changed {
		b.PutKindHour(uid, &row.KindHour)
		row.changed = false
	}
	s.changed = s.changed[:0]
}

// noteKind stores the kind in a new lease.
func (c *Partition) noteKind(l *heldLease) {
	if !c.keepsHistory {
		return
	}
	s := &c.kindStats
	if kind := l.taskKind(); kind != s.kind || l.Extensions != s.without {
		s.kind = kind
		s.without = l.Extensions
		s.with = l.Extensions.WithKind(kind)
	}
	l.Extensions = s.with
}

// countLeaseEnd counts a run with its times and its outcome.
func (c *Partition) countLeaseEnd(b *Batch, l *heldLease, outcome rows.KindCounts) {
	ran := c.ranFor(l)
	outcome.Runs = 1
	outcome.RunTime = time.Duration(ran).Microseconds()
	outcome.WaitTime = time.Duration(max(c.wall-ran-l.ReadyAt, 0)).Microseconds()
	outcome.LongestRun = outcome.RunTime
	outcome.LongestWait = outcome.WaitTime
	c.countKind(b, l.taskKind(), outcome)
}

func (c *Partition) countKind(b *Batch, kind string, counts rows.KindCounts) {
	if !c.keepsHistory {
		return
	}
	c.advanceStatsHour(b)
	s := &c.kindStats
	row := s.byKind[kind]
	if row == nil && len(s.byKind) >= statsKinds {
		kind = ""
		row = s.byKind[kind]
	}
	if row == nil {
		row = &kindRow{KindHour: rows.KindHour{Hour: c.m.StatsHour, Kind: kind}}
		s.byKind[kind] = row
	}
	row.Add(counts)
	if !row.changed {
		row.changed = true
		s.changed = append(s.changed, row)
	}
}

// advanceStatsHour begins another hour if necessary, and once a day deletes the oldest ones.
func (c *Partition) advanceStatsHour(b *Batch) {
	last := c.m.StatsHour
	hour := max(rows.HourOf(c.wall), 1)
	// A clock that is a little behind the last owner's must not overwrite the previous hour. One that is far behind has been corrected.
	if last != 0 && (hour == last || hour == last-1) {
		return
	}
	if last != 0 && hour/24 != last/24 {
		b.DeleteKindHours(c.m.UID, rows.HourOf(c.early())-rows.StatsHours)
	}
	c.m.StatsHour = hour
	clear(c.kindStats.byKind)
}

// AdoptStats stores statistics of a retired partition in its root. Repeating it changes nothing.
type AdoptStats struct {
	Request
	Origin uint64 // the uid of that partition
	Rows   []rows.KindHour
}

func (r *AdoptStats) step(c *Partition) {
	for _, row := range r.Rows {
		row.Origin = r.Origin
		c.open().PutKindHour(c.m.UID, &row)
	}
	c.answerOnceDurable(r)
}
