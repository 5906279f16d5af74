package rows

import "encoding/binary"

// The space history needs feature.History. After the uid, each key has one of these.
const (
	historyArchive byte = iota + 1 // seq; see archive.go
	historyName                    // key, unique value, slot; see names.go
	historyStats                   // hour, origin, kind; see kind_stats.go
	historyMoved                   // id, seq; see predecessors.go
)

func appendHistoryKey(b []byte, uid uint64, kind byte) []byte {
	return append(binary.BigEndian.AppendUint64(b, uid), kind)
}

// historyPrefix is the length of what appendHistoryKey appends.
const historyPrefix = 9

func (c *checker) history(key, value []byte) {
	switch {
	case len(key) > historyPrefix && key[8] == historyName:
		c.name(key, value)
	case len(key) < historyPrefix+8:
		c.discard("the row cannot be read")
	case key[8] == historyArchive:
		c.archive(key, value)
	case key[8] == historyMoved:
		c.moved(key)
	case key[8] != historyStats || new(KindHour).decode(key, value) != nil:
		c.discard("the row cannot be read")
	}
}
