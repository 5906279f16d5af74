package queues

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// No counter is kept for each fairness key, because there can be as many keys as tasks. A count reads the tasks instead.
const (
	// FairnessCountBytes is about the most memory that a count needs.
	FairnessCountBytes = 1 << 20
	// A count stops after so many tasks, different keys, or time.
	fairnessTasks = 20_000
	fairnessKeys  = 2_000
	fairnessTime  = 500 * time.Millisecond
	// A step reads at most so many tasks and bytes.
	fairnessStep      = 500
	fairnessStepBytes = 128 << 10
	listedFairness    = 20
)

// countFairnessKeys counts the ready tasks of some partitions by fairness key. The partitions take turns, and each is
// read from its end: the keys take turns at the front of a backlog, and only those with many tasks reach its end.
func (q *Queues) countFairnessKeys(ctx context.Context, ids []routing.Partition) (*v1.FairnessKeyCounts, error) {
	type turn struct {
		partition routing.Partition
		Scan
	}
	ready := &v1.TaskFilter{States: []v1.TaskState{v1.TaskState_TASK_STATE_READY}}
	step := min(max(fairnessTasks/max(len(ids), 1), 1), fairnessStep)
	var turns []turn
	for _, id := range ids {
		turns = append(turns, turn{id, Scan{Filter: ready, Reverse: true, Tasks: step, Bytes: fairnessStepBytes}})
	}
	counts, byKey := &v1.FairnessKeyCounts{}, map[string]int64{}
	for start := time.Now(); len(turns) > 0; turns = turns[1:] {
		if counts.StoppedEarly = counts.Counted >= fairnessTasks || len(byKey) >= fairnessKeys || time.Since(start) >= fairnessTime; counts.StoppedEarly {
			break
		}
		t, began := turns[0], time.Now()
		page, err := q.ScanPartition(ctx, t.partition, t.Scan)
		if err != nil {
			return nil, err
		}
		for i := range page.Tasks {
			// The key may be a part of the page, all of which it would keep in memory.
			byKey[strings.Clone(page.Tasks[i].Body.FairKey)]++
		}
		counts.Counted += int64(len(page.Tasks))
		if t.From = page.Next; !page.Done {
			turns = append(turns, t)
			pace.Sleep(ctx, min(q.searches.rest(began, time.Now()), fairnessTime-time.Since(start)))
		}
	}
	for key, n := range byKey {
		counts.Top = append(counts.Top, &v1.FairnessKeyCounts_Count{Key: validText(key), Ready: n})
	}
	slices.SortFunc(counts.Top, func(a, b *v1.FairnessKeyCounts_Count) int {
		return cmp.Or(cmp.Compare(b.Ready, a.Ready), strings.Compare(a.Key, b.Key))
	})
	counts.Top = slices.Clone(counts.Top[:min(len(counts.Top), listedFairness)])
	return counts, nil
}
