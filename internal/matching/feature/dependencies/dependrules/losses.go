package dependrules

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// A loss is the end of a parent that has not completed. A dead task that hears of one stops waiting for that parent, and any
// other task dies. So a redrive must not overtake the losses that came before it.

func isLoss(o rows.Outcome) bool { return o.Gone() && o != rows.OutcomeCompleted }

// sampledEdges bounds what ParentPartitions reads for the final task of a large batch.
const sampledEdges = 10_000

// ParentPartitions calls fn, possibly more than once, for each partition from which a task may yet hear of a loss.
func ParentPartitions(v rows.View, uid uint64, t *rows.StoredTask, fn func(queue string, partition int32)) error {
	w := &rows.Wait{Seq: t.Seq}
	if !t.Constraints.Has(rows.FlagWaits) {
		return nil
	}
	if ok, err := rows.Get(v, uid, w); !ok || err != nil || w.Left() == 0 || w.IgnoreFailures {
		return err
	}
	if w.Dead.Queue != "" {
		fn(w.Dead.Queue, w.Dead.Partition)
	}
	read := 0
	return rows.Each(v, uid, &rows.Edge{Seq: t.Seq}, &rows.Edge{Seq: t.Seq + 1}, func(e *rows.Edge) bool {
		fn(e.Parent.Queue, e.Parent.Partition)
		read++
		return read < sampledEdges
	})
}

// Losses follows the losses that a partition had at the first look, until they have arrived in the partition To.
type Losses struct {
	To routing.Partition
	// Pending says that some were still under way at the last look.
	Pending bool
	// Outcomes and notes with these numbers and higher ones are about later losses. They are 0 until they are known.
	outcomes, notes uint64
}

// Look reads up to limit outcomes and notes of the parents' partition. A longer backlog counts as pending.
func (l Losses) Look(s Site, limit, maxBytes int) (Losses, error) {
	l.Pending = false
	l.outcomes = cmp.Or(l.outcomes, s.NextSeq)
	read := 0
	err := rows.Each(s.View, s.UID, &rows.OutcomeRow{}, &rows.OutcomeRow{Number: l.outcomes}, func(o *rows.OutcomeRow) bool {
		read++
		l.Pending = isLoss(o.Outcome) || read == limit
		return !l.Pending
	})
	if l.Pending || err != nil {
		return l, err
	}
	l.notes = cmp.Or(l.notes, s.NextSeq)
	stream := rows.NoteStream(l.To.Queue, l.To.Number)
	page, err := rows.Messages(s.View, s.UID, stream, 0, limit, maxBytes)
	if len(page) == 0 || err != nil {
		return l, err
	}
	for _, m := range page {
		if n := (Note{}); m.Number < l.notes && m.Kind == rows.MessageNote && rows.Decode(m.Body, &n) == nil && isLoss(n.Outcome) {
			l.Pending = true
			return l, nil
		}
	}
	if next := page[len(page)-1].Number + 1; next < l.notes {
		l.Pending, err = rows.HasMessages(s.View, s.UID, stream, next, l.notes)
	}
	return l, err
}
