package queuelength

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength/lengthrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// Service serves all partitions of a node.
type Service struct {
	*background.Node
}

// New returns the service of a node.
func New(n *background.Node) *Service {
	return &Service{Node: n}
}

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
	background.Partition
	svc     *Service
	dead    bool
	scanned time.Duration // since the last pause
}

// Job returns the job TrimWaiting, TrimDead or ExpireDead.
func (svc *Service) Job(p background.Partition, kind partition.JobKind) background.Round {
	t := &trimmer{Partition: p, svc: svc, dead: kind != partition.TrimWaiting}
	if kind == partition.ExpireDead {
		return t.byAge
	}
	return t.byCount
}

func (t *trimmer) count(m rows.Meta) int64 {
	if t.dead {
		return m.Counts.Dead
	}
	return m.Droppable()
}

// rest ends a round after which there is nothing left to do.
func (t *trimmer) rest(ctx context.Context) (idle bool, err error) {
	pace.Sleep(ctx, trimPause*time.Duration(t.Counts().GetRead())+scanRest*t.scanned)
	t.scanned = 0
	return true, ctx.Err()
}

// byAge is a round of the job that removes the tasks that have been dead for too long.
func (t *trimmer) byAge(ctx context.Context, _ *uint64) (idle bool, err error) {
	age := t.Settings().Bounds.DeadAge
	if age == 0 {
		return true, nil
	}
	oldest, err := t.cutDead(ctx, lengthrules.Cut{Until: t.svc.Early() - int64(age)})
	if err != nil {
		return false, err
	}
	t.Post(partition.OldestDeath{At: oldest})
	return t.rest(ctx)
}

// byCount is a round of the job that removes the oldest tasks above a limit, in whichever partition they are.
func (t *trimmer) byCount(ctx context.Context, _ *uint64) (idle bool, err error) {
	bounds := t.Settings().Bounds
	limit, page := bounds.DropAbove, int64(background.MaxChunk)
	if t.dead {
		limit, page = bounds.DeadCount, background.MaxLongestDead/int64(max(t.Counts().GetRead(), 1))
	}
	if limit == 0 {
		return true, nil
	}
	// A partition that cannot be read counts as empty, which never removes too much. The error has the round repeated.
	counts, missed := t.svc.storedCounts(ctx, t.Partition)
	var total int64
	for _, c := range counts {
		total += t.count(c)
	}
	switch {
	case total <= limit:
	case t.onlyRuns():
		idle, err = t.cutRuns(ctx, counts, limit)
		return idle, cmp.Or(err, missed)
	case total == t.count(counts[t.ID().Number]):
		err = t.cut(ctx, lengthrules.Cut{Keep: limit, Until: rows.Never})
	default:
		_, err = t.cutAll(ctx, counts, limit, int(min(total-limit, page)))
	}
	if err = cmp.Or(err, missed); err != nil || total-limit > page {
		return false, err
	}
	_, err = t.rest(ctx)
	// Only the next count shows whether the cuts were enough.
	return total <= limit, err
}

// cutAll compares the oldest tasks of some partitions, and has their owners remove those above the limit. It returns
// the number of these owners.
func (t *trimmer) cutAll(ctx context.Context, of map[int32]rows.Meta, limit int64, page int) (int, error) {
	svc, last := t.svc, int32(0)
	for n := range of {
		last = max(last, n)
	}
	stocks, began := make([]lengthrules.Stock, last+1), svc.Monotonic()
	err := background.Each(svc.Node, maps.All(of), func(n int32, _ rows.Meta) (err error) {
		id := t.ID().Sibling(n)
		stocks[n], err = views.Stored(ctx, svc.Queues, id, func(v *storage.View, _ uint64) (lengthrules.Stock, error) { return t.stock(v, id, page) })
		return err
	})
	if err != nil {
		return 0, err
	}
	if t.dead {
		t.scanned = time.Duration(svc.Monotonic() - began)
	}
	cuts := lengthrules.Cuts(stocks, limit)
	return len(cuts), background.Each(svc.Node, maps.All(cuts), func(n int32, cut lengthrules.Cut) error {
		peer, _, err := svc.Peers.Owner(t.ID().Sibling(n))
		if err == nil {
			_, err = peer.TrimPartition(ctx, &v1.TrimPartitionRequest{Namespace: t.ID().Namespace, Queue: t.ID().Queue, Partition: n, Dead: t.dead, Keep: cut.Keep, Until: cut.Until})
		}
		return err
	})
}

