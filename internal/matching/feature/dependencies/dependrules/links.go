package dependrules

import "github.com/switchyard-dev/switchyard/internal/matching/rows"

// Links finds the tasks that still wait for others, or that others wait for. They stay in their queue: a move
// cuts these links, and after a redrive the dependent would run before its parent.
type Links struct {
	View rows.View
	UID  uint64

	// No task from "from" up to "watched" has a watch. Remembering that saves a round trip for each task without links.
	from, watched uint64
}

// Has reports whether a task has links. It reads least if tasks come in the order of their sequence numbers.
func (l *Links) Has(t *rows.StoredTask) (bool, error) {
	// A move would also repeat every step of a task, and keep a child from being redriven with its caller.
	if t.Constraints.Has(rows.FlagSteps | rows.FlagGathered) {
		return true, nil
	}
	if w := (&rows.Wait{Seq: t.Seq}); t.Constraints.Has(rows.FlagWaits) {
		if ok, err := rows.Get(l.View, l.UID, w); err != nil || ok && w.Left() != 0 {
			return ok, err
		}
	}
	if l.watched == 0 || t.Seq < l.from || t.Seq > l.watched {
		next := uint64(rows.SeqEnd)
		err := rows.Each(l.View, l.UID, &rows.Watch{Seq: t.Seq}, &rows.Watch{Seq: rows.SeqEnd}, func(w *rows.Watch) bool {
			next = w.Seq
			return false
		})
		if err != nil {
			return false, err
		}
		l.from, l.watched = t.Seq, next
	}
	return t.Seq == l.watched, nil
}
