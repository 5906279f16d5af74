package forecast

import (
	"math"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// The front of each priority is read task by task. The rest is sampled: passes grow steadily with the tasks of each
// fairness key, so a few rows tell how many tasks there are per pass in their neighbourhood, and of which keys. The
// partition knows the total exactly.

const (
	// rowBytes is the body size above which a task counts as several rows. It limits the bytes read.
	rowBytes = 1 << 10
	// probes is the number of samples taken from the rest of a priority, and probeRows the rows in each.
	probes    = 16
	probeRows = 128
)

// sampled is a task of the backlog.
type sampled struct {
	at        rows.Position
	stream    *builder
	addedAt   int64
	expiresAt int64
	followers float64
	own       bool
	key       string // only if the tasks are being listed
}

func (r *reader) readBacklog() error {
	var used []uint8
	for priority := uint8(1); priority <= rows.MaxPriority; priority++ {
		if r.Meta.Priorities[priority].Fresh > 0 {
			used = append(used, priority)
		}
	}
	for _, priority := range used {
		from := rows.Position{Priority: priority, Pass: r.Meta.Priorities[priority].Low}
		front, more, err := r.sample(from, rows.EndPosition, r.Rows/len(used)+1)
		if err != nil {
			return err
		}
		for _, t := range front {
			r.addFresh(t, 1)
			r.list(Single{Seq: t.at.Seq, From: r.seconds(t.addedAt)}, t.stream, t.key)
		}
		r.listing = r.listing && more == nil
		if rest := r.Meta.Priorities[priority].Fresh - int64(len(front)); more != nil && rest > 0 {
			if err := r.readRest(*more, float64(rest)); err != nil {
				return err
			}
		}
	}
	return nil
}

// sample reads the tasks between two positions of one priority. If it hits its row limit first, more is where it stopped.
func (r *reader) sample(from, to rows.Position, budget int) (tasks []sampled, more *rows.Position, err error) {
	err = rows.ScanPriority(r.View, r.Meta.UID, from, false, func(p rows.Position, body []byte) bool {
		if !p.Before(to) {
			return false
		}
		if budget <= 0 {
			more = new(p)
			return false
		}
		budget -= 1 + len(body)/rowBytes
		if !r.leased[p.Seq] {
			_, fairnessKey, weight := rows.BodyShare(body)
			key := rows.BodyKey(body)
			// Except in groups, a ready task yields its slot to a task with a higher priority.
			own := r.isOwn(key) && (r.Limits.Ordered || p.Priority <= r.mine.Priority)
			tasks = append(tasks, sampled{p, r.stream(p.Priority, fairnessKey, weight), rows.BodyAddedAt(body), rows.BodyExpiresAt(body), r.followersOf(key), own, ""})
			if r.listing {
				tasks[len(tasks)-1].key = string(key)
			}
		}
		return true
	})
	return tasks, more, err
}

// readRest samples the remaining tasks of a priority, starting at a position.
func (r *reader) readRest(from rows.Position, total float64) error {
	last := from
	err := rows.ScanPriority(r.View, r.Meta.UID, from, true, func(p rows.Position, _ []byte) bool {
		last = p
		return false
	})
	if err != nil {
		return err
	}
	last.Seq++
	// One range starts at the anchor, so that no range straddles it.
	bounds := []rows.Position{from}
	for i := uint64(1); i <= probes; i++ {
		next := between(from, last, i)
		if a := r.anchor; a != nil && bounds[len(bounds)-1].Before(*a) && a.Before(next) {
			bounds = append(bounds, *a)
		}
		if bounds[len(bounds)-1].Before(next) {
			bounds = append(bounds, next)
		}
	}
	type stretch struct {
		tasks []sampled
		each  float64 // for how many tasks each of them stands
		exact bool
	}
	var all []stretch
	var estimated float64
	for i := 1; i < len(bounds); i++ {
		tasks, more, err := r.sample(bounds[i-1], bounds[i], probeRows)
		if err != nil {
			return err
		}
		s := stretch{tasks, 1, more == nil}
		if s.exact {
			total -= float64(len(tasks))
		} else if len(tasks) > 0 {
			s.each = max(distance(tasks[0].at, bounds[i])/distance(tasks[0].at, *more), 1)
			estimated += s.each * float64(len(tasks))
		}
		all = append(all, s)
	}
	for _, s := range all {
		if !s.exact {
			s.each *= max(total, 1) / estimated
		}
		for _, t := range s.tasks {
			// Higher priorities are entirely ahead, so only sampling within the task's own priority makes its position
			// uncertain.
			if !s.exact && r.mine != nil && t.at.Priority == r.mine.Priority && (r.anchor == nil || t.at.Before(*r.anchor)) {
				r.survey.Task.AheadEstimated = true
			}
			r.addFresh(t, s.each)
		}
	}
	return nil
}

// between divides the range between two positions into equal parts, and returns the end of part i.
func between(from, to rows.Position, i uint64) rows.Position {
	switch {
	case i == probes:
		return to
	case from.Pass == to.Pass:
		// Many keys that have added one task each share a pass.
		from.Seq += (to.Seq - from.Seq) / probes * i
		return from
	}
	return rows.Position{Priority: from.Priority, Pass: from.Pass + (to.Pass-from.Pass)/probes*i}
}

// distance measures how far one position is behind another. Within a pass, it counts a sequence number as a tiny one.
func distance(from, to rows.Position) float64 {
	if from.Pass == to.Pass {
		return float64(to.Seq-from.Seq) * 1e-6
	}
	return float64(to.Pass - from.Pass)
}

// lead returns the number of rounds until a position is reached.
func (r *reader) lead(p rows.Position) float64 {
	return math.Max(float64(p.Pass)-float64(r.Meta.Priorities[p.Priority].Base), 0) / rows.UnitPass
}

// addFresh adds a backlog task, which may represent several. The tasks of a priority must be added in order.
func (r *reader) addFresh(s sampled, count float64) {
	b, t, added := s.stream, r.survey.Task, r.seconds(s.addedAt)
	if r.fresh += count; s.expiresAt > r.Now {
		r.survey.Deadlines = append(r.survey.Deadlines, Deadline{count, r.fresh, r.seconds(s.expiresAt)})
	}
	if !b.seen {
		b.seen, b.Lead = true, r.lead(s.at)
	}
	isAnchor := r.anchor != nil && s.at == *r.anchor
	if r.anchor != nil && s.at.Priority == r.anchor.Priority && s.at.Before(*r.anchor) {
		b.ahead += count
	}
	switch {
	case isAnchor && t.Ready:
		r.markTask()
		count--
	case s.own && (isAnchor || count == 1):
		if r.own++; r.own <= keptOwn {
			b.mark(Run{Count: 1, Own: true, From: added, To: added})
		} else {
			b.add(Run{Count: 1, Own: true, From: added, To: added})
		}
		count--
	case b == r.mine && r.anchor == nil && s.addedAt > r.readyAt:
		// A task that came due has no position. It goes before tasks that became ready later.
		r.markTask()
	}
	if count > 0 {
		b.add(Run{Count: count, Followers: s.followers, From: added, To: added})
	}
}
