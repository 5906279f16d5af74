package admin

import (
	"context"
	"fmt"
	"strings"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
)

// Phases of a split as a whole.
const (
	phaseSteady    = "steady"
	phaseHeld      = "held"
	phaseSplitting = "splitting"
	phaseSplit     = "split"
)

// countBeforeSplit returns the bucket_count before the split, by what the masters say.
func countBeforeSplit(all []router.SplitStatus) (uint32, error) {
	count := uint32(0)
	for _, st := range all {
		if n := st.Status.GetBucketCount(); st.Master && st.Err == nil && (count == 0 || n < count) {
			count = n
		}
	}
	if count == 0 {
		return 0, &shard.Error{Code: shard.MissingMaster, Reason: "its master does not answer"}
	}
	return count, nil
}

func (s *Service) StartBucketSplit(ctx context.Context, _ *v1.StartBucketSplitRequest) (*v1.StartBucketSplitResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.StartBucketSplitResponse, error) {
		count, err := countBeforeSplit(s.router.SplitStatus(ctx))
		if err != nil {
			return nil, err
		}
		if err := s.router.StartSplit(ctx, count); err != nil {
			return nil, err
		}
		s.journal.changed("The split into %d buckets began", 2*count)
		s.log.Info("started to double bucket_count", "bucket_count", count, "doubled", 2*count)
		return &v1.StartBucketSplitResponse{BucketCount: count, Doubled: 2 * count}, nil
	})
}

func (s *Service) DescribeBucketSplit(ctx context.Context, _ *v1.DescribeBucketSplitRequest) (*v1.DescribeBucketSplitResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.DescribeBucketSplitResponse, error) { return s.describeBucketSplit(ctx) })
}

func (s *Service) describeBucketSplit(ctx context.Context) (*v1.DescribeBucketSplitResponse, error) {
	all := s.router.SplitStatus(ctx)
	count, err := countBeforeSplit(all)
	if err != nil {
		return nil, err
	}
	resp := &v1.DescribeBucketSplitResponse{BucketCount: count, Phase: phaseSteady}
	var waits string
	for _, st := range all {
		p := st.Status
		m := &v1.DescribeBucketSplitResponse_Member{Node: st.Member, ReplicaSet: st.ReplicaSet, Master: st.Master, Phase: p.GetPhase(), Configured: p.GetConfigured(), OldCallers: p.GetOldCallers()}
		if st.Err != nil {
			m.Error = st.Err.Error()
		}
		resp.Members = append(resp.Members, m)
		if err := st.Ready(count, false); err != nil && waits == "" {
			waits = err.Error()
		}
		// The replicas have the same buckets as their master, which would count them again.
		if !st.Master {
			continue
		}
		resp.Buckets += p.GetBuckets()
		resp.Done += p.GetDone()
		resp.Rows += p.GetRows()
		resp.MovedRows += p.GetMovedRows()
		resp.MovedBytes += p.GetMovedBytes()
		resp.MisplacedRows += p.GetMisplacedRows()
		switch p.GetPhase() {
		case phaseHeld:
			if resp.GetPhase() == phaseSteady {
				resp.Phase = phaseHeld
			}
		case phaseSplitting:
			resp.Phase = phaseSplitting
		}
	}
	if resp.GetPhase() == phaseSteady {
		return resp, nil
	}
	for _, n := range s.nodes() {
		if n.BucketCount == count {
			resp.OldNodes = append(resp.OldNodes, n.Name)
		}
	}
	if resp.GetPhase() == phaseSplitting && resp.GetDone() == resp.GetBuckets() && resp.GetDone() > 0 {
		resp.Phase = phaseSplit
	}
	// Only one obstacle is reported: the one that the operator has to remove next.
	switch {
	case resp.GetPhase() == phaseSplit && len(resp.GetOldNodes()) > 0:
		waits = fmt.Sprintf("nodes with bucket_count %d: %s; set it to %d there and restart them one at a time", count, strings.Join(resp.GetOldNodes(), ", "), 2*count)
	case waits == "" && resp.GetMisplacedRows() > 0:
		waits = fmt.Sprintf("%d rows whose hash does not match their bucket", resp.GetMisplacedRows())
	}
	resp.WaitsFor = waits
	return resp, nil
}

func (s *Service) FinishBucketSplit(ctx context.Context, req *v1.FinishBucketSplitRequest) (*v1.FinishBucketSplitResponse, error) {
	return unary(ctx, func(ctx context.Context) (*v1.FinishBucketSplitResponse, error) {
		d, err := s.describeBucketSplit(ctx)
		if err != nil {
			return nil, err
		}
		count := d.GetBucketCount()
		switch {
		case d.GetPhase() == phaseSteady:
			return nil, misconfigured("", "bucket_count is %d and is not being doubled", count)
		case len(d.GetOldNodes()) > 0 && !req.GetForce():
			return nil, &shard.Error{Code: shard.SplitIsInProgress, Reason: "there are still " + d.GetWaitsFor()}
		}
		if err := s.router.FinishSplit(ctx, count, req.GetForce()); err != nil {
			return nil, err
		}
		s.journal.changed("The split into %d buckets was finished", 2*count)
		s.log.Info("finished doubling bucket_count", "bucket_count", 2*count)
		return &v1.FinishBucketSplitResponse{BucketCount: 2 * count}, nil
	})
}
