package failurehandlers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Screen has the verdicts for a redrive in one partition. They depend on other partitions, which a lookup must not wait for. So a lookup
// calls Verdict, and if the screen is Incomplete afterwards, its caller calls Resolve and looks again. A nil Screen finds
// everything unhandled.
type Screen struct {
	Options
	svc   *Service
	at    routing.Partition
	known map[death]*inquiry
	open  []*inquiry
	// failed has the failed task for each open inquiry about an unstarted handler.
	failed map[*inquiry]routing.TaskID
}

// Options describe a redrive.
type Options struct {
	SkipHandled, DryRun bool
	// Moves says that the tasks go to another queue.
	Moves bool
	// Selects reports whether it takes another dead task of the queue.
	Selects func(*rows.Found) bool
}

type death struct {
	seq uint64
	at  int64
}

// NewScreen returns nil below feature.HandledFailures.
func (svc *Service) NewScreen(at routing.Partition, o Options) *Screen {
	if svc.Level.Level() < feature.Fifth && !o.SkipHandled {
		return nil
	}
	return &Screen{Options: o, svc: svc, at: at, known: map[death]*inquiry{}, failed: map[*inquiry]routing.TaskID{}}
}

// Verdict returns what is known about a task of the view.
func (s *Screen) Verdict(v rows.View, uid uint64, f *rows.Found) (handlerrules.Verdict, error) {
	// A dead letter that stays in its queue does not go back to its work.
	if s == nil || !handlerrules.Concerns(&f.StoredTask) || !isDead(f) || (!s.Moves && f.Body.IsLetter()) {
		return handlerrules.Unhandled, nil
	}
	key := death{f.Seq, f.DeadAt}
	if in := s.known[key]; in != nil {
		return in.verdict, nil
	}
	in := &inquiry{Case: handlerrules.CaseOf(f)}
	if failed, invalid := uuid.Parse(convert.FailedRef(&f.Body).GetId()); invalid == nil {
		_, state, err := handlerrules.Find(v, uid, f.ID)
		if err != nil {
			return handlerrules.Unhandled, err
		}
		if state == handlerrules.Unstarted {
			s.failed[in] = routing.TaskID(failed)
		}
	}
	s.known[key] = in
	s.open = append(s.open, in)
	return handlerrules.Unhandled, nil
}

// Incomplete reports whether Verdict was asked about a task that has yet to be judged.
func (s *Screen) Incomplete() bool { return s != nil && len(s.open) > 0 }

// Used reports whether a verdict was needed, so that the redrive may have begun a withdrawal.
func (s *Screen) Used() bool { return s != nil && len(s.known) > 0 }

// Resolve judges these tasks. After an error, the screen must not be used again.
func (s *Screen) Resolve(ctx context.Context) error {
	if !s.Incomplete() {
		return nil
	}
	open := s.open
	s.open = nil
	defer clear(s.failed)
	if !s.SkipHandled {
		// A partition that is down must not keep others from being redriven.
		ctx, cancel := context.WithTimeout(ctx, adviceTime)
		defer cancel()
		_ = s.findObsolete(ctx)
		_ = s.svc.judge(ctx, s.at.Namespace, open, 0)
		return nil
	}
	if err := cmp.Or(s.judgeArrived(ctx, open), s.findObsolete(ctx)); err != nil || s.DryRun {
		return err
	}
	return s.postponeHandlers(ctx, open)
}

// judgeArrived judges tasks, and gives the handlers that are between two partitions a moment to arrive.
func (s *Screen) judgeArrived(ctx context.Context, all []*inquiry) error {
	waitCtx, cancel := context.WithTimeout(ctx, awaitTime)
	defer cancel()
	for pause := pace.Doubling(5*time.Millisecond, awaitTime/4); ; {
		err := s.svc.judge(ctx, s.at.Namespace, all, 0)
		all = slices.DeleteFunc(slices.Clone(all), func(in *inquiry) bool {
			return in.handler == nil || in.handler.state.Verdict() != handlerrules.Undecided
		})
		if err != nil || len(all) == 0 || !pause.Sleep(waitCtx) {
			return err
		}
		for _, in := range all {
			in.verdict = handlerrules.Unhandled
		}
	}
}

// postponeHandlers makes sure that unhandled failures stay so until their handlers are withdrawn.
func (s *Screen) postponeHandlers(ctx context.Context, all []*inquiry) error {
	all = slices.DeleteFunc(all, func(in *inquiry) bool { return in.verdict != handlerrules.Unhandled || in.handler == nil })
	handlers := make([]*sighting, len(all))
	for i, in := range all {
		handlers[i] = in.handler
	}
	postponed, err := s.svc.ask(ctx, handlers, true)
	for _, in := range all {
		if !postponed[in.Handler.ID.String()] {
			in.raise(handlerrules.Handled) // It has just started.
		}
	}
	return err
}

// findObsolete marks the handlers whose tasks this redrive takes too. Otherwise chance would decide which of the two runs first.
func (s *Screen) findObsolete(ctx context.Context) error {
	if len(s.failed) == 0 {
		return nil
	}
	row, err := s.svc.GetRow(ctx, s.at.Namespace, s.at.Queue)
	if err != nil {
		return err
	}
	handlers := slices.Collect(maps.Keys(s.failed))
	for _, at := range background.Siblings(s.at, 0, queuerow.CountsOf(row).GetRead()) {
		obsolete, err := readEach(ctx, s.svc, at, len(handlers), func(v rows.View, uid uint64, i int) (bool, error) {
			return handlerrules.IsObsolete(v, uid, handlers[i].ID, s.failed[handlers[i]], s.surelyTakes)
		})
		if err != nil {
			return err
		}
		for i := range obsolete {
			if obsolete[i] {
				handlers[i].raise(handlerrules.Obsolete)
			}
		}
	}
	return nil
}

// surelyTakes is Selects without the tasks that may be skipped because of others.
func (s *Screen) surelyTakes(f *rows.Found) bool {
	if (s.Moves && (f.Constraints.Has(rows.FlagSteps|rows.FlagGathered) || f.DiedOfDependency())) || (s.SkipHandled && f.Constraints.Has(rows.FlagGathered)) {
		return false
	}
	return s.Selects(f)
}
