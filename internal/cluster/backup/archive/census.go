package archive

import "encoding/json"

// The sizes of the largest census, and of its packed form, which List keeps in memory for each backup.
const maxCensus, maxPackedCensus = 4 << 20, 256 << 10

// packCensus compresses and encrypts counts like rows. It returns nil if they are too large, since a restore can do without.
func packCensus(key *Key, byQueue map[string]int64) []byte {
	data, _ := json.Marshal(byQueue) // It cannot fail for this type.
	if _, packed := pack(key, data); len(byQueue) > 0 && len(data) <= maxCensus && len(packed) <= maxPackedCensus {
		return packed
	}
	return nil
}

// Census returns Counts.ByQueue of a backup, or nil if it has none that can be read.
func (a *Archive) Census(m *Manifest) (byQueue map[string]int64) {
	data, err := a.Key.open(m.Census)
	if err == nil {
		data, err = decompressor().DecodeAll(data, make([]byte, 0, maxCensus))
	}
	if err != nil || json.Unmarshal(data, &byQueue) != nil {
		return nil
	}
	return byQueue
}
