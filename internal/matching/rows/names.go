package rows

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The claims lead from a unique value to the tasks that have not ended. Kept tasks have an index of their own, because they
// must neither slow down adds nor keep a value at its partition. It has only the task that has ended last, so that an earlier
// one never answers in its place.

// A name has a row for each of these. A dead task can be removed long after a later one has ended, and must not displace that.
const (
	nameOfEnded byte = iota
	nameOfDead
)

func (n UniqueName) append(b []byte) []byte { return appendShort(appendShort(b, n.Key), n.Value) }

// SetName has the task found by its unique value.
func (k *Kept) SetName(name UniqueName, wasDead bool) {
	slot := nameOfEnded
	if wasDead {
		slot = nameOfDead
	}
	k.Extensions = k.Extensions.With(tagName, append(name.append(nil), slot))
}

// NameKey is the key of a row in the index.
type NameKey string

func nameKeys(uid uint64, name []byte) [2]NameKey {
	prefix := append(appendHistoryKey(nil, uid, historyName), name...)
	ended := NameKey(append(prefix, nameOfEnded))
	return [2]NameKey{ended, NameKey(append(prefix, nameOfDead))}
}

// IndexKeys returns the keys of all rows that the name can have.
func (n UniqueName) IndexKeys(uid uint64) [2]NameKey { return nameKeys(uid, n.append(nil)) }

// NameKey returns the key of the row that the task has got at its end, or "".
func (k *Kept) NameKey(uid uint64) NameKey {
	name, ok := k.Extensions.Get(tagName)
	if !ok {
		return ""
	}
	return NameKey(append(appendHistoryKey(nil, uid, historyName), name...))
}

// PutName makes a row of the index lead to task seq.
func (b *Batch) PutName(key NameKey, seq uint64) {
	b.Change(Change{SpaceHistory, []byte(key), binary.BigEndian.AppendUint64(nil, seq)})
}

// DeleteName deletes a row of the index, if it exists.
func (b *Batch) DeleteName(key NameKey) { b.Change(Change{SpaceHistory, []byte(key), nil}) }

func getName(v View, key NameKey) (seq uint64, ok bool, err error) {
	value, _, err := v.Get(SpaceHistory, []byte(key))
	if err != nil || len(value) != 8 {
		return 0, false, err
	}
	return LastSeq(value), true, nil
}

// OwnedNames returns the rows of the index that go with the task: its own unless another task has taken it, and then also
// that of an older task.
func (k *Kept) OwnedNames(v View, uid uint64) (keys []NameKey, err error) {
	name, _ := k.Extensions.Get(tagName)
	if len(name) == 0 {
		return nil, nil
	}
	owns := false
	for _, key := range nameKeys(uid, name[:len(name)-1]) {
		seq, ok, err := getName(v, key)
		if err != nil {
			return nil, err
		}
		if ok && seq <= k.Seq {
			keys = append(keys, key)
			owns = owns || seq == k.Seq
		}
	}
	if !owns {
		return nil, nil
	}
	return keys, nil
}

// namedClaims is how many of the oldest and of the newest live tasks of a value FindNamed compares.
const namedClaims = 4

