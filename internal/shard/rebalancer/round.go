package rebalancer

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard"
)

// round looks once, and moves what has to be moved. It returns how long to wait for the next look.
func (r *Rebalancer) round(ctx context.Context, changed <-chan struct{}) time.Duration {
	here, where := r.here()
	if !here {
		r.failures, r.othersMoveSince = 0, time.Time{}
		reason := "the master of replica set " + where + " runs the rebalancer"
		if where == r.o.ReplicaSet {
			reason = "the rebalancer runs on the master of this replica set, which is another node"
		}
		r.setIdle(false, where, reason)
		return r.o.Idle
	}
	sets, err := r.o.Store.Sets(ctx)
	if err != nil {
		return r.lastError(ctx, "cannot query the replica sets: "+err.Error())
	}
	r.metrics.rounds.Inc()
	target, wait, ok := r.judge(ctx, sets)
	if !ok {
		return wait
	}
	// Work starts only above the threshold, but then goes on to the exact target. Otherwise every few
	// writes could push the cluster over the threshold again.
	imbalance := Imbalance(sets, target)
	r.metrics.imbalance.Set(imbalance)
	if imbalance <= r.settings.Load().threshold && !(r.seeksTarget() && imbalance > 0) {
		target = nil
	}
	// Busy queues come first, so that a new replica set takes its share of the load before it is filled.
	if r.spreadQueues(ctx, changed, sets, target) {
		return 0
	}
	if target == nil {
		r.failures = 0
		r.balanced(sets, imbalance)
		return r.o.Idle
	}
	return r.move(ctx, changed, sets, target)
}

// judge decides whether buckets may be moved now; if not, how long to wait for the next look.
func (r *Rebalancer) judge(ctx context.Context, sets []Set) (target []int, wait time.Duration, ok bool) {
	known := r.o.Store.Known()
	off := slices.ContainsFunc(sets, func(s Set) bool { return s.Off })
	r.setOn(!off)
	if off {
		r.setIdle(true, r.o.ReplicaSet, "it was turned off")
		return nil, r.o.Idle, false
	}
	// Without an answer from every set it is unknown how many buckets there are to share out. A plan for
	// the others alone would have to be undone later.
	owned, moving := 0, 0
	for i := range sets {
		s := &sets[i]
		if s.Err != nil {
			return nil, r.lastError(ctx, fmt.Sprintf("replica set %s does not answer: %v", s.Name, s.Err)), false
		}
		owned += s.Owned()
		moving += s.moving()
	}
	for _, name := range known {
		if !slices.ContainsFunc(sets, func(s Set) bool { return s.Name == name }) {
			return nil, r.lastError(ctx, fmt.Sprintf("replica set %s was not queried", name)), false
		}
	}
	// These moves are an operator's, or those of a rebalancer that stopped. They change the plan, so it
	// waits for them, but not for moves that make no progress.
	if moving > 0 {
		now := time.Now()
		if r.othersMoveSince.IsZero() {
			r.othersMoveSince = now
		}
		if now.Sub(r.othersMoveSince) < timeout {
			r.setWaiting(fmt.Sprintf("%d buckets are already moving", moving))
			return nil, othersMoveWait, false
		}
	} else {
		r.othersMoveSince = time.Time{}
	}
	if count := int(r.o.BucketCount()); owned != count {
		// The sets were not asked at the very same moment, so this passes if something moves.
		if r.failures < 3 {
			r.setWaiting(fmt.Sprintf("%d of %d buckets are owned", owned, count))
			return nil, r.backoff(), false
		}
		return nil, r.lastError(ctx, fmt.Sprintf("the replica sets own %d buckets, but there are %d; to find the cause, run: switchyard shard check",
			owned, count)), false
	}
	target, err := Target(sets)
	if err != nil {
		return nil, r.lastError(ctx, err.Error()), false
	}
	return target, 0, true
}

// move carries out one plan, and returns how long to wait for the next look.
func (r *Rebalancer) move(ctx context.Context, changed <-chan struct{}, sets []Set, target []int) time.Duration {
	flows := Flows(sets, target)
	want := 0
	for _, f := range flows {
		want += f.Count
	}
	r.begin(sets, want, true)
	routes, planErr := r.plan(ctx, flows, sets)
	moved, moveErr := r.carryOut(ctx, changed, newSchedule(r.settings.Load().limits, routes))
	if ctx.Err() != nil {
		return r.o.Idle
	}
	err := errors.Join(planErr, moveErr)
	switch {
	case err == nil && (moved > 0 || len(routes) > 0):
		r.failures = 0
		return 0
	case err == nil:
		return r.lastError(ctx, fmt.Sprintf("%d buckets should move, but their replica sets have none that can be sent", want))
	case moved > 0:
		r.failures = 0
	}
	if passing(err) {
		r.setWaiting(err.Error())
		return r.backoff()
	}
	return r.lastError(ctx, err.Error())
}

