package rows

import "encoding/binary"

// KeysWithTasks calls fn once for each key that has tasks in a partition, until fn returns false.
func KeysWithTasks(v View, uid uint64, fn func(key string) bool) error {
	from := binary.BigEndian.AppendUint64(nil, uid)
	return v.Scan(SpaceKeys, from, UIDEnd(uid), false, func(key, _ []byte) bool { return fn(string(key[len(from):])) })
}
