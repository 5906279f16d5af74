package worker

import (
	"context"
	"errors"
	"log/slog"
	"time"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/client/wire"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

const (
	// maxKept is how many handlers in Keep give up their slots. Further ones wait in theirs.
	maxKept = 1000
	// lastExtensionTimeout is how long a stopping worker tries to set the end of a lease that it leaves behind.
	lastExtensionTimeout = 3 * time.Second
)

var errLeftToExpire = errors.New("switchyard: the lease was left to expire")

// jobLease implements attempt.Lease.
type jobLease Job

func (j *jobLease) SetTime(d time.Duration) {
	s := j.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	j.lease = d
	s.leaseTime = d
	s.extendAt = time.Time{}
}

func (j *jobLease) MarkUnstarted() { j.unstarted = true }

func (j *jobLease) Keep(d time.Duration) {
	w := j.source.worker
	end := time.Now().Add(d)
	if w.kept.Add(1) <= maxKept {
		j.yieldSlot()
	}
	defer w.kept.Add(-1)
	select {
	case <-time.After(time.Until(end)):
	case <-w.stopping:
		j.expireAt(end)
	}
}

func (j *jobLease) yieldSlot() {
	w := j.source.worker
	s := j.slot
	if s.inGroup {
		w.park(s.groupHost)
		return
	}
	w.park(s)
	if s.resume != nil {
		w.handlers.Go(s.resume)
	}
}

// expireAt makes the last extension of the lease.
func (j *jobLease) expireAt(end time.Time) {
	w := j.source.worker
	c := w.client
	ctx, cancel := context.WithTimeout(w.results.ctx, lastExtensionTimeout)
	defer cancel()
	// An extension that is on its way could overtake this one.
	for j.stopExtending() {
		if !pace.Sleep(ctx, 10*time.Millisecond) {
			break
		}
	}
	err := c.DoUrgently(ctx, "extend the lease of task", j.ID(), func(ctx context.Context, _ bool) error {
		left := max(time.Until(end), shortestLease)
		if server := c.PeekFacts(); server != nil && server.Limits.GetMaxLeaseTime() != nil {
			left = max(left, server.Limits.GetMinLeaseTime().AsDuration())
			left = min(left, server.Limits.GetMaxLeaseTime().AsDuration())
		}
		// An error of the item says that the lease is over, which leaves nothing to do.
		_, err := c.Tasks.ExtendLeases(ctx, &v1.ExtendLeasesRequest{
			Namespace:  c.Namespace,
			Queue:      j.source.queue,
			Extensions: []*v1.ExtendLeasesRequest_Extension{{LeaseToken: j.token, LeaseTime: wire.Duration(left), Last: true}},
		})
		return err
	})
	if err != nil {
		w.log.Write(slog.LevelWarn, "keep", "cannot set the end of a lease; it expires after its lease time", "id", j.ID(), "error", err)
	}
}

// stopExtending keeps the worker from extending or settling the lease, and reports whether an extension is still on its way.
func (j *jobLease) stopExtending() bool {
	s := j.slot
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lost = errLeftToExpire
	return s.extending
}
