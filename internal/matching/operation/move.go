package operation

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/depend"
	"github.com/switchyard-dev/switchyard/internal/matching/job"
	"github.com/switchyard-dev/switchyard/internal/matching/outbox"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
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
// It returns how many it has dealt with, which can be none, and how many of those it has moved.
func (svc *Service) movePage(ctx context.Context, p job.Partition, tasks []rows.StoredTask, queue string, deadLetters bool) (done, moved int, err error) {
	if err := outbox.AwaitArrival(ctx, p, queue, moveTime); err != nil {
		return 0, 0, err
	}
	type page struct {
		partition.Move
		done int
	}
	look := func(v *storage.View) (*page, error) {
		pg := &page{Move: partition.Move{Queue: queue}}
		ahead := rows.ReadAhead(v, len(tasks), func(v rows.View, i int) {
			if f, ok, _ := rows.FindAgain(v, p.UID(), &tasks[i]); ok {
				_ = f.ReadErrorType(v, p.UID())
			}
		})
		links := depend.Links{View: v, UID: p.UID()}
		for size := 0; pg.done < len(tasks) && size < job.PageBytes; pg.done++ {
			f, ok, err := rows.FindAgain(ahead, p.UID(), &tasks[pg.done])
			if err != nil {
				return nil, err
			}
			if !ok {
				continue
			}
			if linked, err := links.Has(&f.StoredTask); err != nil {
				return nil, err
			} else if linked {
				continue
			}
			parts, err := rows.LastErrorParts(ahead, p.UID(), &f.StoredTask)
			if err != nil {
				return nil, err
			}
			if f.ErrorType = parts.Type; deadLetters {
				pg.Departures = append(pg.Departures, rows.Departure{To: queue, Kind: f.Body.Kind, Attempts: f.Attempt, DeadAt: f.DeadAt,
					Error: f.LastError, Cause: f.Cause, Parts: parts})
				size += len(f.LastError) + len(parts.Message) + len(parts.Stack) + len(parts.Details)
			}
			spec, err := proto.Marshal(svc.movedSpec(&f, p.ID().Queue, deadLetters))
			if err != nil {
				return nil, err
			}
			pg.Tasks, pg.Specs, size = append(pg.Tasks, f.StoredTask), append(pg.Specs, spec), size+len(spec)
		}
		return pg, nil
	}
	err = svc.WithPage(ctx, func() error {
		pg, err := job.Lookup(ctx, p, look, func(pg *page, look uint64) partition.AnyRequest {
			pg.Look = look
			return &pg.Move
		})
		if err != nil {
			return err
		}
		if done, moved = pg.done, pg.Moved; moved < len(pg.Tasks) {
			// This one has changed since the lookup, perhaps only because it is now the first of its group.
			done = slices.IndexFunc(tasks, func(t rows.StoredTask) bool { return t.Seq == pg.Tasks[moved].Seq })
		}
		return nil
	})
	return done, moved, err
}

// moveTasks redrives tasks in the order in which they were added, and returns how many have left, even with an error.
func (svc *Service) moveTasks(ctx context.Context, id routing.Partition, tasks []rows.StoredTask, queue string) (moved int64, err error) {
	slices.SortFunc(tasks, func(a, b rows.StoredTask) int { return cmp.Compare(a.Seq, b.Seq) })
	// The ids of merged adds lead to the same task.
	tasks = slices.CompactFunc(tasks, func(a, b rows.StoredTask) bool { return a.Seq == b.Seq })
	for rest := tasks; err == nil && len(rest) > 0; {
		err = svc.With(ctx, id, func(p job.Partition) error {
			done, n, err := svc.movePage(ctx, p, rest, queue, false)
			if rest, moved = rest[done:], moved+int64(n); len(rest) == 0 {
				// The caller expects to find the tasks in their new queue. If that is held up, they arrive later.
				_ = outbox.Await(ctx, p, queue, outbox.DeliveryTime)
			}
			return err
		})
	}
	return moved, err
}

// MoveDead is a round of the job that moves dead tasks to the dead-letter queue.
func (svc *Service) MoveDead(ctx context.Context, p job.Partition, from *uint64) (idle bool, err error) {
	queue := p.Settings().DeadLetterQueue
	if queue == "" {
		return true, nil
	}
	var dead chunk
	find := selected(rows.Selection{Sources: rows.Sources{Dead: true}, From: *from, Limit: job.PageRows})
	err = svc.WithPage(ctx, func() (err error) {
		dead, err = job.View(ctx, p, func(v *storage.View) (chunk, error) { return find.in(v, p) })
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
	done, _, err := svc.movePage(ctx, p, dead.tasks, queue, true)
	if done > 0 {
		*from = dead.tasks[done-1].Seq + 1
	}
	return false, err
}
