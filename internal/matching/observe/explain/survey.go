package explain

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/observe/forecast"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

const (
	// SurveyRows is how many rows of each kind are read in the partition of the task. In other partitions only the shares
	// of the streams matter, so otherRows are enough.
	SurveyRows = 10_000
	otherRows  = 2000
	// surveyedPartitions limits the partitions whose backlogs are read. The others are only counted.
	surveyedPartitions = 8
)

func newScene(row *v1.StoredQueue) *forecast.Scene {
	return &forecast.Scene{Limits: Limits(row), Queue: row.GetName()}
}

// surveyOthers adds all partitions but one to a scene.
func (x *Explainer) surveyOthers(ctx context.Context, row *v1.StoredQueue, sc *forecast.Scene, but int32) error {
	var others []int32
	for n := range queuerow.CountsOf(row).GetRead() {
		if n != but {
			others = append(others, n)
		}
	}
	ask := func(numbers []int32, rows int32, got func(i int32, s *forecast.Survey)) error {
		var mu sync.Mutex
		return x.queues.Each(ctx, int32(len(numbers)), func(ctx context.Context, i int32) error {
			req := &v1.SurveyPartitionRequest{Namespace: row.GetNamespace(), Queue: row.GetName(), Partition: numbers[i], Kind: sc.Kind, Rows: rows}
			return x.queues.CallOwner(ctx, routing.Root(req.Namespace, req.Queue).Sibling(req.Partition), func(peer v1.MatchingServiceServer) error {
				s, err := askSurvey(ctx, peer, req)
				if err == nil {
					mu.Lock()
					defer mu.Unlock()
					got(i, s)
				}
				return err
			})
		})
	}
	// If there are many partitions, only those with the most tasks are read. Finding them takes a first round.
	many := len(others) > surveyedPartitions
	if many {
		waiting := map[int32]int64{}
		err := ask(others, 0, func(i int32, s *forecast.Survey) {
			waiting[others[i]] = s.Waiting
			sc.Count(s)
		})
		if err != nil {
			return err
		}
		slices.SortStableFunc(others, func(a, b int32) int { return cmp.Compare(waiting[b], waiting[a]) })
		others = others[:surveyedPartitions]
	}
	surveys := make([]*forecast.Survey, len(others))
	if err := ask(others, otherRows, func(i int32, s *forecast.Survey) { surveys[i] = s }); err != nil {
		return err
	}
	for _, s := range surveys {
		if !many {
			sc.Count(s)
		}
		sc.Include(s)
	}
	return nil
}

func askSurvey(ctx context.Context, peer v1.MatchingServiceServer, req *v1.SurveyPartitionRequest) (*forecast.Survey, error) {
	resp, err := peer.SurveyPartition(ctx, req)
	if err != nil {
		return nil, err
	}
	s := &forecast.Survey{}
	if err := json.Unmarshal(resp.GetSurvey(), s); err != nil || !s.Valid() {
		return nil, reason.New(codes.Internal, reason.Internal, nil, "the summary of partition %d cannot be read; do all nodes run the same version?", req.GetPartition())
	}
	return s, nil
}

// Limits returns the settings of a queue that a forecast depends on.
func Limits(row *v1.StoredQueue) forecast.Limits {
	l := forecast.Limits{Paused: row.GetPaused(), Partitions: int(queuerow.CountsOf(row).GetRead())}
	c := row.GetConfig()
	if c == nil {
		return l
	}
	l.Rate, l.FairnessRate, l.Concurrency, l.KeyConcurrency = c.RateLimit, c.KeyRateLimit, c.Concurrency, c.KeyConcurrency
	l.Ordered, l.SkipDead = c.Ordered, c.SkipDead
	l.FairnessRates, l.Weights, l.KeyOverrides = map[string]float64{}, map[string]float64{}, map[string]int32{}
	for _, k := range c.FairnessKeys {
		if k.RateLimit != nil {
			l.FairnessRates[k.Key] = *k.RateLimit
		}
		if k.Weight > 0 {
			l.Weights[k.Key] = k.Weight
		}
	}
	for _, o := range c.KeyOverrides {
		if o.Concurrency != nil {
			l.KeyOverrides[o.Key] = *o.Concurrency
		}
	}
	return l
}
