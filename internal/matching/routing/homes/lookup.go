package homes

import (
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// LookUpIDs finds out which undecided ids the store knows.
func (svc *Service) LookUpIDs(ctx context.Context, r *runner.Runner, a *partition.Add) error {
	now := r.Settings().At(svc.Early())
	known, err := background.View(ctx, r, func(v *storage.View) ([]bool, error) {
		ahead := rows.ReadAhead(v, len(a.Items), func(v rows.View, i int) {
			if it := &a.Items[i]; it.Result == partition.NeedsLookup {
				_, _ = storedID(v, r.UID(), it.ID, it.LookupTime(now))
			}
		})
		known := make([]bool, len(a.Items))
		for i := range a.Items {
			if a.Items[i].Result != partition.NeedsLookup {
				continue
			}
			var err error
			if known[i], err = storedID(ahead, r.UID(), a.Items[i].ID, a.Items[i].LookupTime(now)); err != nil {
				return nil, err
			}
		}
		return known, nil
	})
	if err != nil {
		return svc.StoreError(err)
	}
	for i := range a.Items {
		if it := &a.Items[i]; it.Result == partition.NeedsLookup {
			it.Looked, it.Known = true, known[i]
		}
	}
	return nil
}

// storedID reports whether an add with this ID is a duplicate in a partition.
func storedID(v rows.View, uid uint64, id routing.TaskID, now int64) (bool, error) {
	row, ok, err := rows.GetID(v, uid, id)
	if err != nil || !ok {
		return false, err
	}
	return rows.IDKnown(v, uid, id, row, now)
}

// RecallAnswers gives repeated adds the sequence numbers and originals that a partition gave their first tries, which
// must be durable.
func (svc *Service) RecallAnswers(ctx context.Context, id routing.Partition, items []partition.AddItem) error {
	repeated := func(it partition.AddItem) bool { return it.Result == partition.AlreadyAdded && it.Constraints != nil }
	if !slices.ContainsFunc(items, repeated) {
		return nil
	}
	found, err := views.Stored(ctx, svc.Queues, id, func(v *storage.View, uid uint64) (found []rows.IDRow, err error) {
		found = make([]rows.IDRow, len(items))
		for i := 0; i < len(items) && err == nil; i++ {
			if repeated(items[i]) {
				found[i], _, err = rows.GetID(v, uid, items[i].ID)
			}
		}
		return found, err
	})
	for i, row := range found {
		if row.Ending == rows.EndingMerged {
			items[i].Into = &rows.Original{ID: row.Into, Sequence: row.Sequence}
		} else if row.Sequence != 0 {
			items[i].Constraints.Sequence = row.Sequence
		}
	}
	return err
}
