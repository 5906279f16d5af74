package explain

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
)

// checkedKinds limits the kinds whose workers are looked for, since each takes a round to the partitions.
const checkedKinds = 3

// unhandled returns those of the most frequent refused kinds for which no partition knows a worker. An error only costs a
// finding.
func (x *Explainer) unhandled(ctx context.Context, row *v1.StoredQueue, refused map[string]int64) (all []lag.KindCount) {
	kinds := slices.SortedFunc(maps.Keys(refused), func(a, b string) int { return cmp.Or(cmp.Compare(refused[b], refused[a]), cmp.Compare(a, b)) })
	for _, kind := range kinds[:min(len(kinds), checkedKinds)] {
		var mu sync.Mutex
		sc := newScene(row)
		err := x.eachPartition(ctx, row, func(ctx context.Context, owner v1.MatchingServiceServer, n int32) error {
			survey, err := askSurvey(ctx, owner, &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: n, Kind: kind})
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				sc.Count(survey)
			}
			return err
		})
		if err == nil && sc.Unhandled() {
			all = append(all, lag.KindCount{Kind: kind, Tasks: refused[kind]})
		}
	}
	return all
}
