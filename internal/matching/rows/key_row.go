package rows

import (
	"cmp"
	"encoding/binary"
)

// KeyRow is a row of the space keys. It exists as long as the key has tasks in the partition.
type KeyRow struct {
	Tasks uint32 // in any state, dead ones included
}

// StoredKey is a key with its row.
type StoredKey struct {
	Name string
	KeyRow
}

func (k *KeyRow) decode(b []byte) error {
	r := Reader{Rest: b}
	if r.Byte() != FormatV1 {
		return Corrupt("key")
	}
	k.Tasks = uint32(r.uvarint())
	return r.end("key")
}

func appendKeyKey(b []byte, uid uint64, key string) []byte {
	return append(binary.BigEndian.AppendUint64(b, uid), key...)
}

// SetKey writes the row of a key, or deletes it if the key has no tasks.
func (b *Batch) SetKey(uid uint64, key string, row *KeyRow) {
	c := Change{Space: SpaceKeys, Key: appendKeyKey(nil, uid, key)}
	if row.Tasks > 0 {
		c.Value = binary.AppendUvarint([]byte{FormatV1}, uint64(row.Tasks))
	}
	b.Change(c)
}

// HoldsKey reports whether a partition has tasks with a key, dead ones included.
func HoldsKey(v View, uid uint64, key string) (bool, error) {
	_, ok, err := v.Get(SpaceKeys, appendKeyKey(nil, uid, key))
	return ok, err
}

func readKeys(v View, uid uint64) (keys []StoredKey, err error) {
	var bad error
	err = v.Scan(SpaceKeys, appendKeyKey(nil, uid, ""), UIDEnd(uid), false, func(key, value []byte) bool {
		k := StoredKey{Name: string(key[8:])}
		bad = k.decode(value)
		keys = append(keys, k)
		return bad == nil
	})
	return keys, cmp.Or(err, bad)
}
