package bulk

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/failurehandlers"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/apierr"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// A purge or a redrive changes tasks chunk by chunk, each in one write, while its caller waits.

// findTasks finds the next chunk. m is the partition's meta row in the same view. It may run again.
type findTasks func(v rows.View, m *rows.Meta) (chunk, error)

type chunk struct {
	tasks  []rows.StoredTask
	before uint64   // the Before of the selection
	next   uint64   // its next From, or 0 at the end
	absent []string // IDs that were asked for and are not there
	deadAt []int64  // of the tasks that were asked for by ID
	// revived were asked for by ID, and have already come back with a parent.
	revived []routing.TaskID
	// sources have to be awaited before the tasks are redriven.
	sources map[routing.Partition]bool
	// flagged counts the handled failures of a redrive, or the started runs of a purge.
	flagged int64
}

// selected finds a page of a selection. Without a Before, it selects the tasks that have been added so far.
func selected(s rows.Selection) findTasks {
	return func(v rows.View, m *rows.Meta) (chunk, error) {
		s := s
		s.Before = cmp.Or(s.Before, m.NextSeq)
		found, next, err := s.Read(v, m)
		return chunk{tasks: rows.Stored(found), before: s.Before, next: next}, err
	}
}

func (find findTasks) in(v *storage.View, p background.Partition) (chunk, error) {
	m, err := views.Meta(v, p.ID())
	if err != nil || m == nil {
		return chunk{}, err
	}
	return find(v, m)
}

// change is a call that removes or redrives tasks of a partition.
type change struct {
	svc *Service
	id  routing.Partition
	// request returns the request for some tasks, and where the partition counts those that it has changed.
	request   func(tasks []rows.StoredTask, look uint64) (partition.AnyRequest, *int)
	catchUp   *dependencies.CatchUp // for a redrive
	screening *screening            // for a redrive
	changed   int64
	flagged   int64 // as in chunk
	// before keeps the call from taking tasks that are added while it runs. It is set by the first lookup.
	before uint64
}

// once changes one chunk, if there is any.
func (c *change) once(ctx context.Context, find findTasks) (found chunk, err error) {
	changed := new(int)
	err = c.svc.With(ctx, c.id, func(p background.Partition) (err error) {
		screen := c.screening.begin()
		read := func(v *storage.View) (found chunk, err error) {
			if found, err = find.in(v, p); err == nil {
				err = found.screen(screen, v, p.UID())
			}
			if err == nil {
				found.sources, err = c.catchUp.Sources(v, p.UID(), found.tasks)
			}
			return found, err
		}
		for {
			found, err = background.Lookup(ctx, p, read, func(found chunk, look uint64) (r partition.AnyRequest) {
				if len(found.tasks) > 0 && len(found.sources) == 0 && !screen.Incomplete() {
					r, changed = c.request(found.tasks, look)
				}
				return r
			})
			switch {
			case err != nil:
				return err
			case len(found.sources) > 0:
				c.catchUp.Await(ctx, found.sources)
			case screen.Incomplete():
				if err := screen.Resolve(ctx); err != nil {
					return err
				}
			case screen.Used():
				failurehandlers.Await(ctx, p)
				return nil
			default:
				return nil
			}
		}
	})
	if c.before = cmp.Or(c.before, found.before); err == nil {
		c.changed += int64(*changed)
		c.flagged += found.flagged
	}
	return found, err
}

// next selects the next chunk. Finding a task can cost a round trip to the master, so chunks start small and grow: a call
// with a short deadline makes progress each time it is repeated.
func (c *change) next(sources rows.Sources, from uint64) findTasks {
	return selected(rows.Selection{Sources: sources, From: from, Before: c.before, Limit: int(min(background.FirstChunk+c.changed+c.flagged, background.MaxChunk))})
}

// failedAfter keeps an error from promising that nothing was done when earlier chunks have changed tasks.
func failedAfter(tasks int64, err error) error {
	if err == nil || tasks == 0 {
		return err
	}
	return reason.Uncertain(err)
}

// parseIDs returns the IDs in order, without duplicates.
func parseIDs(ids []string) ([]routing.TaskID, error) {
	out := make([]routing.TaskID, len(ids))
	for i, s := range ids {
		u, err := apierr.ParseUUID(s)
		if err != nil {
			return nil, err
		}
		out[i] = u
	}
	slices.SortFunc(out, func(a, b routing.TaskID) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(out), nil
}