// plan asks every source what it can move and chooses.
func (r *Rebalancer) plan(ctx context.Context, flows []Flow, sets []Set) (routes []Route, err error) {
	busy := r.load.Load().Buckets()
	for i := range sets {
		s := &sets[i]
		var from []Flow
		for _, f := range flows {
			if f.Source == s.Name {
				from = append(from, f)
			}
		}
		if len(from) == 0 {
			continue
		}
		movable, e := r.movable(ctx, s)
		if e != nil {
			err = errors.Join(err, e)
			continue
		}
		routes = append(routes, MakePlan(from, preferIdle(from, movable, busy))...)
	}
	return routes, err
}

// movable returns the buckets that a replica set can send. Those of unknown size get the average.
func (r *Rebalancer) movable(ctx context.Context, s *Set) ([]Bucket, error) {
	movable, err := r.o.Store.Movable(ctx, s.Name)
	if err != nil {
		return nil, fmt.Errorf("cannot list the buckets of replica set %s: %w", s.Name, err)
	}
	movable = slices.Clone(movable)
	for i := range movable {
		if movable[i].Bytes < 0 {
			movable[i].Bytes = s.Bytes / int64(max(s.Owned(), 1))
		}
	}
	return movable, nil
}

// outcome of a batch.
type outcome struct {
	batch batch
	moved int
	err   error
}

// send sends a batch, and rests when others need the source too. unthrottled ends a rest.
func (r *Rebalancer) send(ctx context.Context, b batch, unthrottled <-chan struct{}) outcome {
	began := time.Now()
	sent, err := r.o.Store.Send(ctx, b.route.Source, b.route.Destination, b.buckets)
	r.progress(sent.Moved, err)
	if rest := r.settings.Load().limits.rest(time.Since(began), sent.Served); err == nil && rest > 0 {
		t := time.NewTimer(rest)
		defer t.Stop()
		select {
		case <-t.C:
		case <-unthrottled:
		case <-ctx.Done():
		}
	}
	return outcome{b, sent.Moved, err}
}

// carryOut sends the batches of a schedule until all are done, or something has changed and those
// under way are.
func (r *Rebalancer) carryOut(ctx context.Context, changed <-chan struct{}, s *schedule) (moved int, err error) {
	done := make(chan outcome)
	unthrottled := make(chan struct{})
	stopped := false
	stop := func() {
		if !stopped {
			stopped = true
			close(unthrottled)
		}
	}
	for {
		s.limits = r.settings.Load().limits // operators lower them because of the plan in progress
		for !stopped {
			b, ok := s.next()
			if !ok {
				break
			}
			go func() { done <- r.send(ctx, b, unthrottled) }()
		}
		if s.underway == 0 {
			return moved, err
		}
		if s.waiting == 0 {
			stop() // nobody waits for a rest to end
		}
		select {
		case o := <-done:
			s.done(o.batch, o.err != nil)
			moved += o.moved
			if o.err != nil {
				err = errors.Join(err, fmt.Errorf("%s to %s: %w", o.batch.route.Source, o.batch.route.Destination, o.err))
			}
			if here, _ := r.here(); !here {
				stop()
			}
		case <-changed:
			changed = nil
			stop()
		case <-ctx.Done():
			// Send ends soon.
			o := <-done
			s.done(o.batch, true)
			stop()
		}
	}
}

// passing reports whether err is what happens to a move when something else is done with the bucket or
// set at the same time.
func passing(err error) bool {
	for _, code := range [...]shard.Code{shard.TransferIsInProgress, shard.BucketIsPinned, shard.WrongBucket, shard.ReplicaSetIsLocked,
		shard.StorageIsReferenced, shard.TooManyReceiving, shard.TransferIsOver, shard.NonMaster, shard.SplitIsInProgress} {
		if errors.Is(err, code) {
			return true
		}
	}
	return false
}

// lastError reports why nothing can be done at the moment, loudly when it is news, and returns the wait.
func (r *Rebalancer) lastError(ctx context.Context, reason string) time.Duration {
	if ctx.Err() != nil {
		return r.o.Idle
	}
	r.setWaiting(reason)
	r.metrics.failures.Inc()
	if r.said != reason {
		r.said = reason
		r.log.LogAttrs(ctx, slog.LevelWarn, "rebalancing is waiting", slog.String("reason", reason))
	}
	return r.backoff()
}

func percent(v float64) string {
	if math.IsInf(v, 1) {
		return "all"
	}
	return fmt.Sprintf("%.3g %%", v)
}
