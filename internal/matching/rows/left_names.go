package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// The key and the unique value of a task can outlast all of its other rows: in its window, and in its lease if it was cancelled.

// NameHolder is a task that has a window, or a lease that waits for its worker to stop.
type NameHolder struct {
	Seq     uint64
	ID      routing.TaskID
	AddedAt int64 // unix nanoseconds
	Name    UniqueName
}

// NamedStopping returns the cancelled tasks whose keys or unique values are held for their workers.
func NamedStopping(v View, uid uint64) (all []NameHolder, _ error) {
	leases, err := readLeases(v, SpaceStopping, uid)
	for _, l := range leases {
		if l.Constraints.GetKey() != "" || l.Constraints.GetUnique() != "" {
			all = append(all, NameHolder{l.Seq, l.ID, l.AddedAt, l.Constraints.UniqueName()})
		}
	}
	return all, err
}

// WindowHolders returns the tasks of the windows among up to limit claims. from is nil for the first page, and next is nil after the last.
func WindowHolders(v View, uid uint64, from []byte, limit int) (all []NameHolder, next []byte, err error) {
	if len(from) == 0 {
		from = binary.BigEndian.AppendUint64(nil, uid)
	}
	var bad error
	err = v.Scan(SpaceClaims, from, UIDEnd(uid), false, func(key, value []byte) bool {
		if limit == 0 {
			next = bytes.Clone(key)
			return false
		}
		limit--
		var c Claim
		if bad = c.decode(key, value); bad == nil && c.Kind == ClaimWindow {
			all = append(all, NameHolder{c.Seq, c.Task.ID, c.AddedAt, c.Name})
		}
		return bad == nil
	})
	return all, next, cmp.Or(err, bad)
}

// ListedExpiry is a claim expiry, as ClaimExpiriesFrom returns it.
type ListedExpiry struct {
	ClaimExpiry
	// Void says that it is all that is left of a window, whose task has not done its work. Deleting it changes nothing.
	Void bool
}

// ClaimExpiriesFrom returns up to limit claim expiries. from is nil for the first page, and next is nil after the last.
func ClaimExpiriesFrom(v View, uid uint64, from []byte, limit int) (all []ListedExpiry, next []byte, err error) {
	if len(from) == 0 {
		from = binary.BigEndian.AppendUint64(nil, uid)
	}
	var bad error
	err = v.Scan(SpaceClaimExpiries, from, RunAgainMark.key(uid), false, func(key, value []byte) bool {
		if len(all) == limit {
			next = bytes.Clone(key)
			return false
		}
		var one []ClaimExpiry
		one, _, bad = DueClaimExpiries(oneRow{key, value}, uid, 0, RunAgainMark.At, 1)
		for _, e := range one {
			all = append(all, ListedExpiry{ClaimExpiry: e})
		}
		return bad == nil
	})
	err = cmp.Or(err, bad)
	v = ReadAhead(v, len(all), func(v View, i int) { _ = all[i].readVoid(v, uid) })
	for i := 0; i < len(all) && err == nil; i++ {
		err = all[i].readVoid(v, uid)
	}
	return all, next, err
}

func (e *ListedExpiry) readVoid(v View, uid uint64) error {
	if e.Kind != ClaimWindow {
		return nil
	}
	_, open, err := v.Get(SpaceClaims, e.ClaimRef.key(uid))
	e.Void = !open
	return err
}
