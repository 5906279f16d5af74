package raftengine

import (
	"encoding/binary"
	"errors"
	"slices"
	"sort"

	"github.com/cockroachdb/pebble/v2"
	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// The rows also say which masters wrote the log that they came from. They keep it when the log is
// dropped, and a snapshot takes it along.

// maxStretches is how many masters are remembered. What a member with a still older log
// knows cannot be compared.
const maxStretches = 256

const (
	writtenVersion = 1
	writtenHead    = 1 + 8
	stretchSize    = 3 * 8
)

func encodeWritten(w raftrpc.Written) []byte {
	b := append(make([]byte, 0, writtenHead+len(w.Stretches)*stretchSize), writtenVersion)
	b = binary.BigEndian.AppendUint64(b, w.Applied)
	for _, s := range w.Stretches {
		b = binary.BigEndian.AppendUint64(b, s.From)
		b = binary.BigEndian.AppendUint64(b, s.Term)
		b = binary.BigEndian.AppendUint64(b, uint64(s.Began))
	}
	return b
}

// decodeWritten returns nothing for what it cannot read: then nothing can be compared, and that is
// no reason to stop.
func decodeWritten(b []byte) (w raftrpc.Written) {
	if len(b) < writtenHead || b[0] != writtenVersion || (len(b)-writtenHead)%stretchSize != 0 {
		return w
	}
	w.Applied = binary.BigEndian.Uint64(b[1:])
	for b = b[writtenHead:]; len(b) > 0; b = b[stretchSize:] {
		w.Stretches = append(w.Stretches, raftrpc.Stretch{
			From: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:]), Began: int64(binary.BigEndian.Uint64(b[16:])),
		})
	}
	return w
}

// loadStretches reads which masters wrote the log up to where the rows stand.
func loadStretches(db *pebble.DB, at position) ([]raftrpc.Stretch, error) {
	v, _, err := getCopy(db, writtenKey)
	if err != nil || at.index == 0 {
		return nil, err
	}
	list := decodeWritten(v).Stretches
	if n := len(list); n > 0 && list[n-1].Term == at.term {
		return list, nil
	}
	// A version that does not keep this has applied entries of later masters. Only of the last one is known
	// that it wrote the entry at which the rows stand.
	return []raftrpc.Stretch{{From: at.index, Term: at.term}}, nil
}

// changeMaster notes that the next entry is from another master than the one before. What lies between the two is
// Raft's own, and belongs to the later one.
func (f *fsm) changeMaster(l *raft.Log) {
	// Other goroutines read the list without a lock, so it is replaced rather than changed.
	var list []raftrpc.Stretch
	if old := *f.stretches.Load(); len(old) > 0 {
		list = append(list, old[max(0, len(old)-maxStretches+1):]...)
	}
	s := raftrpc.Stretch{From: f.at.index + 1, Term: l.Term}
	if !l.AppendedAt.IsZero() {
		s.Began = l.AppendedAt.UnixNano()
	}
	list = append(list, s)
	value := encodeWritten(raftrpc.Written{Stretches: list, Applied: l.Index})
	// The list is stored with the rows, so it survives log truncation and travels with snapshots.
	k, v := f.tx.Put(len(writtenKey), len(value))
	copy(k, writtenKey)
	copy(v, value)
	f.stretches.Store(&list)
}

// known says which masters wrote what is applied here.
func (e *Engine) known() raftrpc.Written {
	applied := e.fsm.applied.Load() // first: the stretches may then go on behind it, and lack none before
	return raftrpc.Written{Stretches: *e.fsm.stretches.Load(), Applied: applied}
}

func (e *Engine) Written() raftrpc.Written { return e.toEnd(e.known()) }

func (e *Engine) WrittenApplied() raftrpc.Written { return e.known() }

// toEnd looks up in the log who wrote what is not applied yet.
func (e *Engine) toEnd(w raftrpc.Written) raftrpc.Written {
	last, err := e.log.LastIndex()
	if err != nil {
		return w
	}
	// The stretches are shared with other goroutines and must not be changed in place.
	list := slices.Clone(w.Stretches)
	for n := len(list); n > 0 && list[n-1].From > w.Applied; n-- {
		list = list[:n-1] // it was applied a moment ago, and is found in the log too
	}
	for at := w.Applied + 1; at <= last; {
		s, next, err := e.stretchAt(at, last)
		if err != nil {
			return w // the log has changed meanwhile, or cannot be read, which ends the engine
		}
		switch n := len(list); {
		case n == 0 && w.Applied > 0:
			s.Began = 0 // it may have begun before
			fallthrough
		case n == 0, list[n-1].Term != s.Term:
			list = append(list, s)
		}
		at = next
	}
	// After a snapshot has been installed, the rows can be ahead of the log.
	w.Stretches, w.Last = list, max(last, w.Applied)
	return w
}

// stretchAt returns the stretch of the log that begins at an entry, and where the next one begins.
func (e *Engine) stretchAt(from, last uint64) (s raftrpc.Stretch, next uint64, err error) {
	var l raft.Log
	if err := e.log.GetLog(from, &l); err != nil {
		return s, 0, err
	}
	s = raftrpc.Stretch{From: from, Term: l.Term}
	// Terms only grow along the log, so the end of one is found without reading all of it.
	next = from + 1 + uint64(sort.Search(int(last-from), func(i int) bool {
		if err == nil {
			err = e.log.GetLog(from+1+uint64(i), &l)
		}
		return err != nil || l.Term > s.Term
	}))
	// The rows know a master by its first entry that was applied. A few of Raft's own may come before that one.
	for at := from; at < min(next, from+window) && err == nil; at++ {
		if err = e.log.GetLog(at, &l); err == nil && (l.Type == raft.LogCommand || l.Type == raft.LogConfiguration) {
			if !l.AppendedAt.IsZero() {
				s.Began = l.AppendedAt.UnixNano()
			}
			break
		}
	}
	return s, next, err
}

// errStarting tells a master to come again in a moment.
var errStarting = errors.New("this member has not started yet")
