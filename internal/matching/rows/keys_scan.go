package rows

import "encoding/binary"

// scannedClaims is how many claims BoundKeys reads. A backlog has one for each unique task.
const scannedClaims = 20_000

// BoundKeys calls fn for each key that has tasks or a unique window in a partition, possibly more than once, until fn returns false.
// It reports whether it has come to the end. Unlike Holdings, it leaves out the unique values without a key.
func BoundKeys(v View, uid uint64, fn func(key string) bool) (bool, error) {
	from := binary.BigEndian.AppendUint64(nil, uid)
	more := true
	err := v.Scan(SpaceKeys, from, UIDEnd(uid), false, func(key, _ []byte) bool {
		more = fn(string(key[len(from):]))
		return more
	})
	if err != nil || !more {
		return false, err
	}
	claims := 0
	// A claim begins with the length of its key.
	err = v.Scan(SpaceClaims, append(from, 1), UIDEnd(uid), false, func(row, _ []byte) bool {
		claims++
		more = fn(ClaimedName(row).Key) && claims < scannedClaims
		return more
	})
	return more, err
}
