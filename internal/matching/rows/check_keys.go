package rows

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Lines are an index, and are rebuilt from the tasks. The row of a key counts tasks that are spread over many pages, so
// like the meta row it can only be judged after a whole pass: pages report KeyFacts, and a KeyCensus adds them up.

// KeyFact is what one row says about a key: a task, a place in its line, or its own row.
type KeyFact struct {
	Key  []byte
	Lane uint8 `json:",omitempty"`

	Task     bool   `json:",omitempty"`
	Admitted bool   `json:",omitempty"`
	Waiting  bool   `json:",omitempty"`
	Epoch    uint32 `json:",omitempty"`

	InLine bool   `json:",omitempty"`
	Pass   uint64 `json:",omitempty"`

	Row []byte `json:",omitempty"`
}

// EpochShift is where KeyRow.Epoch is in a task's Sequence. The bits below have its number in the partition.
const EpochShift = 42

// placeOf returns where a task with a key belongs in its line, if anywhere, and whether it is HeldByKey.
func (c *checker) placeOf(constraints *Constraints, seq uint64) (p Position, inLine, waiting bool) {
	var h Held
	waiting = h.decode(c.get(SpaceHeld, c.seqKey(seq))) == nil && h.Reasons == HeldByKey
	// The lane tells a group from other keys, so the check needs none of the queue's settings.
	if constraints.Lane == GroupLane {
		return GroupPlace(seq).Position(seq), true, waiting
	}
	return h.Place.Position(seq), waiting, waiting
}

// keyed checks a task with a key, whose other rows are in order.
func (c *checker) keyed(t *Body, loc Location, seq uint64) {
	place, inLine, waiting := c.placeOf(t.Constraints, seq)
	key := appendLineKey(nil, c.UID, t.Constraints.Key, place)
	// A dead task has lost its place if it was skipped.
	if inLine && !bytes.HasPrefix(c.get(SpaceLines, key), t.ID[:]) && c.get(SpaceDead, c.seqKey(seq)) == nil {
		c.report(fmt.Sprintf("task %v is missing from the line of its key", t.ID), "rebuild the index")
		// Leaving out the mark "untried" is always safe. It only costs a read of the task's state.
		c.set(SpaceLines, key, bytes.Clone(t.ID[:]))
	}
	var s Scheduled
	_, row := c.scheduled(seq)
	_, leased := c.lease(seq)
	// No row lists the slots. A task has one if it is in the backlog, is leased, or was admitted when it came due.
	c.page.Keys = append(c.page.Keys, KeyFact{Key: []byte(t.Constraints.Key), Lane: t.Constraints.Lane, Task: true, Waiting: waiting,
		Admitted: !loc.Deferred || leased || s.Decode(row) == nil && s.Admitted, Epoch: uint32(t.Constraints.Sequence >> EpochShift)})
}

// line checks that a place in a line belongs to a task. One that does not would block its key forever.
func (c *checker) line(key, value []byte) {
	name, p, ok := parseLineKey(key)
	if !ok || len(value) < len(routing.TaskID{}) {
		c.discard("the row cannot be read")
		return
	}
	// Most tasks in line are held, and so deferred. The head of a group may be in the backlog, where only its id row
	// leads.
	body := c.bodyAt(deferred, p.Seq)
	if row, ok := c.idRow(routing.TaskID(value)); ok && body == nil {
		body = c.bodyAt(row.Loc, p.Seq)
	}
	var t Body
	if t.Decode(body) == nil && t.Constraints != nil && t.Constraints.Key == string(name) {
		if place, inLine, _ := c.placeOf(t.Constraints, p.Seq); inLine && place == p {
			c.page.Keys = append(c.page.Keys, KeyFact{Key: bytes.Clone(name), Lane: p.Priority, InLine: true, Pass: p.Pass})
			return
		}
	}
	c.discard("no task has this place in the line of its key")
}

func (c *checker) key(key, value []byte) {
	if new(KeyRow).decode(value) != nil {
		// Nothing is lost, because KeyCensus.Correct rebuilds the row from the tasks.
		c.discard("the row cannot be read")
		return
	}
	c.page.Keys = append(c.page.Keys, KeyFact{Key: bytes.Clone(key[8:]), Row: bytes.Clone(value)})
}

// KeyCensus is what a pass has found out about each key. It is exact under the same conditions as a Census.
type KeyCensus map[string]*countedKey

type countedKey struct {
	KeyRow
	stored []byte
	lined  [MaxPriority + 1]bool // by lane: its line is not empty
}

// Add takes the facts of a page.
func (c KeyCensus) Add(facts []KeyFact) {
	for _, f := range facts {
		k := c[string(f.Key)]
		if k == nil {
			// A key's tasks are checked before its row, so the first lane is that of a task. It says whether the key is
			// a group.
			k = &countedKey{KeyRow: KeyRow{Lanes: Lane{Number: f.Lane}}}
			c[string(f.Key)] = k
		}
		if f.Row != nil {
			k.stored = f.Row
			continue
		}
		if f.Task && k.Tasks == 0 && k.Lanes == (Lane{}) {
			k.Lanes.Number = f.Lane // The key has only stopping tasks, which come after its row.
		}
		l := k.Lane(f.Lane)
		switch {
		case f.Admitted:
			l.Admitted++
		case f.Waiting:
			l.Waiting++
		case f.InLine:
			// A line is scanned in order.
			if l.Last = f.Pass; !k.lined[f.Lane] {
				l.Low, k.lined[f.Lane] = f.Pass, true
			}
		}
		if f.Task {
			// With a lower epoch, new tasks would get sequence numbers below those of existing ones.
			k.Tasks, k.Epoch = k.Tasks+1, max(k.Epoch, f.Epoch)
		}
	}
}

// Correct returns what is wrong with the rows of keys, and a change for each finding.
func (c KeyCensus) Correct(uid uint64) (findings []Finding, changes []Change) {
	// Sorting makes two checks of the same rows give the same report.
	for _, name := range slices.Sorted(maps.Keys(c)) {
		k := c[name]
		change := Change{Space: SpaceKeys, Key: appendKeyKey(nil, uid, name)}
		// A row without tasks is deleted, or it would tie its key to this partition forever.
		if k.Tasks > 0 {
			if change.Value = k.Append(nil); k.agrees() {
				continue
			}
		}
		problem := fmt.Sprintf("the row of key %q is missing or does not agree with its %d tasks", name, k.Tasks)
		findings = append(findings, Finding{"keys", change.Key, k.stored, problem, "recompute it from the other rows"})
		changes = append(changes, change)
	}
	return findings, changes
}

func (k *countedKey) agrees() bool {
	var stored KeyRow
	ok := stored.decode(k.stored) == nil && stored.Tasks == k.Tasks
	// The rows cannot be compared as bytes: their lanes are in no order, and the stored one may have empty lanes.
	counted := [MaxPriority + 1]Lane{}
	for l := &k.Lanes; l != nil; l = l.Next {
		counted[l.Number] = *l
	}
	for n, l := range counted {
		// Any low mark is right for an empty line.
		if !k.lined[n] {
			l.Low = math.MaxUint64
		}
		// A low mark that is too low only costs time.
		s := stored.Lane(uint8(n))
		ok = ok && s.Admitted == l.Admitted && s.Waiting == l.Waiting && s.Low <= l.Low
	}
	return ok
}
