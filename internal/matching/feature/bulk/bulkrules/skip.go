package bulkrules

import (
	"cmp"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/search"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// Skip is why an action does not apply to a selected task. The numbers are on disk, and match v1.Skip_Reason.
type Skip uint8

// The reasons to skip a task.
const (
	NoSkip Skip = iota
	SkipLeased
	SkipNotLeased
	SkipDead
	SkipNotDead
	SkipDeadLetter
	SkipNotDelayed
	SkipStartsLater
	SkipWouldExpire
	SkipSamePriority
	SkipSticky
	SkipLinked
	SkipDependencyFailed
	SkipSuspended
	SkipHandled
	SkipStarted
	SkipNoSuchStep
)

// skip returns why the action cannot change a task, judging by the task alone.
func (p *Plan) skip(f *rows.Found) Skip {
	dead := f.State == rows.StoredDead
	if f.State == rows.StoredLeased {
		if p.Action == Cancel || p.Action == Release {
			return NoSkip
		}
		return SkipLeased
	}
	switch a := p.Action; {
	case a == Release:
		return SkipNotLeased
	case a == Move:
		return p.skipMove(f)
	case (a == Redrive || a == RunNow && p.Start(f) == 0) && f.DeadLetter():
		return SkipDeadLetter
	case a == Drop && p.Filter.States != 0 && !p.Filter.States.Has(search.Dead) && f.DeadLetter():
		return SkipDeadLetter // They count as dead, so they stay if the dead tasks do.
	case a == Redrive && !dead && (p.FromStep == "" || !f.CanRewind()):
		return SkipNotDead
	case (a == RunNow || a == Delay) && dead:
		return SkipDead
	case (a == RunNow || a == Delay) && f.Held.Suspended() && len(p.IDs) == 0:
		return SkipSuspended // Its time is a timeout, which decides what the handler does.
	case a == RunNow && p.Start(f) == 0:
		return SkipNotDelayed
	case a == Delay && p.At <= max(p.Start(f), p.Now):
		return SkipStartsLater
	case a == Delay && p.outlasts(f):
		return SkipWouldExpire
	case a == SetPriority && cmp.Or(f.Body.Priority, rows.DefaultPriority) == p.Priority:
		return SkipSamePriority
	}
	return NoSkip
}

func (p *Plan) skipMove(f *rows.Found) Skip {
	switch {
	case p.Sticky:
		return SkipSticky // A sticky queue has no alarm, so nobody would empty its outbox after a crash.
	case f.State == rows.StoredHeld && f.Held.Reasons != rows.HeldByKey:
		return SkipLinked // The destination does not know what the task waits for, and would run it too early.
	case f.DiedOfDependency() && !p.takesFailedDependents():
		return SkipDependencyFailed
	case p.TimeToLive != 0 && p.Start(f) >= p.Now+p.TimeToLive && (f.Body.ExpiresAt == 0 || f.Started()):
		return SkipWouldExpire // The destination would refuse the task, which would block all later ones.
	}
	return NoSkip
}

// takesFailedDependents reports whether the caller accepts that moved tasks run without a dependency that has failed.
func (p *Plan) takesFailedDependents() bool {
	if p.FailedDependents != nil {
		return *p.FailedDependents
	}
	return len(p.IDs) > 0 || rows.AsksForFailedDependents(p.Filter.Error)
}

// skip adds the reasons that depend on other tasks.
func (r *reader) skip(f *rows.Found) (Skip, error) {
	why := r.Plan.skip(f)
	switch {
	case (why == NoSkip || why == SkipDependencyFailed) && r.Action == Move:
		// A move cuts the links between tasks, so a dependent could run before its parent. Dead tasks have links too.
		// This reason comes first, because the caller cannot override it.
		if linked, err := r.links.Has(&f.StoredTask); linked || err != nil {
			return SkipLinked, err
		}
	case why == NoSkip && r.FromStep != "":
		if has, err := f.HasStep(r.v, r.uid, r.FromStep); !has || err != nil {
			return SkipNoSuchStep, err
		}
	case why == NoSkip && r.Action == Delay:
		if expires, err := r.expiresBehind(f); expires || err != nil {
			return SkipWouldExpire, err
		}
	}
	return why, nil
}
