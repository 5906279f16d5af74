package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The model of tasks that affect each other. It follows the docs and the comments in proto/.

// More states, for tasks that change queues or come from a schedule.
const (
	moved = expired + 1 + iota
	superseded
	onTheWay
)

func (s state) String() string {
	return [...]string{"waiting", "leased", "dead", "completed", "cancelled", "expired", "moved", "superseded", "on the way"}[s]
}

// world is two queues. The second can be the dead-letter queue of the first.
type world struct {
	sites [2]*site
	jobs  []*job
	ages  int // contents that have been added
	// reached has the rules that have made a difference.
	reached map[string]bool
}

// site is a queue of the world.
type site struct {
	*v1.QueueConfig
	name    string
	paused  bool
	purging bool // a task that arrives now may be purged too
	spared  int  // tasks that operators have put in since it was last empty; drop_oldest may count so many fewer
	// movedDead says that it had a dead-letter queue before this step. Partitions hear of a change one by one.
	movedDead bool
}

// job is a task during its stay in one queue.
type job struct {
	counted
	*v1.TaskSpec
	site     *site
	state    state
	sequence uint64
	attempt  int32
	token    []byte

	added, due, died time.Time
	expires, window  time.Time // zero: none

	started, redriven bool
	sent              bool   // an operator has moved it here
	failed            bool   // it has been dead, or has ended without being completed
	parents           []*job // those that it still waits for, including the members of its batch
	members           int64  // that have joined its batch
	reserved          bool   // a kill may have left a place in it to a member that was refused

	turns
	waits
	// stopping says that it was cancelled while leased, and keeps its slot: until stopsAt, if its worker has been told.
	stopping bool
	stopsAt  time.Time

	// What the server has yet to do, or is free to do, in the background.
	doomed    bool // a parent has failed
	abandoned bool // the lease is running out
	purged    bool
	surplus   bool // it may be removed, but need not be

	gone bool // the server has shown its end
	met  map[string]bool
	near []*job // its parents, the jobs that had its key at the same time, and those merged into it
}

func (j *job) String() string { return j.site.name + "/" + j.Id }
func (j *job) live() bool     { return j.state == waiting || j.state == leased }
func (j *job) stored() bool   { return j.state <= dead }

// waitingFor is the number of parents and members that have not ended.
func (j *job) waitingFor() int64 {
	if j.BatchSize == api.OpenBatch {
		return api.OpenBatch
	}
	return int64(len(j.parents)) + j.BatchSize - j.members
}

// free reports whether at most its key and its queue keep the job from starting.
func (j *job) free() bool {
	return j.state == waiting && !j.doomed && j.waitingFor() == 0 && !time.Now().Before(j.due)
}

func (w *world) where(match func(*job) bool) []*job {
	return slices.DeleteFunc(slices.Clone(w.jobs), func(j *job) bool { return !match(j) })
}

func (w *world) in(s *site, st state) []*job {
	return w.where(func(j *job) bool { return j.site == s && j.state == st })
}

// group returns the stored jobs with the key of j, in order.
func (w *world) group(j *job) []*job {
	g := w.where(func(o *job) bool { return o.site == j.site && j.Key != "" && o.Key == j.Key && o.stored() })
	slices.SortFunc(g, func(a, b *job) int { return cmp.Compare(a.sequence, b.sequence) })
	return g
}

// working reports whether a worker may be at a job.
func (j *job) working() bool {
	return j.state == leased || j.stopping && (j.stopsAt.IsZero() || time.Now().Before(j.stopsAt))
}

// limitOf returns the concurrency limit of a job's key, or nil.
func limitOf(j *job) *int32 {
	for _, o := range j.site.KeyOverrides {
		if o.Key == j.Key {
			return o.Concurrency
		}
	}
	return j.site.KeyConcurrency
}

// cancel ends a job. A slot is free only when the work has stopped.
func (w *world) cancel(j *job) {
	j.stopping = j.state == leased && (j.site.Concurrency != nil || j.Unique != nil || j.Key != "" && (j.site.Ordered || limitOf(j) != nil))
	w.end(j, cancelled)
}

// mayStart reports whether a poll may get j after those that it has got already. Where the docs leave a choice, it is
// not certain that it will.
func (w *world) mayStart(j *job, got []*job, perKey int32) (may, certain bool) {
	s := j.site
	working := w.where(func(o *job) bool { return o.site == s && o.working() })
	if !j.free() || s.paused || s.Concurrency != nil && len(working) >= int(*s.Concurrency) {
		return false, false
	}
	if may, certain = w.hasTurn(j, got); !may {
		return false, false
	}
	limit, slots := limitOf(j), int32(0)
	for _, o := range working {
		if o.stopping && o.Key == j.Key && j.Key != "" {
			if slots++; s.Ordered || limit != nil && slots >= *limit {
				w.reached["a cancelled task keeps its slot"] = true
				return false, false
			}
		}
	}
	// A task that was skipped and redriven has no fixed place in its group.
	loose := func(j *job) bool { return s.SkipDead && j.redriven }
	for _, o := range w.group(j) {
		switch {
		case o.state == leased:
			if slots++; s.Ordered && (!slices.Contains(got, o) || slots >= perKey) {
				return false, false
			}
		case !s.Ordered || o == j || o.state == dead && s.SkipDead:
		case loose(j) || loose(o):
			certain = certain && o.free()
		case o.sequence < j.sequence:
			return false, false
		}
	}
	may = j.Key == "" || limit == nil || slots < *limit
	return may, may && certain
}

