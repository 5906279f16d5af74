package raftengine

import (
	"sync"

	"github.com/hashicorp/raft"
)

// Bounds of the entries in memory: their number and their bytes. The bytes never exceed what stays
// in the log for members that lag behind.
const (
	tailEntries  = 8192
	tailBytes    = 32 << 20
	tailBytesMin = 64 << 10
)

// entryCache keeps copies of the latest log entries in memory. A master reads each entry once for
// every member that it sends it to, and a replica reads it again to apply it. Without the cache all
// of these would read the disk.
type entryCache struct {
	mu      sync.RWMutex
	first   uint64 // index of entries[0]
	entries []raft.Log
	bytes   int
	max     int // of bytes
}

func entrySize(l *raft.Log) int { return len(l.Data) + len(l.Extensions) }

// add appends entries that have been stored.
func (t *entryCache) add(logs []*raft.Log) {
	size := 0
	for _, l := range logs {
		size += entrySize(l)
	}
	// Everything before these entries would be evicted anyway, and they themselves do not fit.
	if size > t.max {
		t.drop(0)
		return
	}
	// The entries are copied, because the arguments of a command belong to its caller again once it
	// is done. One allocation holds them all.
	slab := make([]byte, 0, size)
	keep := func(b []byte) []byte {
		if len(b) == 0 {
			return nil
		}
		n := len(slab)
		slab = append(slab, b...)
		return slab[n:len(slab):len(slab)]
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	// An entry is found by its distance from the first one, so there must be no gap, such as an
	// installed snapshot leaves.
	if len(t.entries) == 0 || t.first+uint64(len(t.entries)) != logs[0].Index {
		t.entries, t.first, t.bytes = t.entries[:0:0], logs[0].Index, 0
	}
	for _, l := range logs {
		kept := *l
		kept.Data, kept.Extensions = keep(l.Data), keep(l.Extensions)
		t.entries = append(t.entries, kept)
	}
	t.bytes += size
	n := 0
	for len(t.entries)-n > tailEntries || t.bytes > t.max {
		t.bytes -= entrySize(&t.entries[n])
		// The array keeps the slot until it is next reallocated. Clearing it releases the bytes
		// now.
		t.entries[n] = raft.Log{}
		n++
	}
	t.entries, t.first = t.entries[n:], t.first+uint64(n)
}

// get returns a cached entry in out. Its bytes are shared and must not be changed.
func (t *entryCache) get(index uint64, out *raft.Log) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if index < t.first || index-t.first >= uint64(len(t.entries)) {
		return false
	}
	*out = t.entries[index-t.first]
	return true
}

// drop removes the entries from an index onwards.
func (t *entryCache) drop(from uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := 0
	if from > t.first {
		n = int(min(from-t.first, uint64(len(t.entries))))
	}
	for i := n; i < len(t.entries); i++ {
		t.bytes -= entrySize(&t.entries[i])
		// The backing array is kept, and would otherwise keep the entry's data alive.
		t.entries[i] = raft.Log{}
	}
	t.entries = t.entries[:n]
}

// markBytes is the least distance between two marks, and maxMarks their number.
const (
	markBytes = 256 << 10
	maxMarks  = 16 << 10
)

// marks say roughly how many bytes lie between two entries of the log. Raft truncates the log by
// entries, while the limit that matters is one of bytes.
type marks struct {
	mu    sync.Mutex
	list  []mark
	total int64
}

// mark says how many bytes were stored before an entry.
type mark struct {
	index uint64
	bytes int64
}

func (m *marks) add(logs []*raft.Log) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.list); n == 0 || m.total-m.list[n-1].bytes >= markBytes || logs[0].Index <= m.list[n-1].index {
		for n > 0 && m.list[n-1].index >= logs[0].Index {
			n-- // the end of the log was replaced, see DeleteRange
		}
		m.list = append(m.list[:n], mark{logs[0].Index, m.total})
	}
	for _, l := range logs {
		m.total += int64(entrySize(l)) + 32
	}
	if len(m.list) > maxMarks {
		// The oldest marks are of entries that have probably been truncated. If not, back answers
		// 0: keep everything.
		m.list = append([]mark(nil), m.list[len(m.list)/2:]...)
	}
}

// found records what a log held when it was opened. Nothing is known about its single entries, so
// they are assumed to be of equal size.
func (m *marks) found(first, last uint64, bytes int64) {
	if last == 0 {
		return
	}
	const steps = 16
	for i := range uint64(steps) {
		m.list = append(m.list, mark{first + (last-first)/steps*i, bytes / steps * int64(i)})
	}
	m.total = bytes
}

// back returns the first entry from which there are at most limit bytes up to the entry to. It
// returns 0 if the marks do not reach back that far.
func (m *marks) back(to uint64, limit int64) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	end := m.total
	from := uint64(0)
	for i := len(m.list) - 1; i >= 0; i-- {
		if m.list[i].index > to {
			end = m.list[i].bytes
			continue
		}
		if end-m.list[i].bytes > limit {
			if from == 0 {
				// Even the nearest mark is over the limit. Returning 0 would mean the opposite: that everything fits.
				from = to
			}
			return from
		}
		from = m.list[i].index
	}
	return 0
}

// between estimates the bytes of the entries after from, up to the entry to.
func (m *marks) between(from, to uint64) int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	var bytes int64
	end := m.total
	for i := len(m.list) - 1; i >= 0 && m.list[i].index > from; i-- {
		if m.list[i].index <= to {
			bytes += end - m.list[i].bytes
		}
		end = m.list[i].bytes
	}
	return bytes
}
