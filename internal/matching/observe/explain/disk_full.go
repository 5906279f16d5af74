package explain

import (
	"slices"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/finding"
	"github.com/switchyard-dev/switchyard/internal/diagnose/lag"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
)

// judge explains a queue from its state and from the disks of its partitions.
func (x *Explainer) judge(row *v1.StoredQueue, s *lag.State, minutes []lag.Minute, o lag.Options) lag.Explanation {
	e := lag.Explain(*s, minutes, o)
	for n := range queuerow.CountsOf(row).GetRead() {
		if x.queues.DiskFull(routing.Root(row.GetNamespace(), row.GetName()).Sibling(n)) {
			reportFullDisk(s, &e)
			break
		}
	}
	return e
}

// reportFullDisk adds the finding. It is the cause if workers wait beside ready tasks, and no setting explains that.
func reportFullDisk(s *lag.State, e *lag.Explanation) {
	full := finding.Finding{Cause: finding.DiskFull}
	settings := []lag.Cause{lag.Paused, lag.BackingOff, lag.RateLimit, lag.ConcurrencyLimit, lag.NoWorkerOfKind}
	if !s.Waiting() || s.Free == 0 || slices.Contains(settings, e.Cause) {
		e.Findings = append(e.Findings, full)
		return
	}
	e.Cause = lag.Blocked
	e.Findings[0] = full
	e.DoneIn = 0
	e.Futile = true
	e.Wanted = min(e.Wanted, s.Workers)
}
