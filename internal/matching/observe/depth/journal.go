package depth

import (
	"encoding/binary"
	"math/rand/v2"
	"sync"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// fnChanges returns the keys of the queues and partitions whose rows a member has written since an earlier call.
//
//	arguments   version 1 | journal 8 | write 8
//	result      version 1 | journal 8 | last write 8 | complete 1 | for each key: length 2 | key
//
// The result is complete unless the journal is another one, or does not reach back that far.
const fnChanges = "matching.depth.changes"

// journalKeys is the least number of keys that a journal remembers. It has room for twice as many.
const journalKeys = 25_000

// cursor is a place in a journal.
type cursor struct{ journal, write uint64 }

func (c cursor) append(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, c.journal), c.write)
}

// journal remembers which rows this process has written lately. It is in memory only, and has no effect on the rows.
type journal struct {
	mu   sync.Mutex
	last cursor
	// These have the last write of each key. When the first is full, it replaces the second.
	now, before map[string]*uint64
	// turned is the last write in before, and forgotten the last one that may be in neither.
	turned, forgotten uint64
}

func newJournal() *journal {
	return &journal{last: cursor{journal: max(rand.Uint64(), 1)}, now: map[string]*uint64{}}
}

func (j *journal) note(key []byte) {
	j.mu.Lock()
	defer j.mu.Unlock()
	write := j.now[string(key)]
	if write == nil {
		if len(j.now) == journalKeys {
			j.now, j.before = map[string]*uint64{}, j.now
			j.turned, j.forgotten = j.last.write, j.turned
		}
		write = new(uint64) // Assigning to the map would copy the key each time.
		j.now[string(key)] = write
	}
	j.last.write++
	*write = j.last.write
}

// changes answers a call.
func (j *journal) changes(args []byte) ([]byte, error) {
	r := rows.Reader{Rest: args}
	version, since := r.Byte(), cursor{r.U64(), r.U64()}
	if r.Bad || version != readVersion {
		return nil, rows.Corrupt("arguments of " + fnChanges)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	out := j.last.append([]byte{readVersion})
	if since.journal != j.last.journal || since.write < j.forgotten {
		return append(out, 0), nil
	}
	out = append(out, 1)
	add := func(keys map[string]*uint64, last uint64) {
		if last <= since.write {
			return
		}
		for key, write := range keys {
			if *write > since.write {
				out = appendKey(out, []byte(key))
			}
		}
	}
	add(j.before, j.turned)
	add(j.now, j.last.write)
	return out, nil
}
