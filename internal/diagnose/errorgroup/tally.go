package errorgroup

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"
)

const (
	// TallyBytes is about the most memory that a tally needs with the limits below, if errors have up to 4 KiB.
	TallyBytes = 6<<20 + MaxGroups*2*8*HistorySteps
	// MaxGroups is the number of groups that a tally keeps.
	MaxGroups = 256
	// keptValues is the number of values that are counted for one place of a pattern.
	keptValues    = 8
	maxValueBytes = 80
	// keptBroadIDs bounds Group.BroadIDs.
	keptBroadIDs = 16
)

// Failure is a task whose last attempt has failed, or that is dead.
type Failure[T any] struct {
	// Task is whatever the caller needs in order to look at the task again.
	Task        T
	Kind, Error string
	// Type is that of the error, and Version that of the worker. Both may be empty.
	Type, Version string
	// Step is the one at which the task has failed, if any.
	Step string
	Dead bool
	// AddedAt is when the task was added, and At when it last failed, in unix nanoseconds.
	AddedAt, At int64
}

// Group describes the tasks whose last errors have one shape.
type Group[T any] struct {
	ID string
	// BroadIDs are the broad groups of its errors. There are several if these differ in their colours or boxes.
	BroadIDs       []string
	Retrying, Dead int64
	// Newest is the task that has failed last, and Oldest the one that was added first.
	Newest Failure[T]
	Oldest T
	// Earliest is the lowest Failure.At.
	Earliest int64
	// Hour and Day count the tasks by Failure.At.
	Hour, Day History
	Kinds     Counter
	// Versions and Steps count the failures that have one.
	Versions, Steps Counter
	// Variables has an element for each value of the pattern.
	Variables []Variable

	shape, key  string
	oldestAdded int64
	latest      rhythm
}

// Variable is a place of a pattern, with the values that were found there.
type Variable struct {
	Class Class // of the first value
	shown string
	Counter
	hosts Counter // the same values, with URLs cut after their hosts
}

func (v *Variable) add(value string) {
	v.Counter.add(value)
	if _, rest, isURL := strings.Cut(value, "://"); isURL {
		if i := strings.IndexAny(rest, "/?"); i >= 0 {
			value = shortened(value[:len(value)-len(rest)+i+1])
		}
	}
	v.hosts.add(value)
}

// shortened marks the beginning of a value as such. A quotation has lost its closing mark, so the opening one goes too.
func shortened(start string) string {
	if open, size := utf8.DecodeRuneInString(start); closingQuote(open) != 0 && !strings.ContainsRune(start[size:], closingQuote(open)) {
		start = start[size:]
	}
	return start + "…"
}

// Telling returns the more informative counter. URLs that contain IDs are all different, so they are counted by host if
// most of them did not fit.
func (v *Variable) Telling() *Counter {
	_, others := v.Top()
	if _, otherHosts := v.hosts.Top(); 2*others > v.total && otherHosts < others {
		return &v.hosts
	}
	return &v.Counter
}

// Tasks returns the number of tasks in the group.
func (g *Group[T]) Tasks() int64 { return g.Retrying + g.Dead }

// Pattern returns the error with placeholders for all values but identifiers.
func (g *Group[T]) Pattern() string {
	return fill(g.shape, func(i int) string { return g.Variables[i].shown })
}

// Text returns the error with placeholders for those values only that differ between the tasks.
func (g *Group[T]) Text() string {
	return fill(g.shape, func(i int) string {
		if v := &g.Variables[i]; !v.Varies() {
			return v.counts[0].Value
		}
		return g.Variables[i].Class.placeholder()
	})
}

// Tally sorts failures into groups. The zero value is empty. It is not safe for concurrent use.
type Tally[T any] struct {
	// Now is where the histories of the groups end, in unix nanoseconds.
	Now int64
	// Broad reports whether a broad group is counted as one. If it is nil, none is.
	Broad func(id string) bool
	// Ungrouped is the number of tasks whose groups had no room.
	Ungrouped int64

	groups []*Group[T] // in the order in which they were found
	byKey  map[string]*Group[T]
}