// FindNamed returns the task that a unique value stands for, or nil; see Found.Outranks. kind may be empty.
func FindNamed(v View, uid uint64, name UniqueName, kind string) (*Found, error) {
	claims, _, err := ReadClaims(v, uid, name, 0, namedClaims)
	if err != nil {
		return nil, err
	}
	var bad error
	err = v.Scan(SpaceClaims, ClaimRef{name, ClaimDead, 0}.key(uid), ClaimRef{name, ClaimDead, SeqEnd}.key(uid), true, func(key, value []byte) bool {
		var dead Claim
		bad = dead.decode(key, value)
		claims = append(claims, dead)
		return false
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, err
	}
	var best *Found
	compare := func(f *Found) {
		if f != nil && f.mayHaveKind(kind) && f.Outranks(best) {
			best = f
		}
	}
	for _, c := range claims {
		f, err := findNumbered(v, uid, c.Task.ID, c.Seq)
		if err != nil {
			return nil, err
		}
		compare(f)
	}
	for _, key := range name.IndexKeys(uid) {
		f, err := findKeptByName(v, uid, key)
		if err != nil {
			return nil, err
		}
		compare(f)
	}
	return best, nil
}

// UnfinishedNamed returns up to limit tasks with a unique value that have not ended, dead ones too. kind may be empty.
func UnfinishedNamed(v View, uid uint64, name UniqueName, kind string, limit int) (tasks []*Found, _ error) {
	var bad error
	err := v.Scan(SpaceClaims, ClaimRef{name, ClaimLive, 0}.key(uid), ClaimRef{name, ClaimDead, SeqEnd}.key(uid), false, func(key, value []byte) bool {
		var c Claim
		if bad = c.decode(key, value); bad != nil {
			return false
		}
		var f *Found
		f, bad = findNumbered(v, uid, c.Task.ID, c.Seq)
		listed := slices.ContainsFunc(tasks, func(other *Found) bool { return other.Seq == c.Seq }) // It may have a window too.
		if f != nil && !f.Gone && f.mayHaveKind(kind) && !listed {
			f.Body = Body{}
			tasks = append(tasks, f)
		}
		return bad == nil && len(tasks) < limit
	})
	return tasks, cmp.Or(err, bad)
}

// findNumbered returns nil if the task is forgotten, or a later one has its id.
func findNumbered(v View, uid uint64, id routing.TaskID, seq uint64) (*Found, error) {
	f, ok, err := FindTask(v, uid, id)
	if err != nil || !ok || f.Seq != seq {
		return nil, err
	}
	return &f, f.ReadKeptBody(v, uid)
}

func findKeptByName(v View, uid uint64, key NameKey) (*Found, error) {
	seq, ok, err := getName(v, key)
	if !ok {
		return nil, err
	}
	k, err := GetKept(v, uid, seq)
	if k == nil {
		return nil, err
	}
	f, err := findNumbered(v, uid, k.ID, seq)
	if f == nil || err != nil || key[len(key)-1] != nameOfDead {
		return f, err
	}
	last, err := k.lastFailure(v, uid)
	f.DeadAt = cmp.Or(last.EndedAt, f.AddedAt)
	return f, err
}

func (f *Found) mayHaveKind(kind string) bool {
	own := f.Body.Kind
	if own == "" && f.Kept != nil {
		own = f.Kept.Extensions.Kind()
	}
	return kind == "" || own == "" || own == kind
}

// Outranks reports whether a name means f rather than another task, which may be nil. A task that has started and goes on comes
// first, then one that waits, then the one that has died or ended last. Among equals, the newest wins.
func (f *Found) Outranks(other *Found) bool {
	return other == nil || cmp.Or(cmp.Compare(f.rank(), other.rank()), cmp.Compare(f.stoppedAt(), other.stoppedAt()),
		cmp.Compare(f.AddedAt, other.AddedAt), cmp.Compare(f.Seq, other.Seq)) > 0
}

func (f *Found) stoppedAt() int64 {
	if f.Kept != nil {
		return cmp.Or(f.DeadAt, f.Kept.CompletedAt)
	}
	return cmp.Or(f.DeadAt, f.AddedAt)
}

func (f *Found) rank() int {
	switch {
	case f.Gone || f.State == StoredDead:
		return 0
	case !f.Started():
		return 1
	}
	return 2
}

func (c *checker) name(key, value []byte) {
	if len(value) != 8 {
		c.discard("the row cannot be read")
	} else if k := c.keptRow(LastSeq(value)); k == nil || k.NameKey(c.UID) != NameKey(key) {
		c.discard("the row leads to no task")
	}
}
