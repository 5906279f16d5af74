package rows

import (
	"encoding/binary"

	"github.com/switchyard-dev/switchyard/internal/matching/keyhome"
)

// What a partition holds, in the sense of package keyhome. Only an add may create the first of these rows for a key:
// once there is none, another partition may start the key. A window counts until its row is deleted, so that no clock
// takes part in the decision.

// Holds reports whether a partition holds a key, or a unique value of that name without a key.
func Holds(v View, uid uint64, key string) (holds bool, err error) {
	if holds, err = HoldsKey(v, uid, key); !holds && err == nil {
		// A window outlasts the key's last task, and only works if further adds still come to this partition.
		holds, err = HoldsClaims(v, uid, key, "")
	}
	if !holds && err == nil {
		holds, err = HoldsClaims(v, uid, "", key)
	}
	return holds, err
}

// Holdings calls fn for each key that a partition holds, possibly more than once, until fn returns false.
func Holdings(v View, uid uint64, fn func(key string) bool) error {
	from, more := binary.BigEndian.AppendUint64(nil, uid), true
	err := v.Scan(SpaceKeys, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		more = fn(string(key[8:]))
		return more
	})
	if err != nil || !more {
		return err
	}
	// The space keys has neither the unique values without a key, nor the keys of which only a window is left.
	return v.Scan(SpaceClaims, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		name := ClaimedName(key)
		return fn(keyhome.Of(name.Key, name.Value))
	})
}