// startable returns the jobs of which a poll has to get one.
func (w *world) startable(s *site) []*job {
	return w.where(func(j *job) bool { _, certain := w.mayStart(j, nil, 1); return j.site == s && certain })
}

// end makes a job dead, or ends it.
func (w *world) end(j *job, how state) {
	wasDead := j.state == dead
	j.orphan, j.mayRevive, j.mustRevive = j.doomed && how == dead, false, false
	j.state, j.died, j.doomed, j.abandoned = how, time.Now(), false, false
	if j.failed = j.failed || how != completed; how == completed {
		w.outlive(j)
	}
	for _, o := range w.dependents(j) {
		if wasDead && how == completed {
			o.expect(j)
		}
		w.hear(o, j)
	}
}

// retry ends a failed attempt.
func (w *world) retry(j *job, at time.Time) {
	if j.state, j.due, j.abandoned = waiting, at, false; j.attempt == j.MaxAttempts {
		w.end(j, dead)
	}
}

// move sends a dead job to another queue.
func (w *world) move(j *job, to *site, sent bool) {
	w.end(j, moved)
	spec := &v1.TaskSpec{Id: j.Id, Key: j.Key, Payload: j.Payload, MaxAttempts: j.MaxAttempts, Retry: j.Retry, FairnessKey: j.FairnessKey}
	next := &job{TaskSpec: spec, site: to, state: onTheWay, sent: sent, met: j.met}
	next.follows(j)
	w.jobs = append(w.jobs, next)
}

// full reports whether the queue refuses tasks.
func (w *world) full(s *site) bool {
	return s.MaxLength > 0 && !s.DropOldest && w.length(s) >= int(s.MaxLength)
}

// holdsUpMove reports whether a queue that drops its oldest has no room for a moved task, behind which others may wait.
func (w *world) holdsUpMove(s *site) bool {
	return s.DropOldest && w.length(s) >= int(s.MaxLength) && slices.ContainsFunc(w.in(s, onTheWay), func(j *job) bool { return j.sent })
}

// maySpare reports whether the tasks above the limit of j's queue can all be such that operators have put there.
func (w *world) maySpare(j *job) bool {
	return j.state == waiting && w.length(j.site) <= int(j.site.MaxLength)+j.site.spared
}

// overLimit reports whether j is among the jobs of which a limit may remove some.
func (w *world) overLimit(j *job) bool {
	s := j.site
	if j.state == waiting {
		return s.DropOldest && !j.blocked() && !j.aside && w.length(s) > int(s.MaxLength)
	}
	if j.state != dead || s.DeadLetterQueue != "" {
		return false
	}
	// The model learns of deaths late, so it does not know the order of those that are close.
	younger := slices.DeleteFunc(w.in(s, dead), func(o *job) bool { return o.died.Before(j.died.Add(-margin)) })
	return s.DeadMaxCount > 0 && len(younger) > int(s.DeadMaxCount) ||
		s.DeadMaxAge != nil && time.Since(j.died) > s.DeadMaxAge.AsDuration()-margin
}

func (j *job) overdue() bool {
	return j.state == waiting && !j.expires.IsZero() && !time.Now().Before(j.expires)
}

// follow takes one step towards the state in which the server shows a job, if there is a cause for it.
func (w *world) follow(j *job, shown *v1.Task) bool {
	switch seen := statesShown[shown.GetState()]; {
	case seen == j.state:
		return false
	case j.state == onTheWay && seen != moved: // "moved" is left from an earlier stay
		j.state, j.added, j.surplus = waiting, time.Now(), j.site.purging
		if d := j.Unique.GetWindow(); d != nil {
			j.window = j.added.Add(d.AsDuration())
		}
		j.startClock()
		if j.sent {
			j.site.spared++
		}
	case j.abandoned:
		w.retry(j, time.Time{})
	case seen == expired && j.overdue(), seen == cancelled && j.stored() && (j.purged || j.surplus):
		w.end(j, seen)
	case seen == superseded && (j.state == waiting || j.state == dead && j.outlived):
		return w.supersede(j, shown.SupersededBy)
	case j.mayRevive && j.state == dead && seen != moved:
		w.revive(j)
	case j.doomed && seen != leased:
		w.end(j, dead)
	case seen == moved && j.state == dead && (j.site.DeadLetterQueue != "" || j.site.movedDead):
		j.met["dead letter"] = true
		w.move(j, w.sites[1], false)
	default:
		return false
	}
	return true
}

// linked reports whether a job waits for others, or others wait for it.
func (w *world) linked(j *job) bool {
	return j.waitingFor() != 0 || len(w.dependents(j)) > 0
}

// owed says what the server still has to do with a job by itself.
func (w *world) owed(j *job) string {
	switch {
	case j.state == onTheWay && !w.full(j.site) && !w.holdsUpMove(j.site):
		return "arrive"
	case j.abandoned:
		return "lose its lease"
	case j.overdue():
		return "expire"
	case j.doomed:
		return "die of its parent"
	case j.mustRevive:
		return "come back with its parent"
	case w.mustYield(j), j.state == dead && j.outlived:
		return "give way to newer content"
	case j.state == waiting && j.purged, w.overLimit(j) && !w.maySpare(j):
		return "be removed"
	case j.state == dead && j.site.DeadLetterQueue != "" && !w.linked(j):
		return "move to the dead-letter queue"
	}
	return ""
}

// moments returns the times at which time alone changes something.
func (w *world) moments() (out []time.Time) {
	for _, j := range w.jobs {
		if out = append(out, j.window, j.stopsAt); j.state == waiting {
			out = append(out, j.due, j.expires)
		}
	}
	return out
}
