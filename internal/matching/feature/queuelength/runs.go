package queuelength

import (
	"context"

	"github.com/switchyard-dev/switchyard/internal/matching/feature/queuelength/lengthrules"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

// With partition.Bounds.OnlyRuns, the other dead tasks are on their way to a dead-letter queue. They neither count nor are removed.

func (t *trimmer) onlyRuns() bool { return t.dead && t.Settings().Bounds.OnlyRuns }

// deadRuns returns those among the tasks that have been dead longest. It looks far enough to find more than the limit allows.
func (t *trimmer) deadRuns(v rows.View, m *rows.Meta) ([]rows.DeadSince, error) {
	return rows.DeadRuns(v, m.UID, int(min(t.Settings().Bounds.DeadCount, m.Counts.Dead)+background.MaxLongestDead))
}

func (t *trimmer) stockOfRuns(v rows.View, m *rows.Meta) (lengthrules.Stock, error) {
	runs, err := t.deadRuns(v, m)
	s := lengthrules.Stock{Tasks: int64(len(runs))}
	for _, run := range runs {
		s.Oldest = append(s.Oldest, run.At)
	}
	return s, err
}

// cutRuns is a round of byCount. The counts include other tasks, so only a scan tells whether there are too many runs.
func (t *trimmer) cutRuns(ctx context.Context, counts map[int32]rows.Meta, limit int64) (idle bool, err error) {
	cuts, err := t.cutAll(ctx, counts, limit, 0)
	if err != nil {
		return false, err
	}
	_, err = t.rest(ctx)
	return cuts == 0, err
}
