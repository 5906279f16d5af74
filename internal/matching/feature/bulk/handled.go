package bulk

import (
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/bulk/bulkrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers/handlerrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// What keeps a redrive from contradicting a failure handler or a caller.

// screenPlan gives a plan its verdicts.
func (svc *Service) screenPlan(id routing.Partition, plan *bulkrules.Plan) *failurehandlers.Screen {
	screen := svc.withdrawals.NewScreen(id, failurehandlers.Options{
		SkipHandled: plan.SkipHandled, DryRun: plan.DryRun, Moves: plan.Action == bulkrules.Move, Selects: plan.Takes,
	})
	if screen != nil || plan.KeepStarted {
		plan.Verdict = screen.Verdict
	}
	return screen
}

// sumFlagged sets Handled or Started.
func sumFlagged(op *v1.Operation, parts []*v1.OperationPart) {
	var n int64
	for _, p := range parts {
		n += p.GetFlagged()
	}
	action := bulkrules.Action(op.GetRequest().GetAction())
	switch {
	case n == 0:
	case action == bulkrules.Cancel || action == bulkrules.Drop:
		op.Started = &n
	default:
		op.Handled = &n
	}
}

// screening is the part of a call of RedrivePartition that skips and counts handled failures. A nil one lets everything pass.
type screening struct {
	svc     *Service
	id      routing.Partition
	options failurehandlers.Options
	handled int64
}

func (svc *Service) newScreening(id routing.Partition, preq *v1.RedrivePartitionRequest) *screening {
	req := preq.GetRequest()
	return &screening{svc: svc, id: id, options: failurehandlers.Options{
		SkipHandled: req.GetSkipHandled(), DryRun: preq.GetLook(), Moves: req.GetToQueue() != "",
		Selects: func(f *rows.Found) bool {
			return (req.GetAll() && req.GetLimit() == 0) || slices.Contains(req.GetIds(), f.ID.String())
		},
	}}
}

// begin returns the screen for one chunk.
func (s *screening) begin() *failurehandlers.Screen {
	if s == nil {
		return nil
	}
	return s.svc.withdrawals.NewScreen(s.id, s.options)
}

// screenTask reports whether a redrive takes a task, and whether it counts it as handled.
func screenTask(screen *failurehandlers.Screen, v rows.View, uid uint64, f *rows.Found) (takes, counts bool, _ error) {
	if screen == nil {
		return true, false, nil
	}
	verdict, err := screen.Verdict(v, uid, f)
	return !verdict.Skips(screen.SkipHandled), verdict.Counts(screen.SkipHandled), err
}

// screen removes the tasks that a redrive skips, and counts the handled ones.
func (c *chunk) screen(screen *failurehandlers.Screen, v rows.View, uid uint64) error {
	if screen == nil {
		return nil
	}
	find := func(v rows.View, i int) (rows.Found, bool, error) {
		// A task of which only the place is known has no size.
		if t := &c.tasks[i]; t.Size == 0 || handlerrules.Concerns(t) {
			return rows.FindAgain(v, uid, t)
		}
		return rows.Found{}, false, nil
	}
	v = rows.ReadAhead(v, len(c.tasks), func(v rows.View, i int) { _, _, _ = find(v, i) })
	taken := make([]rows.StoredTask, 0, len(c.tasks))
	for i := range c.tasks {
		f, _, err := find(v, i)
		if err != nil {
			return err
		}
		takes, counts, err := screenTask(screen, v, uid, &f)
		if err != nil {
			return err
		}
		if takes {
			taken = append(taken, c.tasks[i])
		}
		if counts {
			c.flagged++
		}
	}
	c.tasks = taken
	return nil
}

// listLimit returns how many of the longest dead tasks have to be listed for a redrive with a limit.
func (s *screening) listLimit(limit int64) int {
	if s.options.SkipHandled {
		return background.MaxLongestDead
	}
	return int(min(limit, background.MaxLongestDead))
}

// firstUnhandled returns the first tasks that a redrive does not skip. Otherwise the others would use up its limit, each time.
func firstUnhandled[T any](ctx context.Context, s *screening, all []T, limit int64, task func(T) rows.StoredTask) (first []T, _ error) {
	if !s.options.SkipHandled {
		return all, nil
	}
	for page := range slices.Chunk(all, background.PageRows) {
		tasks := make([]rows.StoredTask, len(page))
		for i := range page {
			tasks[i] = task(page[i])
		}
		taken, err := s.preview(ctx, tasks)
		if err != nil {
			return nil, err
		}
		for i := range page {
			if len(taken) == 0 || taken[0].Seq != tasks[i].Seq {
				s.handled++
				continue
			}
			taken = taken[1:]
			first = append(first, page[i])
			if int64(len(first)) == limit {
				return first, nil
			}
		}
	}
	return first, nil
}

// preview returns those of some tasks that the redrive would take.
func (s *screening) preview(ctx context.Context, tasks []rows.StoredTask) ([]rows.StoredTask, error) {
	screen := s.begin()
	screen.DryRun = true
	for {
		taken, err := background.Durable(ctx, s.svc.Node, s.id, func(v *storage.View, p background.Partition) ([]rows.StoredTask, error) {
			c := chunk{tasks: tasks}
			err := c.screen(screen, v, p.UID())
			return c.tasks, err
		})
		if err != nil || !screen.Incomplete() {
			return taken, err
		}
		if err := screen.Resolve(ctx); err != nil {
			return nil, err
		}
	}
}

// countingStarted makes find count the started runs in its chunks.
func countingStarted(find findTasks) findTasks {
	return func(v rows.View, m *rows.Meta) (chunk, error) {
		c, err := find(v, m)
		for i := 0; i < len(c.tasks) && err == nil; i++ {
			var started bool
			started, err = handlerrules.Started(v, m.UID, &c.tasks[i])
			if started {
				c.flagged++
			}
		}
		return c, err
	}
}
