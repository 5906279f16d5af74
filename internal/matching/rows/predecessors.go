package rows

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// A task that returns from a dead-letter queue is stored as a new one, which takes over the row of the id. An index of the kept
// tasks that have left lets it show what had happened before.

// maxPredecessors is how many earlier stays of a task are read.
const maxPredecessors = 5

func movedKey(uid uint64, id routing.TaskID, seq uint64) []byte {
	key := append(appendHistoryKey(nil, uid, historyMoved), id[:]...)
	return binary.BigEndian.AppendUint64(key, seq)
}

// hasMoved reports whether the task is in the index. k may be nil.
func (k *Kept) hasMoved() bool { return k.Whole() && k.Retention().Ending == EndingMoved }

func (b *Batch) indexMoved(uid uint64, old, now *Kept) {
	if was, is := old.hasMoved(), now.hasMoved(); is && !was {
		b.Change(Change{SpaceHistory, movedKey(uid, now.ID, now.Seq), []byte{FormatV1}})
	} else if was && !is {
		b.Change(Change{SpaceHistory, movedKey(uid, old.ID, old.Seq), nil})
	}
}

// Earlier returns the archive of a task, preceded by the attempts that it had here before it left and came back.
func (f *Found) Earlier(v View, uid uint64) (Archive, error) {
	all, err := GetArchive(v, uid, f.Seq)
	if err != nil {
		return all, err
	}
	var seqs []uint64
	err = v.Scan(SpaceHistory, movedKey(uid, f.ID, 0), movedKey(uid, f.ID, f.Seq), true, func(key, _ []byte) bool {
		seqs = append(seqs, LastSeq(key))
		return len(seqs) < maxPredecessors
	})
	if err != nil {
		return all, err
	}
	returnedAt := f.AddedAt
	for _, seq := range seqs {
		k, err := GetKept(v, uid, seq)
		if k == nil || len(all.Attempts) >= archiveItems {
			return all, err
		}
		if err := all.prepend(v, uid, k, returnedAt); err != nil {
			return all, err
		}
		returnedAt = k.AddedAt
	}
	return all, nil
}

func (a *Archive) prepend(v View, uid uint64, k *Kept, returnedAt int64) error {
	before, err := GetArchive(v, uid, k.Seq)
	if err != nil {
		return err
	}
	last, err := Attempts(v, uid, &StoredTask{Seq: k.Seq, Attempt: k.Failures})
	if len(last) > 0 {
		before.Redrives = append(before.Redrives, Redrive{At: max(returnedAt, k.CompletedAt), Attempts: k.Failures})
	}
	a.Attempts = slices.Concat(before.Attempts, last, a.Attempts)
	a.Attempts = a.Attempts[max(len(a.Attempts)-archiveItems, 0):]
	a.Redrives = append(before.Redrives, a.Redrives...)
	return err
}

func (c *checker) moved(key []byte) {
	if k := c.keptRow(LastSeq(key)); !k.hasMoved() || !bytes.Equal(movedKey(c.UID, k.ID, k.Seq), key) {
		c.discard("the row leads to no task")
	}
}
