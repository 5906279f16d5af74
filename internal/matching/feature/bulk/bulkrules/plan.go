package bulkrules

import (
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Action is what an operation does to a task.
type Action uint8

// The actions. Their numbers are those of v1.TaskAction.
const (
	Cancel Action = iota + 1
	Redrive
	RunNow
	Delay
	SetPriority
	Move
	Drop
	Release
)

// Rewrites reports whether the action stores waiting or dead tasks anew in their partition, which takes disk space.
func (a Action) Rewrites() bool { return a == Redrive || a == RunNow || a == Delay || a == SetPriority }

// Plan is one partition's view of an operation, for one step. Times are in unix nanoseconds.
type Plan struct {
	Action   Action
	At       int64 // for Delay
	Priority uint8 // for SetPriority
	// TimeToLive is the setting of a move's destination, in nanoseconds, or 0.
	TimeToLive int64
	DryRun     bool
	// FailedDependents is include_failed_dependents of the request.
	FailedDependents *bool
	// SkipHandled, KeepStarted and Purge are as in the request.
	SkipHandled, KeepStarted, Purge bool
	// CountsUnreadable makes the part count the tasks that are search.Unreadable. It needs feature.UnreadablePayloads.
	CountsUnreadable bool
	// FromStep is for Redrive, and may be empty.
	FromStep string
	// Verdict judges the failure of a task. It is nil below feature.HandledFailures, and started runs are not counted then either.
	Verdict func(v rows.View, uid uint64, f *rows.Found) (handlerrules.Verdict, error)

	// IDs, if there are any, are the only tasks to look at.
	IDs    []routing.TaskID
	Filter search.Filter
	// Before is the sequence number that was next when the operation started.
	Before uint64
	// StartedAt is when it started, by the clock of the root.
	StartedAt int64
	Ordered   bool // the queue has groups
	Paused    bool // it hands out no tasks
	SkipDead  bool // its dead tasks leave their groups
	Sticky    bool // the partition is a sticky queue
	// Order is needed for a move. It must be the same from step to step while the partition keeps its owner.
	Order *Order
	search.Clock
}

// Start returns the time that a task waits for, or 0 if it has passed.
func (p *Plan) Start(f *rows.Found) int64 {
	var at int64
	// The key is the last gate, so the time of a task that waits for it has come.
	if f.State == rows.StoredScheduled {
		at = rows.WallTime(f.At, p.Drift)
	} else if f.State == rows.StoredHeld && f.Held.Reasons != rows.HeldByKey {
		at = rows.WallTime(f.Held.At, p.Drift)
	}
	if at <= p.Now {
		return 0
	}
	return at
}

// Adapt tells the plan whether the tasks that it can select may include dead letters. That decides which index it reads, and
// does not change while the operation runs.
func (p *Plan) Adapt(m *rows.Meta) {
	p.Filter.DeadLetters = m.FirstLetter != 0 && m.FirstLetter < p.Before
}

// redrivesOnlyDead is false for a redrive from a step whose filter names states, which may be those of live tasks.
func (p *Plan) redrivesOnlyDead() bool {
	return p.Action == Redrive && (p.FromStep == "" || p.Filter.States == 0)
}

// match judges a task. The operation selects it only if it is a search.Match.
func (p *Plan) match(f *rows.Found) (search.Verdict, error) {
	// A redrive meets dead letters only to count them as skipped, which tells its caller that they need a move.
	if p.redrivesOnlyDead() && len(p.IDs) == 0 && f.State != rows.StoredDead {
		if !f.DeadLetter() || f.State == rows.StoredLeased {
			return search.Miss, nil
		}
	}
	// An add that was merged into an older task is as new as any other, and would be lost with it.
	if (p.Action == Cancel || p.Action == Drop) && len(p.IDs) == 0 && f.Body.Constraints != nil && f.Body.Constraints.Replaced >= p.Before {
		return search.Miss, nil
	}
	// A lease granted after a release began has a live worker, and may exist only because the release freed its key.
	if p.Action == Release && f.State == rows.StoredLeased && f.StartedAt+p.Drift > p.StartedAt {
		return search.Miss, nil
	}
	verdict, err := p.Filter.Judge(f, p.Clock)
	if p.Action == Release {
		return verdict, err
	}
	// A move that takes the held tasks of a group must also take the one that it has released, or the others overtake it.
	keepsOrder := p.Action == Move && p.Ordered && f.Constraints.GetKey() != ""
	if err != nil || (verdict == search.Miss && !keepsOrder) || !p.released(f) {
		return verdict, err
	}
	// The operation itself may have released the task, by removing the one before it. Cancelling what is ready would then
	// remove a whole group. So the task must also match in its earlier, held state.
	held := *f
	if held.State = rows.StoredHeld; f.State == rows.StoredDead {
		held.LastError = ""
	}
	return p.Filter.Judge(&held, p.Clock)
}

// released reports whether a task may have been held when the operation started, and is no longer.
func (p *Plan) released(f *rows.Found) bool {
	switch {
	case f.State == rows.StoredHeld || f.Constraints.GetKey() == "" && f.Constraints.GetUnique() == "" && !f.Constraints.Has(rows.FlagWaits):
		return false
	case f.AdmittedAt >= p.StartedAt:
		return true
	case f.State == rows.StoredScheduled:
		// A released task is due from that moment on. The rows do not tell it from one whose delay has ended.
		return p.Start(f) == 0 && rows.WallTime(f.At, p.Drift) >= p.StartedAt
	case f.State == rows.StoredLeased:
		// Nor do they tell what it was before its lease. If ready tasks are meant too, it most likely was one of them.
		return f.StartedAt+p.Drift >= p.StartedAt && !p.Filter.States.Has(search.Ready)
	}
	// Only a parent can kill a task that has had no attempt.
	return f.State == rows.StoredDead && f.Attempt == 0 && f.DeadAt >= p.StartedAt
}

// Wait is why a move cannot continue yet.
type Wait uint8

// The reasons to wait.
const (
	NoWait Wait = iota
	// ForPause: a task that leaves releases the next one of its group, which a worker could run before it.
	ForPause
	// ForLease: the rest of a group could run in the destination while a worker here still has its head.
	ForLease
)

// wait returns what has to happen before a move may deal with a selected task. Dead tasks and dead letters are out of
// their order already.
func (p *Plan) wait(f *rows.Found) Wait {
	switch {
	case p.Action != Move || p.DryRun || !p.Ordered || p.Sticky || f.Constraints.GetKey() == "" || f.State == rows.StoredDead || f.Body.IsLetter():
		return NoWait
	case !p.Paused:
		return ForPause
	case f.State == rows.StoredLeased:
		return ForLease
	}
	return NoWait
}

// The phases of a part. Their numbers are on disk.
const (
	phaseNew uint8 = iota
	// phaseAhead takes some tasks before their turn. Only actions that remove tasks have it, so the main phase meets none
	// of them again. It does see the skipped ones, and counts them.
	phaseAhead
	phaseMain
)

// index returns the rows that a phase goes through. ok is false if it has none.
func (p *Plan) index(phase uint8) (x rows.Index, ok bool) {
	x = rows.IndexIDs
	if p.Action == Release || p.Filter.NeedsLease() {
		return rows.IndexLeased, phase == phaseMain && len(p.IDs) == 0
	}
	if p.Filter.OnlyDead() || (p.redrivesOnlyDead() && !p.Filter.DeadLetters) {
		x = rows.IndexDead
	} else if p.Filter.OnlyDeferred() && (p.Action != Move || !p.Ordered) {
		// A move that releases the next task of a group sends it to the backlog, where it must still find it.
		x = rows.IndexDeferred
	}
	switch {
	case len(p.IDs) > 0:
		return x, false
	case phase == phaseMain:
		return x, true
	case p.DryRun || x == rows.IndexDead:
		return x, false
	case p.Action == Move:
		// Taking one group after another leaves the fewest of them split if the queue is resumed. But the groups
		// would overtake the dead tasks that they have skipped.
		return rows.IndexGroups, p.Ordered && !p.SkipDead && x == rows.IndexIDs
	}
	// Removing the tasks before them in their groups would release the held ones to the workers.
	return rows.IndexHeld, p.Action == Cancel || p.Action == Drop
}

// Estimate returns about how many of a partition's tasks the operation examines.
func (p *Plan) Estimate(c rows.Counts) int64 {
	switch x, _ := p.index(phaseMain); x {
	case rows.IndexDead:
		return c.Dead
	case rows.IndexLeased:
		return c.Leased
	case rows.IndexDeferred:
		return c.Scheduled + c.Held + c.Dead
	}
	return c.Tasks()
}
