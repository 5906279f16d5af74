package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/switchyard-dev/switchyard/internal/shard/keyspace"
)

// Check asks for one page of a pass over all rows of a partition. A page looks up whatever it compares a row with, so
// its findings are true even if the partition changes between pages.
type Check struct {
	UID uint64
	// Step and From are where the page begins; both are zero for the first one.
	Step int
	From []byte
	// Rows bounds the page. It must be at least 1.
	Rows int
	// Now is the time of death for tasks that are set aside, in unix nanoseconds.
	Now int64
	// FreeSeq is above all sequence numbers in use. If it is 0, the page has findings but no changes.
	FreeSeq uint64
	// Census holds the counts of the earlier pages.
	Census Census
}

// Page is the result of a Check.
type Page struct {
	Findings []Finding
	// Changes fix the findings. They must be written together, and before the next page is read.
	Changes []Change
	Keys    []KeyFact
	Next    Check
	Last    bool
}

// Finding is a row that cannot be read or that contradicts others, with sentences for an operator.
type Finding struct {
	Space           string
	Key, Value      []byte // the value is cut to findingBytes
	Problem, Remedy string
}

// Change replaces a row, or deletes it if Value is nil.
type Change struct {
	Space      keyspace.Space
	Key, Value []byte
}

// Change adds c to the batch.
func (b *Batch) Change(c Change) {
	kind := OpPut
	if c.Value == nil {
		kind = opDelete
	}
	k := b.Op(kind, c.Space)
	b.Args = append(b.Args, c.Key...)
	b.EndKey(k)
	if kind == OpPut {
		v := b.BeginValue()
		b.Args = append(b.Args, c.Value...)
		b.EndValue(v)
	}
}

const (
	// A page ends early once it has read or changed this many bytes, or has this many findings.
	pageReadBytes    = 32 << 20
	pageChangedBytes = 1 << 20
	pageFindings     = 500

	findingBytes = 1024
	// seqLimit is above every sequence number that a partition can reach.
	seqLimit = 1 << 62
)

type rowKey struct {
	space keyspace.Space
	key   string
}

// checker reads one page. It sees its own changes, so that the remedies of a page cannot conflict.
type checker struct {
	Check
	view View
	err  error // of the first read that failed
	page Page

	space keyspace.Space // of the row that is being checked
	row   Finding        // that row

	changed      map[rowKey][]byte
	changedBytes int
	inBacklog    map[uint64]bool // by sequence number
}

// Read returns the page.
func (from Check) Read(v View) (Page, error) {
	c := checker{Check: from, view: v, changed: map[rowKey][]byte{}, inBacklog: map[uint64]bool{}}
	// A plain check applies the remedies in memory too, so that it reports what a repair would. Tasks that it sets
	// aside get numbers that no real task can have.
	c.FreeSeq = cmp.Or(c.FreeSeq, seqLimit)
	read, full := 0, false
	for ; c.Step < len(spaces); c.Step, c.From = c.Step+1, nil {
		step := spaces[c.Step]
		if c.From == nil {
			c.From = binary.BigEndian.AppendUint64(nil, c.UID)
		}
		err := v.Scan(step.space, c.From, UIDEnd(c.UID), false, func(key, value []byte) bool {
			full = c.Census.Rows-from.Census.Rows >= int64(c.Rows) || read >= pageReadBytes ||
				c.changedBytes >= pageChangedBytes || len(c.page.Findings) >= pageFindings
			if full {
				c.From = bytes.Clone(key)
				return false
			}
			c.Census.Rows++
			read += len(value)
			// The scan still returns the stored value of a row that an earlier remedy has replaced or deleted.
			if _, fixed := c.changed[rowKey{step.space, string(key)}]; !fixed {
				c.space, c.row = step.space, Finding{Space: step.name, Key: key, Value: value}
				step.check(&c, key, value)
			}
			return c.err == nil
		})
		// A row that could not be read looks missing, so no finding of this page can be trusted.
		if err = cmp.Or(err, c.err); err != nil {
			return Page{}, err
		}
		if full {
			break
		}
	}
	if from.FreeSeq == 0 {
		// These changes may contain the made-up numbers, and must never be written.
		c.FreeSeq, c.page.Changes = 0, nil
	}
	c.page.Next, c.page.Last = c.Check, !full
	return c.page, nil
}

