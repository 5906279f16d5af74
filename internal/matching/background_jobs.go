package matching

import (
	"context"
	"errors"
	"time"

	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// What a partition does without a caller: its jobs, and being loaded for its alarm.

const (
	// jobPause is the longest pause after a round of a background job has failed.
	jobPause = 2 * time.Second
	// stuckAfter is how long a background job fails before operators are told. A change of owner takes less.
	stuckAfter = 30 * time.Second
	// pagesAtOnce bounds how many jobs of a node have a page of rows in memory.
	pagesAtOnce = 64
	// pageRows and pageBytes bound such a page.
	pageRows, pageBytes = 500, 1 << 20
)

// round does a part of a background job. It reads the rows from the sequence number *from on, which it may advance, and
// reports whether there were none.
type round func(ctx context.Context, from *uint64) (idle bool, err error)

// errLater ends a round that has to wait for something that is no fault.
var errLater = errors.New("matching: not yet")

func (o *runner) startJob(job partition.Job) {
	var next round
	ended := func() {}
	switch job.Kind {
	case partition.SendMessages:
		next = (&outboxRelay{runner: o, lane: job.Lane}).round
	case partition.TrimWaiting, partition.TrimDead:
		next = (&trimmer{runner: o, dead: job.Kind == partition.TrimDead}).byCount
	case partition.ExpireDead:
		next = (&trimmer{runner: o, dead: true}).byAge
	case partition.SweepReceipts:
		next = o.sweepReceipts
	case partition.MoveDead:
		next = o.moveDead
	case partition.FollowUp:
		next = (&follower{runner: o}).round
	case partition.RunOperation:
		run := &operationRun{runner: o, operation: job.Operation}
		next, ended = run.round, run.close
	}
	o.engine.background(func(context.Context) {
		defer ended()
		o.runJob(o.offers, job, next)
	})
}

// runJob runs rounds until there is nothing left to do, or the partition leaves memory.
func (o *runner) runJob(ctx context.Context, job partition.Job, next round) {
	e := o.engine
	pause := pace.Jittered(firstRetry, jobPause)
	from, idle := uint64(partition.NoNews), false
	succeeded, stuck := e.monotonic(), false
	setStuck := func(now bool) {
		if now && !stuck {
			e.metrics.stuck.Inc()
		} else if stuck && !now {
			e.metrics.stuck.Dec()
		}
		stuck = now
	}
	defer setStuck(false)
	for {
		in := &partition.CheckIn{Job: job, Idle: idle}
		if o.request(in) != nil || in.Ended {
			return
		}
		from = min(from, in.From)
		err := e.Guarded(func() (err error) {
			idle, err = next(ctx, &from)
			return err
		})
		if err == nil || err == errLater {
			succeeded = e.monotonic()
			setStuck(false)
		} else if !stuck && ctx.Err() == nil && e.monotonic()-succeeded > int64(stuckAfter) {
			setStuck(true)
			e.log.Warn("a partition cannot pass on or remove tasks or messages, and keeps trying", "partition", o.id.String(), "err", err)
		}
		if err == nil {
			pause.Reset()
		} else if idle = false; !pause.Sleep(ctx) {
			return
		}
	}
}

// request is like do, but the request does not count as use, and is not refused because of load. So after an error
// the partition is leaving memory, and no caller has to go on without knowing the outcome.
func (o *runner) request(r partition.AnyRequest) error {
	expect(r)
	o.mu.Lock()
	if o.stopped {
		o.mu.Unlock()
		return errUnloaded
	}
	o.calls = append(o.calls, r)
	o.mu.Unlock()
	o.ring()
	<-answerOf(r) // bounded by the timeout of a write
	return r.Base().Err
}

// withPage runs fn when the node has room for another page of rows.
func (e *Engine) withPage(ctx context.Context, fn func() error) error {
	return withSemaphore(ctx, e.pages, fn)
}

// withSemaphore runs fn while it holds a place in sem. Unlike with a mutex, the caller can stop waiting.
func withSemaphore(ctx context.Context, sem chan struct{}, fn func() error) error {
	select {
	case sem <- struct{}{}:
		defer func() { <-sem }()
		return fn()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// wakeUp loads a partition whose alarm has rung.
func (e *Engine) wakeUp(ctx context.Context, id routing.Partition) error {
	_, err := e.runner(ctx, id, loadUse)
	if givenUp(err, id) {
		// Only the root deletes what is left of the partition. In an idle queue, the alarm would ring for ever.
		e.LoadPartitions(ctx, []routing.Partition{id.Sibling(0)})
	}
	if !noSuchPartition(err, id) {
		return err
	}
	return nil
}

// noSuchPartition reports whether an error says that a partition or its queue does not exist.
func noSuchPartition(err error, id routing.Partition) bool {
	return reason.Of(err) == reason.QueueNotFound || givenUp(err, id)
}

// dueSoon reports whether unloading the partition is pointless, because its alarm is about to ring.
func (o *runner) dueSoon() bool {
	at := o.dueAt.Load()
	return at != 0 && at < o.engine.now()+int64(time.Second)
}
