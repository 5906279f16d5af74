package fanout

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/feature/history/kindstats"
	"github.com/switchyard-dev/switchyard/internal/matching/protocol/convert"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/views"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
)

const (
	// statsPage is how many rows of statistics one view reads.
	statsPage = 4096
	// queueKinds is how many kinds of a queue are listed by name, and statsPoints how many points a response has.
	queueKinds  = 100
	statsPoints = 20_000 // Package method reserves memory for that many.
)

// EachKindHours calls fn with the statistics of a partition from an hour on, a page at a time.
func (q *Queues) EachKindHours(ctx context.Context, id routing.Partition, hour int64, fn func([]rows.KindHour) error) error {
	type page struct {
		rows []rows.KindHour
		next *rows.KindHour
	}
	for from := (&rows.KindHour{Hour: max(hour, 0)}); from != nil; {
		p, err := views.Stored(ctx, q, id, func(v *storage.View, uid uint64) (p page, err error) {
			p.rows, p.next, err = rows.ReadKindHours(v, uid, *from, rows.KindHour{Hour: math.MaxUint32}, statsPage)
			return p, err
		})
		if err == nil {
			err = fn(p.rows)
		}
		if err != nil {
			return err
		}
		from = p.next
	}
	return nil
}

// rankedKind is a kind with the factor of its largest change, or 0.
type rankedKind struct {
	*v1.KindStats
	factor float64
}

func compareKinds(a, b rankedKind) int {
	return cmp.Or(cmp.Compare(b.factor, a.factor), cmp.Compare(b.Total.Runs, a.Total.Runs), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind))
}

// ListKindStats ranks the kinds of one queue or of all; see QueueService. The frontend has filled in the defaults.
func (q *Queues) ListKindStats(ctx context.Context, req *v1.ListKindStatsRequest) (*v1.ListKindStatsResponse, error) {
	queues, more, err := q.namedOrReadable(ctx, req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	end := rows.HourOf(q.now()) + 1
	first := end - int64(req.GetHours())
	resp := &v1.ListKindStatsResponse{Start: convert.Timestamp(first * int64(time.Hour)), End: convert.Timestamp(end * int64(time.Hour)), StepHours: req.GetStepHours(), MoreQueues: more}
	limit := int(min(req.GetLimit(), statsPoints*req.GetStepHours()/req.GetHours()))
	var ranked []rankedKind
	for _, row := range queues {
		kinds, err := q.readKinds(ctx, row, req, first)
		if err != nil {
			return nil, err
		}
		for name, series := range kinds {
			kind := rankKind(series, first, int(req.GetStepHours()))
			kind.Queue = row.GetName()
			kind.Kind = convert.ValidText(name)
			at, _ := slices.BinarySearchFunc(ranked, kind, compareKinds)
			ranked = slices.Insert(ranked, at, kind)
			if len(ranked) > limit {
				ranked = ranked[:limit]
				resp.MoreKinds++
			}
		}
	}
	for _, kind := range ranked {
		resp.Kinds = append(resp.Kinds, kind.KindStats)
	}
	return resp, nil
}

// readKinds sums the partitions of a queue.
func (q *Queues) readKinds(ctx context.Context, row *v1.StoredQueue, req *v1.ListKindStatsRequest, first int64) (map[string]kindstats.Series, error) {
	kinds := map[string]kindstats.Series{}
	add := func(page []rows.KindHour) error {
		for _, h := range page {
			if h.Hour-first >= int64(req.GetHours()) || (req.GetKind() != "" && h.Kind != req.GetKind()) {
				continue
			}
			named := len(kinds) - min(len(kinds[""]), 1)
			if kinds[h.Kind] == nil && named >= queueKinds {
				h.Kind = ""
			}
			if kinds[h.Kind] == nil {
				kinds[h.Kind] = make(kindstats.Series, req.GetHours())
			}
			kinds[h.Kind][h.Hour-first].Add(h.KindCounts)
		}
		return nil
	}
	root := routing.Root(row.GetNamespace(), row.GetName())
	// A retired partition keeps its rows for a moment after the root has copied them.
	for n := range queuerow.KnownPartitions(row) {
		if err := q.EachKindHours(ctx, root.Sibling(n), first, add); err != nil {
			return nil, err
		}
	}
	return kinds, nil
}

func rankKind(series kindstats.Series, first int64, step int) rankedKind {
	kind := rankedKind{KindStats: &v1.KindStats{Total: periodProto(first, series.Sum())}}
	for i := 0; i < len(series); i += step {
		if sum := series[i:min(i+step, len(series))].Sum(); sum != (rows.KindCounts{}) {
			kind.Points = append(kind.Points, periodProto(first+int64(i), sum))
		}
	}
	describe := func(c *kindstats.Change) *v1.KindChange {
		if c == nil {
			return nil
		}
		kind.factor = max(kind.factor, c.Factor)
		return &v1.KindChange{Before: periodProto(first, c.Before), After: periodProto(first+int64(c.At), c.After)}
	}
	kind.Slower = describe(series.Slower())
	kind.FailsMore = describe(series.FailsMore())
	return kind
}

func periodProto(hour int64, c rows.KindCounts) *v1.KindPeriod {
	duration := func(micros int64) *durationpb.Duration {
		return durationpb.New(time.Duration(micros) * time.Microsecond)
	}
	runs := max(c.Runs, 1)
	return &v1.KindPeriod{Start: convert.Timestamp(hour * int64(time.Hour)), Runs: c.Runs, Completed: c.Completed, Failed: c.Failed, Dead: c.Dead,
		MeanRunTime: duration(c.RunTime / runs), LongestRunTime: duration(c.LongestRun), MeanWait: duration(c.WaitTime / runs), LongestWait: duration(c.LongestWait)}
}
