package unique

import (
	"cmp"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Task is a live task of a value, as far as that decides when it may run.
type Task struct {
	Seq uint64
	Age uint64 // see Rank
	// Latest says that it supersedes older content, and First that it is a duplicate of any other live task.
	Latest, First bool

	Running   bool
	Started   bool // a worker has had it, or it was redriven
	Returned  bool // it was redriven, revived or moved here, and has had no attempt since
	Held      bool // for its value
	Blocked   bool // it waits for parents
	Watched   bool // it may have dependents
	Confirmed bool // one of them is known to exist
	Stepped   bool // it has steps or signals
}

// Age returns a number that is higher for newer content. Tasks that were moved from another queue have lost their sequence
// numbers, so they go by time, and count as older than all others.
func Age(seq uint64, t *rows.Constraints) uint64 {
	if t.Origin != 0 {
		return uint64(t.Origin)
	}
	return 1<<63 + max(seq, t.Replaced)
}

// Rank numbers tasks like Age, by their sequence numbers, but places moved ones among the others by their times. The time of a
// replacement is not stored, so replaced content is newer than all that was moved.
func Rank(tasks []rows.StoredTask) map[uint64]uint64 {
	order := slices.Clone(tasks)
	slices.SortFunc(order, func(a, b rows.StoredTask) int {
		return cmp.Compare(Age(a.Seq, a.Constraints), Age(b.Seq, b.Constraints))
	})
	// The times of the others must not contradict their order, whatever the clocks have done.
	var latest int64
	for i := range order {
		if t := &order[i]; t.Constraints.Origin != 0 {
			t.AddedAt = t.Constraints.Origin
		} else if t.AddedAt = max(t.AddedAt, latest); t.Constraints.Replaced != 0 {
			t.AddedAt, latest = rows.Never, rows.Never
		} else {
			latest = t.AddedAt
		}
	}
	slices.SortStableFunc(order, func(a, b rows.StoredTask) int { return cmp.Compare(a.AddedAt, b.AddedAt) })
	ranks := map[uint64]uint64{}
	for i, t := range order {
		ranks[t.Seq] = uint64(i)
	}
	return ranks
}

// Value is everything that decides the order of the tasks with one unique value.
type Value struct {
	Tasks []Task // by sequence number
	// Stopping says that a cancelled task may still be running.
	Stopping bool
	// Grouped says that the tasks are in one group of an ordered queue, so newer ones wait for older ones anyway.
	Grouped bool
}

// heir returns the task that supersedes t, or nil. A task that binds others is not superseded: the heir waits
// for it, and so for its parents.
func (v *Value) heir(t *Task) (heir *Task) {
	// Dependents must not be passed to a task that may be waiting for them, as a dependent or in a group.
	if t.Stepped || t.binds() || (t.Watched && v.Grouped) {
		return nil
	}
	for i := range v.Tasks {
		o := &v.Tasks[i]
		newer := o.Latest && o.Age > t.Age
		original := t.First && t.returned() && o.Seq != t.Seq && (!o.returned() || o.Seq < t.Seq)
		if (newer || original) && !(t.Watched && v.awaitsParents(o)) && (heir == nil || o.Age > heir.Age) {
			heir = o
		}
	}
	return heir
}

// needsVerification reports whether a task without an heir would have one if its watches turned out to be stale.
func (v *Value) needsVerification(t *Task) bool {
	unwatched := *t
	unwatched.Watched = false
	return t.Watched && !t.Confirmed && v.heir(&unwatched) != nil
}

// binds reports whether newer tasks have to wait for the parents of t. One that has been dead may have inherited a newer one
// as its parent.
func (t *Task) binds() bool { return t.Blocked && !t.Returned }

// awaitsParents reports whether t waits for parents: its own, or those of an older task.
func (v *Value) awaitsParents(t *Task) bool {
	return t.Blocked || slices.ContainsFunc(v.Tasks, func(o Task) bool { return o.Seq < t.Seq && o.binds() })
}

// returned reports whether a task has come back, and has yet to learn whether it may run.
func (t *Task) returned() bool { return t.Held && t.Returned }

// outdated reports whether newer content waits for t.
func (v *Value) outdated(t *Task) bool {
	return slices.ContainsFunc(v.Tasks, func(o Task) bool { return o.Latest && o.Age > t.Age })
}

// waits reports whether t has to let another task go first: an older one, or one that has been given its turn.
func (v *Value) waits(t *Task) bool {
	return v.Stopping || slices.ContainsFunc(v.Tasks, func(o Task) bool {
		return o.Seq < t.Seq && (!o.Blocked || o.binds()) || o.Seq > t.Seq && !o.Held && !o.Blocked && !v.Grouped
	})
}

// Action is something to do to a task.
type Action uint8

// The actions.
const (
	Outdate   Action = iota + 1 // it is running, and must be looked at again before another attempt
	Supersede                   // it ends
	HandOver                    // it is held, and passes its dependents to the heir
	Verify                      // it is held until it is Confirmed or no longer Watched
	Hold
	Release
)

// Step is an action for the task with a sequence number.
type Step struct {
	Action    Action
	Seq, Heir uint64
}

// Steps returns what has to be done, with at most one step for each task. Unless supersede is set, which needs
// feature.Superseding, tasks only run one after the other.
func (v Value) Steps(supersede bool) (steps []Step) {
	left := Value{Stopping: v.Stopping, Grouped: v.Grouped}
	decided := map[uint64]bool{}
	for i := range v.Tasks {
		t := &v.Tasks[i]
		switch heir := v.heir(t); {
		case !supersede:
		case t.Running && v.outdated(t):
			steps = append(steps, Step{Outdate, t.Seq, 0})
		case t.Running:
		case heir == nil && v.needsVerification(t):
			steps = append(steps, Step{Verify, t.Seq, 0})
			decided[t.Seq] = true
		case heir == nil:
		case t.Watched:
			steps = append(steps, Step{HandOver, t.Seq, heir.Seq})
			decided[t.Seq] = true
		default:
			steps = append(steps, Step{Supersede, t.Seq, heir.Seq})
			continue
		}
		left.Tasks = append(left.Tasks, *t)
	}
	for i := range left.Tasks {
		switch t := &left.Tasks[i]; {
		case decided[t.Seq]:
		case t.Blocked && !t.Held && left.outdated(t) && supersede:
			// It has to be looked at again when its parents have ended.
			steps = append(steps, Step{Hold, t.Seq, 0})
		case left.waits(t):
			// An add has given newer content to a task that was free to run beside the others.
			if t.Latest && !t.Held && !t.Started && supersede {
				steps = append(steps, Step{Hold, t.Seq, 0})
			}
		case t.Held && (!t.Blocked || !supersede):
			steps = append(steps, Step{Release, t.Seq, 0})
		}
	}
	return steps
}
