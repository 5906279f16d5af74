package keygate

import (
	"maps"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Table has all keys that have tasks in a partition. The zero value is empty and limits nothing.
type Table struct {
	limits Limits
	keys   map[string]*Key
	most   int  // the largest size that the map has had
	last   *Key // what Get has found last, since each step of a task asks for its key several times
	dirty  []*Key
	queue  []queued
	// joined has, for queued keys, the lowest pass of the tasks that their reads may miss.
	joined map[*Key]uint64
}

// queued is a key whose line is to be read once a batch is durable.
type queued struct {
	key   *Key
	batch uint64
}

// Load fills an empty table.
func (t *Table) Load(stored []rows.StoredKey) {
	for i := range stored {
		t.insert(&Key{Name: stored[i].Name, KeyRow: stored[i].KeyRow})
	}
}

func (t *Table) insert(k *Key) {
	if t.keys == nil {
		t.keys, t.joined = map[string]*Key{}, map[*Key]uint64{}
	}
	t.keys[k.Name] = k
	t.most = max(t.most, len(t.keys))
}

// Len returns the number of keys.
func (t *Table) Len() int { return len(t.keys) }

// Get returns a key, or nil.
func (t *Table) Get(name string) *Key {
	if t.last == nil || t.last.Name != name {
		t.last = t.keys[name]
	}
	return t.last
}

// Add counts a new task, and sets its sequence number in constraints. seq is its number in the partition. epoch counts only
// if the key is new, and must then be above those that the key had in other partitions.
func (t *Table) Add(constraints *rows.Constraints, seq uint64, epoch uint32) *Key {
	k := t.Get(constraints.Key)
	if k == nil {
		k = &Key{Name: constraints.Key, KeyRow: rows.KeyRow{Epoch: epoch, Lanes: rows.Lane{Number: constraints.Lane, Low: seq}}}
		t.insert(k)
	}
	t.Change(k).Tasks++
	constraints.Sequence = uint64(k.Epoch)<<rows.EpochShift + seq
	return k
}

// epochLead is more than a key's epoch can be ahead of that of an add, and less than any base has.
const epochLead = 32

// Rebase follows Table.Add in a restored queue, whose sequence numbers begin at base.
func (k *Key) Rebase(constraints *rows.Constraints, seq uint64, epoch uint32, base uint64) {
	// A repair takes the epoch from the numbers of the key's tasks, which include a base already.
	if k.Epoch > epoch+epochLead {
		k.Epoch = epoch
	}
	constraints.Sequence = base + uint64(k.Epoch)<<rows.EpochShift + seq
}

// Change returns the row of a key for a change that the next Flush writes.
func (t *Table) Change(k *Key) *rows.KeyRow {
	if !k.dirty {
		k.dirty, t.dirty = true, append(t.dirty, k)
	}
	return &k.KeyRow
}

// Flush writes the rows that have changed, each once, and forgets the keys that have no tasks left.
func (t *Table) Flush(b *rows.Batch, uid uint64) {
	for _, k := range t.dirty {
		b.SetKey(uid, k.Name, &k.KeyRow)
		if k.dirty = false; k.Tasks == 0 {
			delete(t.keys, k.Name)
			t.last = nil
		}
	}
	clear(t.dirty)
	t.dirty = t.dirty[:0]
	// A map never gives memory back.
	if t.most > 256 && len(t.keys) < t.most/4 {
		t.keys, t.most, t.dirty = maps.Collect(maps.All(t.keys)), len(t.keys), nil
	}
}

// SetLimits applies new limits, and queues all keys that have room under them.
func (t *Table) SetLimits(l Limits, batch uint64) {
	t.limits = l
	n := len(t.queue)
	for _, k := range t.keys {
		t.Wake(k, batch)
	}
	// The order of a map is random, and runs of a partition must be repeatable.
	slices.SortFunc(t.queue[n:], func(a, b queued) int { return strings.Compare(a.key.Name, b.key.Name) })
}

// Joined notes that a task has taken a place in line.
func (t *Table) Joined(k *Key, place rows.Location) {
	l := t.Change(k).Lane(place.Priority)
	l.Low = min(l.Low, place.Pass)
	if low, ok := t.joined[k]; k.queued && (!ok || place.Pass < low) {
		t.joined[k] = place.Pass
	}
}

// Reached notes that the key's read has found no task ahead of a place.
func (t *Table) Reached(k *Key, place rows.Location) {
	if low, ok := t.joined[k]; ok {
		place.Pass = min(place.Pass, low)
	}
	l := t.Change(k).Lane(place.Priority)
	l.Low = max(l.Low, place.Pass)
}

// wanted returns the read that would fill the free slots of a key. It asks for no tasks if there is nothing to do.
func (t *Table) wanted(k *Key) rows.LineRead {
	// Of the lanes with waiting tasks, only that of the highest priority can have room.
	for l := &k.Lanes; l != nil; l = l.Next {
		if n := min(int(l.Waiting), t.Room(k, l.Number)); n > 0 {
			return rows.LineRead{Key: k.Name, Lane: l.Number, Low: l.Low, Tasks: n}
		}
	}
	return rows.LineRead{}
}

// Wake queues a key if a task in its line may be able to get a slot. batch has the latest change.
func (t *Table) Wake(k *Key, batch uint64) {
	if k.queued {
		k.again = true
	} else if t.wanted(k).Tasks > 0 {
		k.queued, t.queue = true, append(t.queue, queued{k, batch})
	}
}

// Queued reports whether any key waits for its read to begin.
func (t *Table) Queued() bool { return len(t.queue) > 0 }

// Next returns the next key whose line can be read now that a batch is durable, or nil. Done must follow.
func (t *Table) Next(durable uint64) (*Key, rows.LineRead) {
	for len(t.queue) > 0 && t.queue[0].batch <= durable {
		k := t.queue[0].key
		if t.queue = t.queue[1:]; len(t.queue) == 0 {
			t.queue = nil
		}
		if r := t.wanted(k); r.Tasks > 0 {
			return k, r
		}
		t.Done(k)
	}
	return nil, rows.LineRead{}
}

// Done ends the read of a key, and reports whether it was woken again meanwhile.
func (t *Table) Done(k *Key) (again bool) {
	again, k.queued, k.again = k.again, false, false
	delete(t.joined, k)
	return again
}
