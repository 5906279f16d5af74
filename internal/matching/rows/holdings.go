package rows

// What a partition holds, in the sense of package keyhome. Only an add may create the first of these rows for a key:
// once there is none, another partition may start the key.

// Holds reports whether a partition holds a key.
func Holds(v View, uid uint64, key string) (bool, error) { return HoldsKey(v, uid, key) }

// Holdings calls fn for each key that a partition holds, possibly more than once, until fn returns false.
func Holdings(v View, uid uint64, fn func(key string) bool) error {
	return v.Scan(SpaceKeys, appendKeyKey(nil, uid, ""), UIDEnd(uid), false, func(key, _ []byte) bool { return fn(string(key[8:])) })
}
