package bulk

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies/dependrules"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/messaging"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// Moving tasks to another queue. Users cannot see a task while it is in the outbox, so the next page is taken only when
// the last one has arrived.

// moveTime is how long a page may take to arrive before the move counts as held up.
const moveTime = 10 * time.Second

// movedSpec returns a task as it goes from one queue to another.
func (svc *Service) movedSpec(f *rows.Found, from string, deadLetter bool) *v1.TaskSpec {
	s := convert.MovedSpec(f, from, deadLetter)
	if !deadLetter && svc.Level.Level() >= feature.ExtensibleRows {
		convert.ReturnUnique(s)
	}
	return s
}

// movePage moves the first of some tasks, as many as fit into a page, except those that rows.FindAgain rules out, and
// those that still have dependencies or dependents.
// It returns how many it has dealt with, which can be none, and how many of those it has moved. Without a screening, they
// leave as dead letters.
func (svc *Service) movePage(ctx context.Context, p background.Partition, tasks []rows.StoredTask, queue string, s *screening) (done, moved int, err error) {
	if err := messaging.AwaitArrival(ctx, p, queue, moveTime); err != nil {
		return 0, 0, err
	}
	screen := s.begin()
	var pg *leaving
	for err == nil && (pg == nil || screen.Incomplete()) {
		if err := screen.Resolve(ctx); err != nil {
			return 0, 0, err
		}
		err = svc.WithPage(ctx, func() (err error) {
			pg, err = background.Lookup(ctx, p, func(v *storage.View) (*leaving, error) {
				pg := &leaving{Move: partition.Move{Queue: queue}, svc: svc, from: p, screen: screen, deadLetters: s == nil}
				return pg, pg.read(v, tasks)
			}, func(pg *leaving, look uint64) partition.AnyRequest {
				if screen.Incomplete() {
					return nil
				}
				pg.Look = look
				return &pg.Move
			})
			return err
		})
	}
	if err != nil {
		return 0, 0, err
	}
	if pg.Moved < len(pg.Tasks) {
		// This one has changed since the lookup, perhaps only because it is now the first of its group.
		pg.done = slices.IndexFunc(tasks, func(t rows.StoredTask) bool { return t.Seq == pg.Tasks[pg.Moved].Seq })
	}
	if n, _ := slices.BinarySearch(pg.handled, pg.done); n > 0 {
		s.handled += int64(n)
	}
	return pg.done, pg.Moved, nil
}

// leaving is a page of tasks that leave a partition.
type leaving struct {
	partition.Move
	svc         *Service
	from        background.Partition
	screen      *failurehandlers.Screen
	deadLetters bool
	done, size  int
	handled     []int // the places of the tasks that count as handled
}

func (pg *leaving) read(v rows.View, tasks []rows.StoredTask) error {
	uid := pg.from.UID()
	ahead := rows.ReadAhead(v, len(tasks), func(v rows.View, i int) {
		if f, ok, _ := rows.FindAgain(v, uid, &tasks[i]); ok {
			_ = f.ReadErrorType(v, uid)
		}
	})
	links := dependrules.Links{View: v, UID: uid}
	for ; pg.done < len(tasks) && pg.size < background.PageBytes; pg.done++ {
		f, ok, err := rows.FindAgain(ahead, uid, &tasks[pg.done])
		if err != nil {
			return err
		}
		if !ok {
			continue
		}
		linked, err := links.Has(&f.StoredTask)
		if err == nil && !linked {
			err = pg.add(ahead, &f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// add adds a task, unless the screen keeps it back.
func (pg *leaving) add(v rows.View, f *rows.Found) error {
	takes, counts, err := screenTask(pg.screen, v, pg.from.UID(), f)
	if counts {
		pg.handled = append(pg.handled, pg.done)
	}
	if err != nil || !takes {
		return err
	}
	parts, err := rows.LastErrorParts(v, pg.from.UID(), &f.StoredTask)
	if err != nil {
		return err
	}
	f.ErrorType = parts.Type
	f.Cause.Handler = f.HandlerLink()
	if pg.deadLetters {
		pg.Departures = append(pg.Departures, rows.Departure{To: pg.Queue, Kind: f.Body.Kind, Attempts: f.Attempt, DeadAt: f.DeadAt,
			Error: f.LastError, Cause: f.Cause, Parts: parts})
		pg.size += len(f.LastError) + len(parts.Message) + len(parts.Stack) + len(parts.Details)
	}
	spec, err := proto.Marshal(pg.svc.movedSpec(f, pg.from.ID().Queue, pg.deadLetters))
	pg.Tasks = append(pg.Tasks, f.StoredTask)
	pg.Specs = append(pg.Specs, spec)
	pg.size += len(spec)
	return err
}

// moveTasks redrives tasks in the order in which they were added, and returns how many have left, even with an error.
func (svc *Service) moveTasks(ctx context.Context, s *screening, tasks []rows.StoredTask, queue string) (moved int64, err error) {
	slices.SortFunc(tasks, func(a, b rows.StoredTask) int { return cmp.Compare(a.Seq, b.Seq) })
	// The ids of merged adds lead to the same task.
	tasks = slices.CompactFunc(tasks, func(a, b rows.StoredTask) bool { return a.Seq == b.Seq })
	for rest := tasks; err == nil && len(rest) > 0; {
		err = svc.With(ctx, s.id, func(p background.Partition) error {
			done, n, err := svc.movePage(ctx, p, rest, queue, s)
			if rest, moved = rest[done:], moved+int64(n); len(rest) == 0 {
				// The caller expects to find the tasks in their new queue. If that is held up, they arrive later.
				_ = messaging.Await(ctx, p, queue, messaging.DeliveryTime)
			}
			return err
		})
	}
	return moved, err
}

// MoveDead is a round of the job that moves dead tasks to the dead-letter queue.
func (svc *Service) MoveDead(ctx context.Context, p background.Partition, from *uint64) (idle bool, err error) {
	queue := p.Settings().DeadLetterQueue
	if queue == "" {
		return true, nil
	}
	var dead chunk
	find := selected(rows.Selection{Sources: rows.Sources{Dead: true}, From: *from, Limit: background.PageRows})
	err = svc.WithPage(ctx, func() (err error) {
		dead, err = background.View(ctx, p, func(v *storage.View) (chunk, error) { return find.in(v, p) })
		return err
	})
	if err == nil {
		err = svc.dependents.Probe(ctx, p, dead.tasks)
	}
	if err != nil || len(dead.tasks) == 0 {
		return true, err
	}
	// Like any add, this creates the queue if the node is set up to do so. Otherwise the tasks stay dead until it exists.
	if err := svc.ensureQueue(ctx, routing.Root(p.ID().Namespace, queue)); err != nil {
		return false, fmt.Errorf("dead-letter queue: %w", err)
	}
	done, _, err := svc.movePage(ctx, p, dead.tasks, queue, nil)
	if done > 0 {
		*from = dead.tasks[done-1].Seq + 1
	}
	return false, err
}