// Add counts a failure.
func (t *Tally[T]) Add(f Failure[T]) {
	p := ParseTyped(f.Type, f.Error)
	if (p.key() != p.broadKey() || p.printed != nil) && t.Broad != nil && t.Broad(p.BroadID()) {
		p = p.broad()
	}
	g := t.byKey[p.key()]
	if g == nil {
		g = &Group[T]{ID: p.ID(), BroadIDs: []string{digest(p.broadKey())}, Newest: f, Oldest: f.Task, Earliest: f.At, shape: p.Shape, key: p.key(), oldestAdded: f.AddedAt}
		g.Hour, g.Day = historyUntil(t.Now, HourStep), historyUntil(t.Now, DayStep)
		for _, v := range p.Values {
			g.Variables = append(g.Variables, Variable{Class: v.Class, shown: strings.Clone(v.shown())})
		}
		t.insert(g)
	}
	if p.printed != nil && len(g.BroadIDs) < keptBroadIDs {
		if id := p.BroadID(); !slices.Contains(g.BroadIDs, id) {
			g.BroadIDs = append(g.BroadIDs, id)
		}
	}
	if f.Dead {
		g.Dead++
	} else {
		g.Retrying++
	}
	if f.At > g.Newest.At {
		g.Newest = f
	}
	if f.AddedAt < g.oldestAdded {
		g.Oldest, g.oldestAdded = f.Task, f.AddedAt
	}
	g.Earliest = min(g.Earliest, f.At)
	g.latest.add(f.At)
	g.Hour.add(f.At)
	g.Day.add(f.At)
	g.Kinds.add(f.Kind)
	if f.Step != "" {
		g.Steps.add(f.Step)
	}
	if f.Version != "" {
		g.Versions.add(f.Version)
	}
	for i, v := range p.Values {
		if len(v.Text) > maxValueBytes {
			v.Text = shortened(cut(v.Text, maxValueBytes))
		}
		g.Variables[i].add(v.Text)
	}
}

func (t *Tally[T]) insert(g *Group[T]) {
	if t.byKey == nil {
		t.byKey = map[string]*Group[T]{}
	}
	// The smallest group makes room, or errors that are all different could keep out a frequent one that comes later.
	if len(t.groups) == MaxGroups {
		smallest := slices.MinFunc(t.groups, func(a, b *Group[T]) int { return cmp.Compare(a.Tasks(), b.Tasks()) })
		t.Ungrouped += smallest.Tasks()
		t.groups = slices.DeleteFunc(t.groups, func(g *Group[T]) bool { return g == smallest })
		delete(t.byKey, smallest.key)
	}
	t.groups, t.byKey[g.key] = append(t.groups, g), g
}

// Groups returns the groups, the largest first.
func (t *Tally[T]) Groups() []*Group[T] {
	return slices.SortedFunc(slices.Values(t.groups), func(a, b *Group[T]) int {
		return cmp.Or(cmp.Compare(b.Tasks(), a.Tasks()), cmp.Compare(a.ID, b.ID))
	})
}

// Counter finds the most frequent of any number of values. The counts are exact if there are few different values, and
// otherwise they are lower bounds.
type Counter struct {
	counts []Count // the oldest first
	total  int64
}

// Count is how often a value has occurred.
type Count struct {
	Value string
	N     int64
}

func (c *Counter) add(value string) {
	c.total++
	if i := slices.IndexFunc(c.counts, func(n Count) bool { return n.Value == value }); i >= 0 {
		c.counts[i].N++
		return
	}
	// Among equally rare values the oldest is evicted, so a new one has time to recur.
	if len(c.counts) == keptValues {
		rarest := slices.Index(c.counts, slices.MinFunc(c.counts, func(a, b Count) int { return cmp.Compare(a.N, b.N) }))
		c.counts = slices.Delete(c.counts, rarest, rarest+1)
	}
	// The value is a substring, and would keep the whole error in memory.
	c.counts = append(c.counts, Count{strings.Clone(value), 1})
}

// Varies reports whether there were different values.
func (c *Counter) Varies() bool { return len(c.counts) > 1 }

// Top returns the values, the most frequent first, and the number of occurrences that their counts do not include.
func (c *Counter) Top() (top []Count, others int64) {
	others = c.total
	for _, n := range c.counts {
		others -= n.N
	}
	return slices.SortedFunc(slices.Values(c.counts), func(a, b Count) int { return cmp.Or(cmp.Compare(b.N, a.N), cmp.Compare(a.Value, b.Value)) }), others
}
