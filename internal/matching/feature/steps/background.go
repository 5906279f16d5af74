package steps

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/steps/journal"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// FireTimers returns the job FireJournalTimers.
func (svc *Service) FireTimers(p background.Partition) background.Round {
	return func(ctx context.Context, _ *uint64) (idle bool, err error) {
		// The partition starts the job again for as long as something is due.
		return true, svc.WithPage(ctx, func() error { return svc.fireDueTimers(ctx, p) })
	}
}

// fireDueTimers deals with a page of the timers that are due.
func (svc *Service) fireDueTimers(ctx context.Context, p background.Partition) error {
	review := &partition.ReviewJournalTimers{}
	if err := p.Request(review); err != nil {
		return err
	}
	var seqs []uint64
	var next int64
	now := p.Time()
	due, err := background.View(ctx, p, func(v *storage.View) (due []*rows.JournalTimer, err error) {
		seqs = nil
		next = 0
		err = rows.Each(v, p.UID(), &rows.JournalTimer{At: review.First}, &rows.JournalTimer{At: rows.Never}, func(c *rows.JournalTimer) bool {
			// A second timer of a task has to see what the first has done.
			if c.At > now || len(due) == background.PageRows || slices.Contains(seqs, c.Seq) {
				next = c.At
				return false
			}
			due, seqs = append(due, c), append(seqs, c.Seq)
			return true
		})
		return due, err
	})
	if err != nil {
		return err
	}
	_, err = svc.edit(ctx, p, seqs, func(pl *plan) error {
		for _, c := range due {
			pl.NextJournalTimer = &c.At
			if pl.full() {
				return nil
			}
			f, err := rows.FindDeferred(pl.View, pl.UID, c.Seq)
			r := journal.Open(pl.Site, &f)
			r.Do(c)
			if err = cmp.Or(err, pl.add(r)); err != nil {
				return err
			}
		}
		pl.NextJournalTimer = &next
		return nil
	})
	return err
}

// ReceiveReports records what has become of children.
func (svc *Service) ReceiveReports(ctx context.Context, p background.Partition, all []rows.Report) error {
	byCaller := map[uint64][]*rows.Report{}
	for i := range all {
		seq := all[i].Caller.Seq
		byCaller[seq] = append(byCaller[seq], &all[i])
	}
	for len(byCaller) > 0 {
		seqs := slices.Sorted(maps.Keys(byCaller))
		edits, err := svc.edit(ctx, p, seqs, func(pl *plan) (err error) {
			for i := 0; i < len(seqs) && !pl.full() && err == nil; i++ {
				err = pl.report(byCaller[seqs[i]])
			}
			return err
		})
		if err != nil {
			return err
		}
		// The reports to a task that has changed meanwhile, or did not fit into the write, stay for the next round.
		for _, e := range edits {
			if !e.Task.Changed {
				delete(byCaller, e.Task.Seq)
			}
		}
	}
	return nil
}

// report plans the reports to the task with one sequence number. Some may be meant for a task of a queue that was deleted.
func (pl *plan) report(reports []*rows.Report) error {
	seq := reports[0].Caller.Seq
	for _, report := range reports {
		f, ok, err := rows.FindTask(pl.View, pl.UID, report.Caller.ID)
		if err != nil {
			return err
		}
		if ok && f.Seq == seq {
			r := journal.Open(pl.Site, &f)
			for _, report := range reports {
				r.Report(report)
			}
			return pl.add(r)
		}
	}
	// The caller no longer exists. An empty edit lets its reports count as handled.
	pl.Edits = append(pl.Edits, &rows.JournalEdit{Task: rows.StoredTask{Seq: seq}})
	return nil
}
