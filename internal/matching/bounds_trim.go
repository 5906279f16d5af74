package matching

import (
	"cmp"
	"context"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/bound"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/queues"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Removing the oldest tasks of a queue: drop_oldest, dead_max_count and dead_max_age.

const (
	// trimPause is the pause after a round, for each partition of the queue, since each of them reads all others.
	trimPause = 50 * time.Millisecond
	// Finding the oldest dead tasks takes a scan of all. A pause of scanRest times its duration bounds the load.
	scanRest = 10
	// orderedTries is how often a trim starts again because the oldest task has changed, before it skips such tasks.
	orderedTries = 2
)

// trimmer removes either waiting or dead tasks.
type trimmer struct {
	*runner
	dead    bool
	scanned time.Duration // since the last pause
}

func (t *trimmer) count(m rows.Meta) int64 {
	if t.dead {
		return m.Counts.Dead
	}
	return m.Droppable()
}

// rest ends a round after which there is nothing left to do.
func (t *trimmer) rest(ctx context.Context) (idle bool, err error) {
	pace.Sleep(ctx, trimPause*time.Duration(t.partitionCounts().GetRead())+scanRest*t.scanned)
	t.scanned = 0
	return true, ctx.Err()
}

// byAge is a round of the job that removes the tasks that have been dead for too long.
func (t *trimmer) byAge(ctx context.Context, _ *uint64) (idle bool, err error) {
	age := t.settings.Load().Bounds.DeadAge
	if age == 0 {
		return true, nil
	}
	oldest, err := t.cutDead(ctx, bound.Cut{Until: t.engine.early() - int64(age)})
	if err != nil {
		return false, err
	}
	t.internal(partition.OldestDeath{At: oldest})
	return t.rest(ctx)
}

// byCount is a round of the job that removes the oldest tasks above a limit, in whichever partition they are.
func (t *trimmer) byCount(ctx context.Context, _ *uint64) (idle bool, err error) {
	bounds := t.settings.Load().Bounds
	limit, page := bounds.DropAbove, int64(purgeChunk)
	if t.dead {
		limit, page = bounds.DeadCount, maxLongestDead/int64(max(t.partitionCounts().GetRead(), 1))
	}
	if limit == 0 {
		return true, nil
	}
	// A partition that cannot be read counts as empty, which never removes too much. The error has the round repeated.
	counts, missed := t.storedCounts(ctx)
	var total int64
	for _, c := range counts {
		total += t.count(c)
	}
	switch {
	case total <= limit:
	case total == t.count(counts[t.id.Number]):
		err = t.cut(ctx, bound.Cut{Keep: limit, Until: rows.Never})
	default:
		err = t.cutAll(ctx, counts, limit, int(min(total-limit, page)))
	}
	if err = cmp.Or(err, missed); err != nil || total-limit > page {
		return false, err
	}
	_, err = t.rest(ctx)
	// Only the next count shows whether the cuts were enough.
	return total <= limit, err
}

// cutAll compares the oldest tasks of some partitions, and has their owners remove those above the limit.
func (t *trimmer) cutAll(ctx context.Context, of map[int32]rows.Meta, limit int64, page int) error {
	e, last := t.engine, int32(0)
	for n := range of {
		last = max(last, n)
	}
	stocks, began := make([]bound.Stock, last+1), e.monotonic()
	err := eachOf(e, of, func(n int32, _ rows.Meta) (err error) {
		id := t.id.Sibling(n)
		stocks[n], err = viewStored(ctx, e, id, func(v *storage.View, _ uint64) (bound.Stock, error) { return t.stock(v, id, page) })
		return err
	})
	if err != nil {
		return err
	}
	if t.dead {
		t.scanned = time.Duration(e.monotonic() - began)
	}
	return eachOf(e, bound.Cuts(stocks, limit), func(n int32, cut bound.Cut) error {
		peer, _, err := e.peers.Owner(t.id.Sibling(n))
		if err == nil {
			_, err = peer.TrimPartition(ctx, &v1.TrimPartitionRequest{Namespace: t.id.Namespace, Queue: t.id.Queue, Partition: n, Dead: t.dead, Keep: cut.Keep, Until: cut.Until})
		}
		return err
	})
}

// stock counts and lists in one view. Otherwise tasks that another partition has had removed would count twice.
func (t *trimmer) stock(v rows.View, id routing.Partition, page int) (s bound.Stock, err error) {
	m, err := queues.ViewMeta(v, id)
	if err != nil || m == nil {
		return s, err
	}
	if s.Tasks = t.count(*m); t.dead {
		dead, err := rows.LongestDead(v, m.UID, page)
		for _, d := range dead {
			s.Oldest = append(s.Oldest, d.At)
		}
		return s, err
	}
	tasks, err := rows.OldestWaiting(v, m, page)
	for i := range tasks {
		s.Oldest = append(s.Oldest, tasks[i].AddedAt)
	}
	return s, err
}

// TrimPartition implements v1.MatchingServiceServer.
func (e *Engine) TrimPartition(ctx context.Context, req *v1.TrimPartitionRequest) (*v1.TrimPartitionResponse, error) {
	id := routing.Root(req.GetNamespace(), req.GetQueue()).Sibling(req.GetPartition())
	return &v1.TrimPartitionResponse{}, e.withWriter(ctx, id, func(o *runner) error {
		return (&trimmer{runner: o, dead: req.GetDead()}).cut(ctx, bound.Cut{Keep: req.GetKeep(), Until: req.GetUntil()})
	})
}

// dropOverflow makes an add wait for the removal of what it has displaced, so that producers cannot outrun the job.
func (o *runner) dropOverflow(ctx context.Context) {
	if limit := o.settings.Load().Bounds.DropAbove; limit > 0 {
		// The add has succeeded either way, and the job tries again.
		_ = (&trimmer{runner: o}).cut(ctx, bound.Cut{Keep: limit, Until: rows.Never})
	}
}

// cut removes tasks of this partition.
func (t *trimmer) cut(ctx context.Context, cut bound.Cut) error {
	if t.dead {
		_, err := t.cutDead(ctx, cut)
		return err
	}
	// Concurrent adds would all find the same tasks.
	return t.length.locked(ctx, func() error { return t.cutWaiting(ctx, cut) })
}

func (t *trimmer) cutWaiting(ctx context.Context, cut bound.Cut) error {
	for try := 0; ; try++ {
		var excess int64
		r := &partition.Trim{Keep: cut.Keep, InOrder: try < orderedTries}
		err := t.remove(ctx, r, func(v *storage.View) ([]rows.StoredTask, error) {
			m, err := queues.ViewMeta(v, t.id)
			if err != nil || m == nil || m.Droppable() <= cut.Keep {
				return nil, err
			}
			// Workers compete for the oldest tasks, so each try looks further.
			excess = m.Droppable() - cut.Keep
			tasks, err := rows.OldestWaiting(v, m, int(min(excess+int64(try*firstChunk), purgeChunk)))
			return slices.DeleteFunc(tasks, func(t rows.StoredTask) bool { return t.AddedAt > cut.Until }), err
		})
		if err != nil || len(r.Tasks) == 0 || int64(r.Removed) >= excess {
			return err
		}
	}
}

// cutDead removes what one scan finds. No task that it has left died before oldest.
func (t *trimmer) cutDead(ctx context.Context, cut bound.Cut) (oldest int64, err error) {
	e := t.engine
	err = e.withPage(ctx, func() error {
		began := e.monotonic()
		dead, err := viewOwned(ctx, e, t.runner, func(v *storage.View) ([]rows.DeadSince, error) {
			m, err := queues.ViewMeta(v, t.id)
			if err != nil || m == nil || m.Counts.Dead <= cut.Keep {
				return nil, err
			}
			return rows.LongestDead(v, t.uid, int(min(m.Counts.Dead-cut.Keep, maxLongestDead)))
		})
		if t.scanned = time.Duration(e.monotonic() - began); err != nil || len(dead) == 0 {
			oldest = rows.Never
			return e.StoreError(err)
		}
		oldest = dead[len(dead)-1].At
		if i := slices.IndexFunc(dead, func(d rows.DeadSince) bool { return d.At > cut.Until }); i >= 0 {
			oldest, dead = dead[i].At, dead[:i]
		}
		for some := range slices.Chunk(dead, pageRows) {
			find := func(v *storage.View) ([]rows.StoredTask, error) { return rows.DeadBySeq(v, t.uid, some) }
			if err := t.remove(ctx, &partition.Trim{Keep: cut.Keep}, find); err != nil {
				return err
			}
		}
		return nil
	})
	return oldest, err
}

func (t *trimmer) remove(ctx context.Context, r *partition.Trim, find func(*storage.View) ([]rows.StoredTask, error)) error {
	_, err := lookAndDo(ctx, t.engine, t.runner, find, func(tasks []rows.StoredTask, look uint64) partition.AnyRequest {
		if r.Look, r.Tasks = look, tasks; len(tasks) == 0 {
			return nil
		}
		return r
	})
	return err
}