// stock counts and lists in one view. Otherwise tasks that another partition has had removed would count twice.
func (t *trimmer) stock(v rows.View, id routing.Partition, page int) (s lengthrules.Stock, err error) {
	m, err := views.Meta(v, id)
	if err != nil || m == nil {
		return s, err
	}
	if t.onlyRuns() {
		return t.stockOfRuns(v, m)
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

func (svc *Service) TrimPartition(ctx context.Context, req *v1.TrimPartitionRequest) (*v1.TrimPartitionResponse, error) {
	id := routing.Root(req.GetNamespace(), req.GetQueue()).Sibling(req.GetPartition())
	return &v1.TrimPartitionResponse{}, svc.WithWriter(ctx, id, func(p background.Partition) error {
		return (&trimmer{Partition: p, svc: svc, dead: req.GetDead()}).cut(ctx, lengthrules.Cut{Keep: req.GetKeep(), Until: req.GetUntil()})
	})
}

// DropOverflow makes an add wait for the removal of what it has displaced, so that producers cannot outrun the job.
func (svc *Service) DropOverflow(ctx context.Context, p background.Partition) {
	if limit := p.Settings().Bounds.DropAbove; limit > 0 {
		// The add has succeeded either way, and the job tries again.
		_ = (&trimmer{Partition: p, svc: svc}).cut(ctx, lengthrules.Cut{Keep: limit, Until: rows.Never})
	}
}

// cut removes tasks of this partition.
func (t *trimmer) cut(ctx context.Context, cut lengthrules.Cut) error {
	if t.dead {
		_, err := t.cutDead(ctx, cut)
		return err
	}
	// Concurrent adds would all find the same tasks.
	return background.State[length](t).Do(ctx, func() error { return t.cutWaiting(ctx, cut) })
}

func (t *trimmer) cutWaiting(ctx context.Context, cut lengthrules.Cut) error {
	for try := 0; ; try++ {
		var excess int64
		r := &partition.Trim{Keep: cut.Keep, InOrder: try < orderedTries}
		err := t.remove(ctx, r, func(v *storage.View) ([]rows.StoredTask, error) {
			m, err := views.Meta(v, t.ID())
			if err != nil || m == nil || m.Droppable() <= cut.Keep {
				return nil, err
			}
			// Workers compete for the oldest tasks, so each try looks further.
			excess = m.Droppable() - cut.Keep
			tasks, err := rows.OldestWaiting(v, m, int(min(excess+int64(try*background.FirstChunk), background.MaxChunk)))
			return slices.DeleteFunc(tasks, func(t rows.StoredTask) bool { return t.AddedAt > cut.Until }), err
		})
		if err != nil || len(r.Tasks) == 0 || int64(r.Removed) >= excess {
			return err
		}
	}
}

// cutDead removes what one scan finds. No task that it has left died before oldest.
func (t *trimmer) cutDead(ctx context.Context, cut lengthrules.Cut) (oldest int64, err error) {
	svc := t.svc
	err = svc.WithPage(ctx, func() error {
		began := svc.Monotonic()
		dead, err := background.View(ctx, t.Partition, func(v *storage.View) ([]rows.DeadSince, error) {
			m, err := views.Meta(v, t.ID())
			if err != nil || m == nil || m.Counts.Dead <= cut.Keep {
				return nil, err
			}
			// The sender of a cut may know other settings, but a task that waits for its dead-letter queue must stay in any case.
			if t.Settings().DeadLetterQueue != "" {
				runs, err := t.deadRuns(v, m)
				return runs[:max(int64(len(runs))-cut.Keep, 0)], err
			}
			return rows.LongestDead(v, t.UID(), int(min(m.Counts.Dead-cut.Keep, background.MaxLongestDead)))
		})
		if t.scanned = time.Duration(svc.Monotonic() - began); err != nil || len(dead) == 0 {
			oldest = rows.Never
			return svc.StoreError(err)
		}
		oldest = dead[len(dead)-1].At
		if i := slices.IndexFunc(dead, func(d rows.DeadSince) bool { return d.At > cut.Until }); i >= 0 {
			oldest, dead = dead[i].At, dead[:i]
		}
		for some := range slices.Chunk(dead, background.PageRows) {
			find := func(v *storage.View) ([]rows.StoredTask, error) { return rows.DeadBySeq(v, t.UID(), some) }
			if err := t.remove(ctx, &partition.Trim{Keep: cut.Keep}, find); err != nil {
				return err
			}
		}
		return nil
	})
	return oldest, err
}

func (t *trimmer) remove(ctx context.Context, r *partition.Trim, find func(*storage.View) ([]rows.StoredTask, error)) error {
	_, err := background.Lookup(ctx, t.Partition, find, func(tasks []rows.StoredTask, look uint64) partition.AnyRequest {
		if r.Look, r.Tasks = look, tasks; len(tasks) == 0 {
			return nil
		}
		return r
	})
	return err
}