// get returns a copy of a row, or nil if there is none.
func (c *checker) get(space keyspace.Space, key []byte) []byte {
	if value, ok := c.changed[rowKey{space, string(key)}]; ok {
		return value
	}
	value, ok, err := c.view.Get(space, key)
	if c.err = cmp.Or(c.err, err); !ok {
		return nil
	}
	// The copy is not nil even if the row is empty, which tells a damaged row from a missing one.
	return append([]byte{}, value...)
}

// set replaces a row, or deletes it if value is nil.
func (c *checker) set(space keyspace.Space, key, value []byte) {
	c.changed[rowKey{space, string(key)}] = value
	c.changedBytes += len(key) + len(value)
	c.page.Changes = append(c.page.Changes, Change{space, bytes.Clone(key), value})
}

func (c *checker) report(problem, remedy string) {
	r := c.row
	value := r.Value[:min(len(r.Value), findingBytes)]
	c.page.Findings = append(c.page.Findings, Finding{r.Space, bytes.Clone(r.Key), bytes.Clone(value), problem, remedy})
}

// discard deletes the current row, which must not be the only trace of a task.
func (c *checker) discard(problem string) {
	c.report(problem, "delete the row")
	c.set(c.space, c.row.Key, nil)
}

// bookkeeping checks the rows without which a partition still has all its tasks.
func (c *checker) bookkeeping(key, value []byte) {
	var err error
	ok := true
	switch row := (oneRow{key, value}); {
	case c.space == SpaceEnded:
		ok = len(key) == 24 && len(value)%EndedSize == 0
	case c.space == SpaceExpiry:
		ok = len(key) == 24 && validExpiry(value)
	case c.space == SpacePasses:
		_, err = readPasses(row, c.UID)
	case len(key) == 8:
		// The clock's space has the partition's time under the bare uid, and rate limits under longer keys.
		_, err = readTime(row, c.UID)
	default:
		_, err = readAllowances(row, c.UID)
	}
	if !ok || err != nil {
		c.discard("the row cannot be read")
	}
}

// oneRow is a View with which the functions that load a partition can judge a single row.
type oneRow struct{ key, value []byte }

func (r oneRow) Get(keyspace.Space, []byte) ([]byte, bool, error) { return r.value, true, nil }

func (r oneRow) Scan(_ keyspace.Space, _, _ []byte, _ bool, fn func(key, value []byte) bool) error {
	fn(r.key, r.value)
	return nil
}

// Census is what a pass has counted. It is exact if the pass had no findings and the partition did not change.
type Census struct {
	Rows    int64
	Counts  Counts
	Retries int64 // as in TimerCounts
	Blocked int64 // as in Meta
	Bytes   int64
	LastSeq uint64
	// As in Meta. FirstChore is its FirstJournalTimer, under the name that nodes send each other in JSON.
	Kept, KeptBodyBytes, Checkpoints, FirstChore int64
	Emptied                                      int64 `json:",omitempty"`
	ExtraBytes                                   int64
	LastArchived                                 uint64
	// Backlog has the fresh tasks of each priority, with their lowest and highest pass.
	Backlog [MaxPriority + 1]struct {
		Fresh     int64
		Low, High uint64
	}
}

