package worker

import (
	"context"
	"slices"
	"sync"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/errclass"
	"github.com/switchyard-dev/switchyard/internal/client/rpc"
)

// maxProgressText is how much of a text the server keeps.
const maxProgressText = 256

// slotProgress is the latest report of the job on a slot.
type slotProgress struct {
	fraction    float64
	text        string
	set, unsent bool
}

type progressReport struct {
	slot *slot
	job  *Job
	slotProgress
}

func (s *slot) setProgress(job *Job, fraction float64, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.job == job {
		s.progress = slotProgress{fraction, text, true, true}
	}
}

func (r *progressReport) proto() *v1.ReportProgressRequest_Report {
	p := &v1.Progress{Text: api.CutError(r.text, maxProgressText)}
	if r.fraction >= 0 { // and so not NaN, which 0 of 0 gives
		p.Fraction = new(min(r.fraction, 1))
	}
	return &v1.ReportProgressRequest_Report{LeaseToken: r.job.token, Progress: p}
}

// again has a report sent with the next ones, unless its job has ended.
func (r *progressReport) again() {
	r.slot.mu.Lock()
	defer r.slot.mu.Unlock()
	r.slot.progress.unsent = r.slot.progress.unsent || r.slot.job == r.job
}

// sendProgress sends reports in the background. The next ones wait for that, so that they cannot overtake them.
func (s *source) sendProgress(ctx context.Context, wg *sync.WaitGroup, reports []progressReport) {
	if len(reports) == 0 {
		return
	}
	c := s.worker.client
	server := c.PeekFacts()
	if !server.MayHave(rpc.FeatureProgress) {
		return
	}
	s.watch.reporting.Store(true)
	wg.Go(func() {
		defer s.watch.reporting.Store(false)
		ctx, cancel := context.WithTimeout(ctx, rpc.FactsWait)
		defer cancel()
		for part := range slices.Chunk(reports, server.BatchItems(maxResultBatch)) {
			request := &v1.ReportProgressRequest{Namespace: c.Namespace, Queue: s.queue}
			for i := range part {
				request.Reports = append(request.Reports, part[i].proto())
			}
			response, err := c.Tasks.ReportProgress(ctx, request)
			results := response.GetResults()
			for i := range part {
				if errclass.WorthResending(err) || (i < len(results) && errclass.WorthResending(reason.FromItem(results[i].GetError()))) {
					part[i].again()
				}
			}
		}
	})
}
