package model

import (
	"cmp"
	"math"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// The rule for unique values: a merge loses nothing that was acknowledged, older content does not win, and tasks of one value
// do not run together.

// turns is what decides when a job with a unique value runs.
type turns struct {
	age    int  // of its content
	latest bool // it comes from an add that replaces
	// excused says that it has had dependents which its heirs could not take over, so it may run after all.
	excused bool
	heir    *job
	// carried is the stay whose unique value it has taken along, and born when it was first added.
	carried *job
	born    time.Time
	// outlived says that it is dead, and that newer content has been completed.
	outlived bool
}

// follows gives a job that moves what it keeps of its last stay. Unless it is a dead letter, its unique value applies, and it
// keeps its age.
func (j *job) follows(last *job) {
	if j.carried = last.carried; last.Unique != nil {
		j.carried = last
	}
	if o := j.carried; o != nil && j.sent {
		j.Unique, j.latest, j.redriven, j.born = o.Unique, o.latest, true, cmp.Or(o.born, o.added)
		j.age = int(j.born.UnixNano()) - math.MaxInt
	}
}

// outlive notes that a job is completed, so that older content which is dead cannot be redriven any more.
func (w *world) outlive(j *job) {
	for _, o := range w.twins(j, func(o *job) bool { return j.latest && o.state == dead && o.age < j.age }) {
		o.outlived = true
	}
}

// exclusive reports whether a job must not run beside another such job with its value.
func (j *job) exclusive() bool { return j.latest || j.redriven || j.keepsFirst() }

func (j *job) keepsFirst() bool {
	return !j.latest && j.Unique.GetMode() == v1.Unique_MODE_KEEP_FIRST && !j.Unique.UntilStarted && j.Unique.Window == nil
}

func replaces(u *v1.Unique) bool { return u != nil && u.Mode != v1.Unique_MODE_KEEP_FIRST }

// twins returns the other jobs with the unique value of j that match.
func (w *world) twins(j *job, match func(*job) bool) []*job {
	return w.where(func(o *job) bool {
		return o != j && j.Unique != nil && o.site == j.site && o.Key == j.Key && o.Unique.GetValue() == j.Unique.Value && match(o)
	})
}

// rivals returns the jobs that j may have to wait for because of its value.
func (w *world) rivals(j *job) []*job {
	return w.twins(j, func(o *job) bool { return o.live() || o.working() })
}

// standIns returns the jobs that a new one can be merged into. One that would replace keeps its own parents.
func (w *world) standIns(j *job) []*job {
	return w.twins(j, func(o *job) bool {
		switch {
		case j.Unique.Window != nil:
			// A moved job brings its value, but no window that outlasts it.
			return j.added.Before(o.window) && (o.live() || (!o.failed && !o.sent))
		case replaces(j.Unique) && j.hasOpenParents():
			return false
		}
		return o.live() && (!o.started || j.keepsFirst() && !replaces(j.Unique))
	})
}

// startWith returns when j is due once a newer job is merged into it.
func (j *job) startWith(newer *job) time.Time {
	switch u := newer.Unique; u.Mode {
	case v1.Unique_MODE_REPLACE:
		return newer.runAt
	case v1.Unique_MODE_DEBOUNCE:
		due := j.added.Add(min(newer.added.Sub(j.added)+u.Debounce.AsDuration(), u.MaxDelay.AsDuration()))
		return slices.MaxFunc([]time.Time{due, j.runAt, newer.runAt}, time.Time.Compare)
	}
	return j.due
}

// tooLateFor reports whether j could not honour the deadline of a newer job.
func (j *job) tooLateFor(newer *job) bool {
	deadline := newer.deadline
	if ttl := j.site.TimeToLive; deadline.IsZero() && ttl != nil && !j.blocked() {
		deadline = newer.added.Add(ttl.AsDuration())
	}
	return replaces(newer.Unique) && !deadline.IsZero() && !j.startWith(newer).Before(deadline.Add(-time.Second))
}

// merge lets j stand for a newer job.
func (w *world) merge(j, newer *job) {
	if j.near = append(j.near, newer); !replaces(newer.Unique) {
		return
	}
	due := j.startWith(newer)
	w.reached["a merge moves the deadline"] = w.reached["a merge moves the deadline"] || !j.deadline.Equal(newer.deadline)
	if newer.Unique.Mode == v1.Unique_MODE_REPLACE {
		w.reached["a merge moves the start"] = w.reached["a merge moves the start"] || !j.runAt.Equal(newer.runAt)
		j.runAt = newer.runAt
	} else if newer.Unique.Mode == v1.Unique_MODE_DEBOUNCE && newer.runAt.After(j.runAt) {
		j.runAt = newer.runAt
	}
	w.ages++
	j.Payload, j.MaxAttempts, j.Retry = newer.Payload, newer.MaxAttempts, cmp.Or(newer.Retry, j.Retry)
	j.due, j.deadline, j.expires, j.age, j.latest = due, newer.deadline, newer.deadline, w.ages, true
	j.startClock()
}

// closeCall reports whether two jobs are compared by the server's times, which the model does not know exactly, because one
// of them was moved.
func (j *job) closeCall(o *job) bool { return !j.born.IsZero() || !o.born.IsZero() }

// newer returns the live jobs whose content supersedes that of j.
func (w *world) newer(j *job) []*job {
	return w.twins(j, func(o *job) bool { return o.live() && o.latest && o.age > j.age && !j.closeCall(o) })
}

// mayInherit reports whether the dependents of j can be passed to an heir without the risk of a cycle.
func (w *world) mayInherit(j, heir *job) bool {
	return len(w.dependents(j)) == 0 || (!w.awaitsParents(heir) && !(j.site.Ordered && j.Key != ""))
}

// awaitsParents reports whether a job waits for parents: its own, or those of an older one with its value that has not
// come back from the dead.
func (w *world) awaitsParents(j *job) bool {
	return j.blocked() || len(w.twins(j, func(o *job) bool {
		return o.blocked() && !o.redriven && slices.Index(w.jobs, o) < slices.Index(w.jobs, j)
	})) > 0
}

// mustYield reports whether a job has to end as superseded.
func (w *world) mustYield(j *job) bool {
	if j.state != waiting || j.blocked() || len(w.newer(j)) == 0 {
		return false
	}
	grouped := j.site.Ordered && j.Key != ""
	if len(w.dependents(j)) > 0 && (grouped || len(w.twins(j, (*job).blocked)) > 0) {
		j.excused = true
	}
	return !j.excused
}

// taker returns the job that gets the dependents of j: its heir, or else the newest one that can have them.
func (w *world) taker(j, heir *job) (taker *job) {
	if heir == nil || j.outlived || w.mayInherit(j, heir) {
		return heir
	}
	for _, o := range w.newer(j) {
		if w.mayInherit(j, o) && (taker == nil || o.age > taker.age) {
			taker = o
		}
	}
	return taker
}

// supersede ends a job in favour of the one with an ID, if the rules allow that.
func (w *world) supersede(j *job, id string) bool {
	// The heir may have ended in the same step.
	heir := cmp.Or(w.twins(j, func(o *job) bool { return o.Id == id && o.state != onTheWay && (!o.gone || j.outlived) })...)
	taker := w.taker(j, heir)
	if taker == nil || (j.blocked() && !j.redriven) || !((heir.latest && (heir.age > j.age || j.closeCall(heir))) || (j.keepsFirst() && (j.redriven || (j.started && j.attempt == 0)))) {
		return false
	}
	w.reached["a retry is superseded"] = w.reached["a retry is superseded"] || j.attempt > 0
	w.reached["a redriven task is superseded"] = w.reached["a redriven task is superseded"] || j.redriven
	w.reached["completed content supersedes a dead task"] = w.reached["completed content supersedes a dead task"] || j.outlived
	j.state, j.heir, j.mustRevive, j.doomed = superseded, heir, false, false
	for _, o := range w.dependents(j) {
		if j.outlived {
			o.expect(j)
		}
		w.reached["an heir gets dependents"] = true
		o.parents = slices.DeleteFunc(o.parents, func(p *job) bool { return p == j || p == taker.standIn() })
		o.parents = append(o.parents, taker.standIn())
		if !taker.standIn().live() {
			w.hear(o, taker.standIn())
		}
	}
	return true
}

// standIn returns the job that does the work of j.
func (j *job) standIn() *job {
	for j.heir != nil {
		j = j.heir
	}
	return j
}

// hasTurn is the part of mayStart that the unique value decides.
func (w *world) hasTurn(j *job, got []*job) (may, certain bool) {
	if w.mustYield(j) {
		return false, false
	}
	certain = true
	for _, o := range w.rivals(j) {
		if o.working() && o.exclusive() && j.exclusive() && !slices.Contains(got, o) {
			w.reached["newer content waits for a running attempt"] = true
			return false, false
		}
		// The oldest one goes first, unless a redrive has brought it back behind another.
		behind := slices.Index(w.jobs, o) > slices.Index(w.jobs, j) && o.state == waiting && (o.blocked() || o.latest && !o.started && o.age > j.age)
		certain = certain && (behind || (!j.exclusive() && !w.wasOutdated(j)))
	}
	return true, certain
}

// wasOutdated reports whether j has had newer content behind it. Once it has started, it takes turns from then on, even if
// that content is cancelled.
func (w *world) wasOutdated(j *job) bool {
	return len(w.newer(j)) > 0 || (j.started && len(w.twins(j, func(o *job) bool { return o.latest && o.age > j.age })) > 0)
}