// Correct returns a meta row that agrees with the census, and what is wrong with the stored one. now is in unix
// nanoseconds.
func (c *Census) Correct(key string, stored []byte, now int64) (m Meta, findings []Finding) {
	report := func(format string, args ...any) {
		findings = append(findings, Finding{"meta", []byte(key), stored, fmt.Sprintf(format, args...), "recompute it from the other rows"})
	}
	if m.Decode(stored) != nil {
		report("the row cannot be read")
		m = Meta{NextSeq: c.LastSeq + 1, LastAdded: now, Counts: c.Counts, Timers: TimerCounts{Retries: c.Retries}, Bytes: c.Bytes}
		// The identity cannot be recomputed: the uid leads to the other rows, and the range id fences former owners.
		// It has a fixed place at the front, so it survives damage further on.
		m.UID, m.RangeID, m.Batch, _ = MetaIdentity(stored)
		for i, b := range c.Backlog {
			m.Priorities[i] = priorityMeta{Fresh: b.Fresh, Base: max(b.Low, 1) - 1, Last: b.High}
		}
	}
	// A fresh task has no state row. If its body has vanished, this difference is the only sign of it.
	if lost := m.Counts.Tasks() - c.Counts.Tasks(); lost > 0 {
		report("it counts %d tasks, but only %d have rows: either the count is wrong, or the rest are lost", m.Counts.Tasks(), c.Counts.Tasks())
	} else if m.Counts != c.Counts {
		report("it counts %v, but the rows have %v", m.Counts, c.Counts)
	} else if m.Tagged && m.Blocked != c.Blocked {
		report("it counts %d tasks that wait for other tasks, but there are %d", m.Blocked, c.Blocked)
	} else if m.Kept.Tasks != c.Kept || m.Kept.Emptied != c.Emptied || m.Kept.BodyBytes != c.KeptBodyBytes || m.Kept.ExtraBytes != c.ExtraBytes || m.Checkpoints != c.Checkpoints {
		report("its counts do not fit the %d completed tasks that are kept, or the %d checkpoints", c.Kept, c.Checkpoints)
	} else if m.Bytes != c.Bytes {
		report("it counts %d bytes, but the rows have %d", m.Bytes, c.Bytes)
	} else if !m.Timers.Unknown && !m.Timers.plausible(c.Counts.Scheduled, c.Retries) {
		report("its counts of due and retrying tasks do not fit the %d scheduled ones, of which %d have had an attempt", c.Counts.Scheduled, c.Retries)
	}
	// A number that is given out again would mix the rows of two tasks.
	if m.NextSeq <= c.LastSeq || m.NextSeq >= seqLimit {
		report("its next sequence number is %d, but the highest in use is %d", m.NextSeq, c.LastSeq)
		m.NextSeq = c.LastSeq + 1
	}
	for i, b := range c.Backlog {
		p := &m.Priorities[i]
		// If the totals differ, that has been reported, and this would only repeat it.
		if p.Fresh != b.Fresh && m.Counts == c.Counts {
			report("it counts %d fresh tasks of priority %d, but there are %d", p.Fresh, i, b.Fresh)
		}
		if p.Fresh = b.Fresh; b.Fresh == 0 {
			continue
		}
		// Reads of the backlog start at Low. A value that is too low costs time; one that is too high strands tasks.
		if m.Used |= 1 << i; p.Low > b.Low {
			report("it hides tasks of priority %d: the backlog begins at pass %d, not %d", i, b.Low, p.Low)
			p.Low = b.Low
		}
	}
	// The marks start from the beginning, and the next owner counts the due tasks again.
	m.Counts, m.Timers, m.Bytes, m.Blocked = c.Counts, TimerCounts{Retries: c.Retries}, c.Bytes, c.Blocked
	if m.Kept, m.Checkpoints = (KeptCounts{}), c.Checkpoints; c.Kept > 0 {
		m.Kept = KeptCounts{c.Kept, c.KeptBodyBytes, [KeptIndexes]int64{1, 1, min(c.ExtraBytes, 1)}, c.ExtraBytes, c.Emptied}
	}
	m.LastArchived = max(m.LastArchived, c.LastArchived)
	if c.FirstChore != 0 && (m.FirstJournalTimer == 0 || m.FirstJournalTimer > c.FirstChore) {
		report("it hides waits that have to end, or journals that have to be removed")
		m.FirstJournalTimer = c.FirstChore
	}
	m.Tagged = m.Tagged || c.Kept+c.Checkpoints > 0 || c.FirstChore != 0
	return m, findings
}
