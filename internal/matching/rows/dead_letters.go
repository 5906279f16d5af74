package rows

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// Movable is a task that a redrive into another queue takes: a dead task, or a dead letter that is not leased. Tasks
// that died because a dependency failed are excluded.
type Movable struct {
	DeadSince                // A dead letter has the time of its arrival.
	Letter    routing.TaskID // the id of a dead letter; zero for other tasks
}

// Task returns as much of the task as FindAgain needs.
func (m Movable) Task() StoredTask {
	if m.Letter == (routing.TaskID{}) {
		return StoredTask{Seq: m.Seq, State: StoredDead}
	}
	return StoredTask{Seq: m.Seq, ID: m.Letter}
}

// MovableRead asks for the first Limit movable tasks with sequence numbers in [From, Before).
type MovableRead struct {
	From, Before uint64
	Limit        int
	// ByTime orders the tasks by how long they have been dead, instead of by their sequence numbers.
	ByTime bool
}

// Read scans all bodies, because dead letters have no index. m is the meta row in the same view.
func (r MovableRead) Read(v View, m *Meta) ([]Movable, error) {
	var all []Movable
	var bad error
	leased := map[uint64]bool{}
	keep := func(t Movable) {
		// The scans are not in the order of the result, so none can stop early. Trimming as they go bounds the memory.
		if all = append(all, t); len(all) >= 2*max(r.Limit, 512) {
			all = r.first(all)
		}
	}
	var b Body
	body := func(seq uint64, value []byte) bool {
		if bad == nil && r.From <= seq && seq < r.Before && !leased[seq] {
			bad = b.Decode(value)
			if d, ok := b.Letter(); bad == nil && ok && d.Cause.Kind != CauseDependency {
				keep(Movable{DeadSince{b.AddedAt, seq}, b.ID})
			}
		}
		return bad == nil
	}
	from, to := appendSeqKey(nil, m.UID, r.From), appendSeqKey(nil, m.UID, r.Before)
	// A body does not say whether its task is leased, so the leases have to be read first.
	err := cmp.Or(
		v.Scan(SpaceLeases, from, to, false, func(key, _ []byte) bool { leased[LastSeq(key)] = true; return true }),
		r.eachDead(v, m.UID, keep),
	)
	if err == nil && m.Counts.Waiting() > 0 {
		err = cmp.Or(
			v.Scan(SpaceDeferred, from, to, false, func(key, value []byte) bool { return body(LastSeq(key), value) }),
			ScanBacklog(v, m.UID, Position{}, m.lows(), func(p Position, value []byte) bool { return body(p.Seq, value) }),
		)
	}
	return r.first(all), cmp.Or(err, bad)
}

// eachDead finds the dead tasks that neither wait for others nor are waited for. The others cannot move, and must not use
// up the limit.
func (r MovableRead) eachDead(v View, uid uint64, found func(Movable)) error {
	const pageRows = 4096
	for from := r.From; ; {
		var page []DeadSince
		var bad error
		free := map[uint64]bool{}
		err := v.Scan(SpaceDead, appendSeqKey(nil, uid, from), appendSeqKey(nil, uid, r.Before), false, func(key, value []byte) bool {
			var d DeadRow
			bad = d.decode(value)
			page = append(page, DeadSince{d.DeadAt, LastSeq(key)})
			free[LastSeq(key)] = newDeath("", d.Attempt, d.LastError, d.Cause).Cause.Kind != CauseDependency
			return bad == nil && len(page) < pageRows
		})
		if err = cmp.Or(err, bad); err != nil || len(page) == 0 {
			return err
		}
		first := page[0].Seq
		from = page[len(page)-1].Seq + 1
		err = cmp.Or(
			Each(v, uid, &Watch{Seq: first}, &Watch{Seq: from}, func(w *Watch) bool { delete(free, w.Seq); return true }),
			Each(v, uid, &Wait{Seq: first}, &Wait{Seq: from}, func(w *Wait) bool {
				if w.Left() != 0 {
					delete(free, w.Seq)
				}
				return true
			}),
		)
		if err != nil {
			return err
		}
		for _, d := range page {
			if free[d.Seq] {
				found(Movable{DeadSince: d})
			}
		}
	}
}

// first sorts tasks and drops those beyond the limit.
func (r MovableRead) first(all []Movable) []Movable {
	slices.SortFunc(all, func(a, b Movable) int { return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.At, b.At)) })
	// A dead letter that has died again is found twice.
	all = slices.CompactFunc(all, func(a, b Movable) bool { return a.Seq == b.Seq })
	if r.ByTime {
		slices.SortStableFunc(all, func(a, b Movable) int { return cmp.Compare(a.At, b.At) })
	}
	return all[:min(len(all), r.Limit)]
}
