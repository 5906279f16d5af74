package rows

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// An erasure reads every task of a partition. Most are kept, and reading their rows in order costs a third of looking each one up.

// UnkeptPage returns those of up to limit ids whose tasks have no row in kept, in the order of their ids. from is nil for the first
// page, and next is nil after the last.
func UnkeptPage(v View, uid uint64, from []byte, limit int) (ids []routing.TaskID, next []byte, err error) {
	type entry struct {
		id  routing.TaskID
		seq uint64
	}
	entries := make([]entry, 0, limit)
	var bad error
	err = v.Scan(SpaceIDs, append(binary.BigEndian.AppendUint64(nil, uid), from...), UIDEnd(uid), false, func(key, value []byte) bool {
		var row IDRow
		switch {
		case row.Decode(value) != nil || len(key) != 8+len(routing.TaskID{}):
			bad = Corrupt("task id")
		case limit == 0:
			next = bytes.Clone(key[8:])
		case row.Ending != EndingMerged:
			entries = append(entries, entry{routing.TaskID(key[8:]), row.Seq})
		}
		limit--
		return bad == nil && next == nil
	})
	if err = cmp.Or(err, bad); err != nil {
		return nil, nil, err
	}
	seqs := make([]uint64, len(entries))
	for i, e := range entries {
		seqs[i] = e.seq
	}
	unkept, err := withoutKept(v, uid, seqs)
	for _, e := range entries {
		if _, found := slices.BinarySearch(unkept, e.seq); found {
			ids = append(ids, e.id)
		}
	}
	return ids, next, err
}

// withoutKept returns those of some sequence numbers that have no row in kept, in order. It reorders seqs.
func withoutKept(v View, uid uint64, seqs []uint64) (unkept []uint64, err error) {
	// farApart is the distance from which a new scan costs less than going on.
	const farApart = 16
	slices.Sort(seqs)
	for len(seqs) > 0 && err == nil {
		n := 1
		for n < len(seqs) && seqs[n]-seqs[n-1] < farApart {
			n++
		}
		run := seqs[:n]
		seqs = seqs[n:]
		err = v.Scan(SpaceKept, appendSeqKey(nil, uid, run[0]), appendSeqKey(nil, uid, run[n-1]+1), false, func(key, _ []byte) bool {
			for kept := LastSeq(key); len(run) > 0 && run[0] <= kept; run = run[1:] {
				if run[0] < kept {
					unkept = append(unkept, run[0])
				}
			}
			return true
		})
		unkept = append(unkept, run...)
	}
	return unkept, err
}

// ErasableByID returns the task that has an id, or nil.
func ErasableByID(v View, uid uint64, id routing.TaskID) (*Erasable, error) {
	row, ok, err := GetID(v, uid, id)
	if !ok {
		return nil, err
	}
	return erasableByID(v, uid, id, row)
}

// EachKept calls fn for up to limit tasks that have a row in kept, from a sequence number on, until it returns false. It returns the
// number of the first one that it has not passed to fn with success, or 0 at the end. Of a task that is kept whole, only the body is
// read. The task is valid until fn returns.
func EachKept(v View, uid, from uint64, limit int, fn func(*Erasable) (bool, error)) (next uint64, err error) {
	page := make([]Kept, 0, limit)
	err = Each(v, uid, &Kept{Seq: from}, &Kept{Seq: SeqEnd}, func(k *Kept) bool {
		if len(page) == limit {
			next = k.Seq
		} else {
			page = append(page, *k)
		}
		return next == 0
	})
	if err != nil || len(page) == 0 {
		return 0, err
	}
	var e Erasable
	var bad error
	more := true
	// visit passes the first task of the page to fn. Without a body, it is looked up.
	visit := func(body []byte) {
		task := &e
		if body == nil || !page[0].Whole() {
			task, bad = erasableByKept(v, uid, &page[0])
		} else {
			e = Erasable{HasBody: true}
			e.setKept(&page[0])
			e.Size = len(body)
			bad = e.Body.Decode(body)
			e.Constraints = e.Body.Constraints
		}
		if bad == nil {
			more, bad = fn(task)
		}
		if more = more && bad == nil; more {
			page = page[1:]
		}
	}
	end := appendSeqKey(nil, uid, page[len(page)-1].Seq+1)
	err = v.Scan(SpaceKeptBodies, appendSeqKey(nil, uid, page[0].Seq), end, false, func(key, body []byte) bool {
		seq := LastSeq(key)
		if len(page) > 0 && page[0].Seq < seq {
			body = bytes.Clone(body) // It may not outlast the lookups.
		}
		for more && len(page) > 0 && page[0].Seq < seq {
			visit(nil)
		}
		if more && len(page) > 0 && page[0].Seq == seq {
			visit(body)
		}
		return more
	})
	for err == nil && more && len(page) > 0 {
		visit(nil)
	}
	if len(page) > 0 {
		next = page[0].Seq
	}
	return next, cmp.Or(err, bad)
}
