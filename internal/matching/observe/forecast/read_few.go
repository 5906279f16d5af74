package forecast

import (
	"math"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Averages over keys describe a long backlog well. In a short one it matters which task follows which, so a partition
// with few tasks lists them one by one, in addition.

// fewTasks and fewStreams are the limits for listing a partition.
const (
	fewTasks   = 400
	fewStreams = 32
)

// listed is a task for Survey.Few, whose stream has no index yet.
type listed struct {
	Single
	stream *builder
	key    string
}

// wantsList reports whether the partition is small enough to be listed, and has keys that make it worthwhile.
func (r *reader) wantsList() bool {
	c := &r.Meta.Counts
	return c.Held > r.survey.Suspended && r.survey.Waiting+c.Leased <= int64(min(fewTasks, r.Rows))
}

// list notes a task for Survey.Few.
func (r *reader) list(s Single, b *builder, key string) {
	if r.listing {
		s.Task = r.Task != nil && s.Seq == r.Task.Seq
		r.listed = append(r.listed, listed{s, b, key})
	}
}

// listLines lists the tasks that wait for their keys. It comes after the ready tasks and the leases.
func (r *reader) listLines() error {
	if !r.listing {
		return nil
	}
	byKey := map[uint64]bool{}
	err := rows.ScanHeldRows(r.View, r.Meta.UID, func(seq uint64, reasons rows.HoldReasons) bool {
		byKey[seq] = reasons == rows.HeldByKey
		return true
	})
	if err != nil {
		return err
	}
	// A key with no ready or running task is waiting for something else, such as a delayed head, and is skipped.
	var seqs []uint64
	var keys []string
	seen := map[string]bool{"": true}
	for _, l := range r.listed {
		if seen[l.key] {
			continue
		}
		seen[l.key] = true
		row, err := rows.GetKeyRow(r.View, r.Meta.UID, l.key)
		for lane := &row.Lanes; lane != nil && err == nil; lane = lane.Next {
			from, to := rows.Position{Priority: lane.Number, Pass: lane.Low}, rows.Position{Priority: lane.Number + 1}
			err = rows.ScanLine(r.View, r.Meta.UID, l.key, from, to, func(seq uint64) bool {
				// In a group, the target has its place even if something else holds it.
				if byKey[seq] || r.isOwn([]byte(l.key)) && seq == r.Task.Seq {
					seqs, keys = append(seqs, seq), append(keys, l.key)
				}
				return len(seqs) <= fewTasks
			})
		}
		if err != nil {
			return err
		}
	}
	if t := r.survey.Task; t != nil && t.Line != nil && !seen[t.Key] && t.Line.Admitted+t.Line.Before > 0 {
		r.listing = false
		return nil
	}
	return r.streamsOf(seqs, func(i int, b *builder, addedAt int64) {
		r.list(Single{Seq: seqs[i], Held: true, From: r.seconds(addedAt)}, b, keys[i])
	})
}

// keepList completes Survey.Few once the streams have their order.
func (r *reader) keepList() {
	few := &Few{}
	numbers := map[string]int{"": 0}
	number := func(key string) int {
		if _, ok := numbers[key]; !ok {
			slots, limited := r.Limits.slots(key)
			if !limited {
				slots = math.MaxInt32
			}
			few.Slots = append(few.Slots, slots)
			numbers[key] = len(few.Slots)
		}
		return numbers[key]
	}
	for _, l := range r.listed {
		l.Stream, l.Key = slices.Index(r.order, l.stream), number(l.key)
		few.Tasks = append(few.Tasks, l.Single)
	}
	if t := r.survey.Task; t != nil {
		few.Own = number(t.Key)
	}
	r.survey.Few = few
}
