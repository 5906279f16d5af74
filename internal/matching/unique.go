package matching

import (
	"context"
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/unique"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

// ruleOf returns what an add does to a task with the same unique value, or nil if it has no such value.
func ruleOf(s *v1.TaskSpec) *unique.Rule {
	u := s.GetUnique()
	if u == nil {
		return nil
	}
	switch u.GetMode() {
	case v1.Unique_MODE_REPLACE:
		return &unique.Rule{Mode: unique.Replace}
	case v1.Unique_MODE_DEBOUNCE:
		return &unique.Rule{Mode: unique.Debounce, Quiet: u.GetDebounce().AsDuration(), MaxDelay: u.GetMaxDelay().AsDuration()}
	case v1.Unique_MODE_RUN_AGAIN:
		return &unique.Rule{Mode: unique.RunAgain}
	}
	return &unique.Rule{UntilStarted: u.GetUntilStarted(), Window: u.GetWindow().AsDuration()}
}

// recallAnswers gives repeated adds the sequence numbers and originals that a partition gave their first tries, which
// must be durable.
func (e *Engine) recallAnswers(ctx context.Context, id routing.Partition, items []partition.AddItem) error {
	repeated := func(it partition.AddItem) bool { return it.Result == partition.AlreadyAdded && it.Ties != nil }
	if !slices.ContainsFunc(items, repeated) {
		return nil
	}
	found, err := viewStored(ctx, e, id, func(v *storage.View, uid uint64) (found []rows.IDRow, err error) {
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
			items[i].Ties.Sequence = row.Sequence
		}
	}
	return err
}
