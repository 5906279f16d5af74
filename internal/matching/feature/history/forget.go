package history

import (
	"cmp"
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/dependencies"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// readersAtOnce bounds the dependents that one round looks up, because the partition makes no plan meanwhile.
const readersAtOnce = 200

// Service serves all partitions of a node.
type Service struct {
	dependencies *dependencies.Service
	trimmed      prometheus.Counter
}

// New returns the service of a node.
func New(n *background.Node, d *dependencies.Service) *Service {
	return &Service{dependencies: d, trimmed: background.Metric(n, prometheus.NewCounter(prometheus.CounterOpts{
		Name: "switchyard_matching_history_trimmed_bytes_total",
		Help: "Bytes of history that were removed before their time, because their queues had reached keep_completed_bytes.",
	}))}
}

// forgetter is the job of one partition.
type forgetter struct {
	background.Partition
	svc     *dependencies.Service
	trimmed prometheus.Counter
}

// Job returns the job ForgetKept.
func (s *Service) Job(p background.Partition) background.Round {
	svc := s.dependencies
	f := &forgetter{Partition: p, svc: svc, trimmed: s.trimmed}
	return func(ctx context.Context, _ *uint64) (idle bool, err error) {
		err = svc.BetweenPlans(ctx, p, func() error { return f.round(ctx) })
		// The partition starts the job again for as long as something is due.
		return true, svc.StoreError(err)
	}
}

// due is a kept task that has to be looked at.
type due struct {
	*rows.Kept
	at    int64 // its place in the index
	hasID bool
	names []rows.NameKey
	// watched says that some dependents have not been told of the completion, and so are no readers yet.
	watched bool
	readers []rows.ResultReader
	// These are read if the task is rows.Unmeasured.
	journalSize, archiveSize int64
}

// page is the first tasks of an index.
type page struct {
	tasks []due
	next  int64 // the time of the entry behind them, or 0
}

// round deals with a page of one index, so that no task is changed twice.
func (f *forgetter) round(ctx context.Context) error {
	review := &partition.ReviewKept{}
	if err := f.Request(review); err != nil {
		return err
	}
	now := f.svc.Early()
	index := nextIndex(review.First, review.Excess > 0)
	found, err := background.View(ctx, f.Partition, func(v *storage.View) (page, error) { return f.read(v, index, review, now) })
	if err != nil {
		return err
	}
	change := &partition.ChangeKept{Next: review.First}
	change.Next[index] = found.next
	for _, t := range found.tasks {
		ended, err := EndedReaders(ctx, f.svc.Queues, f.ID().Namespace, t.readers, now)
		if err != nil {
			return err
		}
		change.Readers = append(change.Readers, t.readers[:ended]...)
		if ended == readersAtOnce {
			change.Next[index] = t.at // It may have more.
			break
		}
		next := t.remainder(index, now, t.watched || ended < len(t.readers))
		change.Changes = append(change.Changes, partition.KeptChange{Old: t.Kept, New: next, HasID: t.hasID, Names: t.names})
	}
	if err := f.Request(change); err != nil {
		return err
	}
	f.trimmed.Add(float64(change.Trimmed))
	return nil
}

// read returns the tasks of an index whose time has come, or that have to make room.
func (f *forgetter) read(v rows.View, index int, review *partition.ReviewKept, now int64) (p page, err error) {
	uid, excess := f.UID(), review.Excess
	if index == rows.ResultIndex {
		excess = 0
	}
	var all []due
	err = rows.EachDue(v, uid, index, review.First[index], func(at int64, seq uint64) bool {
		if len(all) == background.PageRows || at > now && excess == 0 {
			p.next = at
			return false
		}
		all = append(all, due{Kept: &rows.Kept{Seq: seq}, at: at})
		return true
	})
	if err != nil || len(all) == 0 {
		return p, err
	}
	hasWatches, hasReaders, err := f.links(v, all)
	if err != nil {
		return p, err
	}
	v = rows.ReadAhead(v, len(all), func(v rows.View, i int) { _ = (&due{Kept: all[i].Kept}).read(v, uid) })
	readers := 0
	for _, t := range all {
		if t.at > now && excess <= 0 || readers >= readersAtOnce {
			p.next = t.at
			break
		}
		if err := t.read(v, uid); err != nil {
			return p, err
		}
		if t.Kept == nil {
			continue // A repair removes such an entry.
		}
		if index != rows.BodyIndex && t.HasResult() && (hasWatches || hasReaders) {
			if err := t.readLinks(v, uid); err != nil {
				return p, err
			}
		}
		p.tasks = append(p.tasks, t)
		readers += len(t.readers)
		if index == rows.ExtraIndex {
			excess -= t.Sizes().Extra
		} else {
			excess -= t.BodySize
		}
	}
	return p, nil
}

// links reports whether any of the tasks may have watches or readers, which saves two scans for each in most pages.
func (f *forgetter) links(v rows.View, all []due) (watches, readers bool, err error) {
	low, high := all[0].Seq, all[0].Seq
	for _, t := range all {
		low, high = min(low, t.Seq), max(high, t.Seq)
	}
	watches, err = rows.HasWatches(v, f.UID(), low, high+1)
	err = cmp.Or(err, rows.Each(v, f.UID(), &rows.ResultReader{Seq: low}, &rows.ResultReader{Seq: high + 1}, func(*rows.ResultReader) bool {
		readers = true
		return false
	}))
	return watches, readers, err
}

func (t *due) read(v rows.View, uid uint64) (err error) {
	if t.Kept, err = rows.GetKept(v, uid, t.Seq); t.Kept == nil {
		return err
	}
	if t.Retention().Has(rows.Unmeasured) {
		if t.journalSize, t.archiveSize, err = t.Measure(v, uid); err != nil {
			return err
		}
	}
	if t.names, err = t.OwnedNames(v, uid); err != nil {
		return err
	}
	row, ok, err := rows.GetID(v, uid, t.ID)
	t.hasID = ok && row.Seq == t.Seq
	return err
}

func (t *due) readLinks(v rows.View, uid uint64) (err error) {
	if t.watched, err = rows.HasWatches(v, uid, t.Seq, t.Seq+1); err != nil {
		return err
	}
	return rows.Each(v, uid, &rows.ResultReader{Seq: t.Seq}, &rows.ResultReader{Seq: t.Seq + 1}, func(r *rows.ResultReader) bool {
		t.readers = append(t.readers, *r)
		return len(t.readers) < readersAtOnce
	})
}

// EndedReaders returns how many of the first readers have ended. A dead one has not, since it can be redriven.
func EndedReaders(ctx context.Context, store views.Store, namespace string, readers []rows.ResultReader, now int64) (int, error) {
	for i, r := range readers {
		at := routing.Root(namespace, r.Dependent.Queue).Sibling(r.Dependent.Partition)
		found, err := views.Stored(ctx, store, at, func(v *storage.View, uid uint64) (*rows.Found, error) {
			if task, ok, err := rows.FindTask(v, uid, r.Dependent.ID); ok || err != nil {
				return &task, err
			}
			return nil, nil
		})
		if err != nil || found == nil && now-r.Since < addTime || found != nil && !found.Gone {
			return i, err
		}
	}
	return len(readers), nil
}
