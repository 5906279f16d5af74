package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The claims lead from a unique value to the tasks that have not ended. Kept tasks have an index of their own, because they
// must neither slow down adds nor keep a value at its partition.

func (n UniqueName) append(b []byte) []byte { return appendShort(appendShort(b, n.Key), n.Value) }

// SetName has the task found by its unique value, if it has one.
func (k *Kept) SetName(t *Ties) {
	if t.GetUnique() != "" {
		k.Extensions = k.Extensions.With(tagName, t.UniqueName().append(nil))
	}
}

func nameKey(uid uint64, name []byte, seq uint64) []byte {
	key := appendHistoryKey(make([]byte, 0, historyPrefix+len(name)+8), uid, historyName)
	return binary.BigEndian.AppendUint64(append(key, name...), seq)
}

// nameKey returns the key of the task's row in the index, or nil.
func (k *Kept) nameKey(uid uint64) []byte {
	name, ok := k.Extensions.Get(tagName)
	if !ok {
		return nil
	}
	return nameKey(uid, name, k.Seq)
}

// namedClaims is how many of the oldest and of the newest live tasks of a value FindNamed compares.
const namedClaims = 4

// namedKept is among how many of the newest kept tasks it looks for a kind.
const namedKept = 9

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
	live := len(claims)
	encoded := name.append(nil)
	err = v.Scan(SpaceHistory, nameKey(uid, encoded, 0), nameKey(uid, encoded, SeqEnd), true, func(key, value []byte) bool {
		kept := Claim{ClaimRef: ClaimRef{Seq: LastSeq(key)}}
		copy(kept.Task.ID[:], value)
		claims = append(claims, kept)
		return kind != "" && len(claims)-live < namedKept
	})
	if err != nil {
		return nil, err
	}
	var best *Found
	for _, c := range claims {
		f, ok, err := FindTask(v, uid, c.Task.ID)
		if err == nil && kind != "" {
			err = f.ReadKeptBody(v, uid)
		}
		if err != nil {
			return nil, err
		}
		if kind != "" && f.Body.Kind != "" && f.Body.Kind != kind {
			continue
		}
		// A later task may have the id by now.
		if ok && f.Seq == c.Seq && f.Outranks(best) {
			best = &f
		}
	}
	return best, nil
}

// Outranks reports whether a name means f rather than another task, which may be nil. A task that has started and goes on comes
// first, then one that waits, then one that has died or ended. Among equals, the newest wins.
func (f *Found) Outranks(other *Found) bool {
	return other == nil || cmp.Or(cmp.Compare(f.rank(), other.rank()), cmp.Compare(f.AddedAt, other.AddedAt), cmp.Compare(f.Seq, other.Seq)) > 0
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
	k := c.keptRow(LastSeq(key))
	if k == nil || !bytes.Equal(k.nameKey(c.UID), key) || len(value) != len(k.ID) || routing.TaskID(value) != k.ID {
		c.discard("the row leads to no task")
	}
}
