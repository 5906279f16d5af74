package router

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/switchyard-dev/switchyard/balance"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// completeRounds is how many times all replica sets must deny having a bucket before the router
// believes it. During a move, each side may answer at a moment when the other one has the bucket.
const completeRounds = 3

// followerPauses is how many times longer than the longest pause of the leader the others wait.
const followerPauses = 16

// next is what to do after a failed try.
type next int

const (
	giveUp  next = iota
	atOnce       // try again immediately, because something was learned
	waitFor      // try again after news about the bucket or its replica set, or after a pause
)

// do repeats a call until it succeeds or its error is not temporary.
func (r *Router) do(ctx context.Context, q *request) ([]byte, error) {
	b := q.bucket
	t := try{seq: r.seqs[b].Load(), set: r.target(q), write: q.mode == CallRW && q.view == nil}
	if t.set != nil {
		if st := t.set.local; st != nil && q.send == nil {
			// This is the usual case on a single node: there is no network, and no
			// member to choose.
			switch {
			case r.askLoosely(ctx, &t, q):
			case q.view != nil:
				t.err = st.View(ctx, b, q.view)
			case q.mode == CallRW:
				t.result, t.err = st.Write(ctx, b, q.fn, q.args)
			default:
				t.result, t.err = st.Read(ctx, b, q.fn, q.args)
			}
			t.member = t.set.master.Load()
		} else {
			r.once(ctx, &t, q)
		}
		if t.err == nil {
			return t.result, nil
		}
	}
	return r.retry(ctx, t, q)
}

// try is one attempt and what it was based on.
type try struct {
	seq         uint32 // number of the news about the bucket before the attempt
	set         *replicaSet
	setSeq      uint64
	member      *member // the last member that was asked; nil if there was none
	result      []byte
	err         error
	write       bool
	unsure      bool  // an attempt to write may have taken effect
	cause       error // the error of the attempt before
	discoveries int   // how often all replica sets have denied having the bucket
	waiter      waiter
}

// retry continues after a first attempt that failed, or that could not be made.
func (r *Router) retry(ctx context.Context, t try, q *request) (result []byte, err error) {
	b := q.bucket
	call := pace.Call{Retrier: r.callRetrier}
	// Every way out passes through sure, so that no later refusal can hide an attempt whose outcome is unknown.
	defer func() { err = t.sure(err); call.End(err) }()
	start := time.Now()
	hasty := false // the last attempt was made without a pause
	defer r.waits.leave(&t.waiter, b)
	for {
		var what next
		if t.set == nil {
			what = r.locate(ctx, &t, b)
		} else {
			what = r.classify(ctx, &t, q)
		}
		// The error of an attempt that was cut off by the deadline says little, so late finds a
		// better one.
		if ctx.Err() != nil {
			return nil, r.late(ctx, &t, start)
		}
		if what == giveUp {
			return nil, t.err
		}
		if t.set != nil && what == waitFor {
			if lost := r.hopeless(t.set, b); lost != nil {
				return nil, lost
			}
		}
		pause, _ := call.Pause(ctx, t.err)
		// Never twice without a pause. During a move, two replica sets may each say that the other
		// one has the bucket, and would be asked as fast as they can answer.
		if hasty = what == atOnce && !hasty; !hasty {
			r.wait(ctx, &t, b, pause)
			if ctx.Err() != nil {
				return nil, r.late(ctx, &t, start)
			}
		}
		call.Resume()
		// The number of the news is read before the attempt. News that arrive during the attempt
		// then end the next wait at once.
		t.seq, t.set, t.member = r.seqs[b].Load(), r.target(q), nil
		if t.set == nil {
			continue
		}
		// If the deadline cuts the next attempt off, late can still say what the call was waiting for.
		t.cause = t.err
		r.once(ctx, &t, q)
		if t.err == nil {
			if t.waiter.q != nil {
				r.waits.ring(b) // the others need not wait any longer
			}
			return t.result, nil
		}
	}
}

// sure returns the error of a call that has failed for good. Most errors of the store promise that nothing
// was done. That cannot be promised once an earlier attempt of a repeatable write may have taken effect.
func (t *try) sure(err error) error {
	var e *shard.Error
	if !t.unsure || !errors.As(err, &e) || e.Code == shard.OutcomeUnknown || e.Code == shard.FunctionFailed || e.Code == shard.RequestIDUsed {
		return err
	}
	return &shard.Error{Code: shard.OutcomeUnknown, Bucket: e.Bucket, ReplicaSet: e.ReplicaSet,
		Reason: "an earlier attempt may have taken effect, and the last one failed", Err: err}
}

// wait waits for news since the last attempt, or for a pause. Of the calls that wait for one
// bucket, the leader tries often and the others rarely.
func (r *Router) wait(ctx context.Context, t *try, b shard.BucketID, pause time.Duration) {
	news := r.waits.enter(&t.waiter, b)
	if !t.waiter.leads && b != 0 { // requests without a bucket wait for different things
		pause = followerPauses * maxPauses * r.opts.RetryPause
	}
	var setNews <-chan struct{}
	if t.set != nil {
		setNews = t.set.changes.wait()
	}
	// The channels are taken before this check, so news cannot get lost between the check and the
	// select below.
	if r.seqs[b].Load() != t.seq || t.set != nil && t.set.seq.Load() != t.setSeq {
		return
	}
	// Random pauses keep callers that failed together from returning together.
	pause = pace.Jitter(pause)
	if t.set != nil {
		// A replica set without a majority may send no news, so the call wakes by itself when the check is due.
		if left := t.set.untilMajorityCheck(); left > 0 {
			pause = min(pause, left)
		}
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-news:
	case <-setNews:
	case <-ctx.Done():
	}
}

// once makes one attempt at a replica set. For a read, this can mean asking several members.
func (r *Router) once(ctx context.Context, t *try, q *request) {
	s := t.set
	t.setSeq = s.seq.Load()
	if !s.kind().MembersHoldRows() {
		if !r.askLoosely(ctx, t, q) {
			r.askMaster(ctx, t, q)
		}
		return
	}
	if q.mode.masterFirst() {
		r.askMaster(ctx, t, q)
		// Only CallRO may be answered by a replica instead, and only if the master itself is the
		// problem. An error of the function would be the same everywhere.
		if q.mode != CallRO || t.err == nil || ctx.Err() != nil || !incapable(t.err) {
			return
		}
		switch byMaster := t.err; {
		case errors.Is(byMaster, shard.WrongBucket), errors.Is(byMaster, shard.TransferIsInProgress), errors.Is(byMaster, shard.Overloaded):
			return // the replicas have the same state of the bucket, and asking them would only add to an overload
		case r.askReplicas(ctx, t, q):
		default:
			t.err = byMaster
		}
		return
	}
	// CallBRO includes the master among the members to choose from, so it has been asked already. But
	// members that have yet to catch up need a master, so the call then waits for one.
	if r.askReplicas(ctx, t, q) || q.mode == CallBRO && t.member != nil && !errors.Is(t.err, shard.OutOfSync) {
		return
	}
	r.askMaster(ctx, t, q)
}

// askLoosely lets the master answer a read that may be stale as a replica would, without proving that it is the master, which
// can cost a commit. It reports whether the matter is settled.
func (r *Router) askLoosely(ctx context.Context, t *try, q *request) bool {
	m := t.set.master.Load()
	if q.mode.masterFirst() || m == nil {
		return false
	}
	if up, _ := m.isUp(); !up && t.set.local == nil {
		return false
	}
	t.ask(ctx, m, q, true)
	return t.err == nil || ctx.Err() != nil || !incapable(t.err)
}

// askMaster calls the master, if there is one.
func (r *Router) askMaster(ctx context.Context, t *try, q *request) {
	m := t.set.master.Load()
	t.member = m
	if m == nil {
		t.err = t.set.noMaster(q.bucket)
		return
	}
	// A master without a discovery stream is not called, because the call could hang until the
	// connection is given up. Either a new master is found, or the stream returns, and both are
	// news. A member that refuses this router because of its configuration is called nevertheless:
	// the caller then gets its explanation.
	if up, why := m.isUp(); !up && why != nil && !errors.Is(why, shard.InvalidConfig) {
		t.err = t.set.unreachableMaster(q.bucket, m, why)
		return
	}
	t.ask(ctx, m, q, false)
}

// askReplicas calls members in the order that the mode prescribes until one has an answer. It
// reports whether the matter is settled: there is an answer, or an error that every other member
// would return too.
func (r *Router) askReplicas(ctx context.Context, t *try, q *request) bool {
	var tried []*balance.Node
	for {
		p, ok := t.set.pick(q.mode, tried)
		if !ok {
			return false
		}
		m := memberOf(p.Node())
		t.ask(ctx, m, q, true)
		// The balancer avoids members whose calls fail, also for the callers after this one.
		p.Done(verdict(ctx, t.err))
		if t.err == nil || ctx.Err() != nil || !incapable(t.err) {
			return true
		}
		// The member appears in several balancers, and must not be chosen again through
		// another one.
		tried = append(m.appendNodes(tried), p.Node())
	}
}

// ask calls one member.
func (t *try) ask(ctx context.Context, m *member, q *request, stale bool) {
	t.member = m
	switch {
	case q.send != nil:
		t.err = q.send(ctx, t.set, m, stale)
	case q.view != nil:
		t.err = m.conn.view(ctx, q.mode.kind(stale), q.bucket, q.view)
	case q.mode == CallRW:
		// Only the master accepts a write, so stale has no meaning here.
		t.result, t.err = m.conn.write(ctx, q.bucket, q.fn, q.args)
	default:
		t.result, t.err = m.conn.read(ctx, q.mode.kind(stale), q.bucket, q.fn, q.args)
	}
}

// incapable reports whether an error is the member's, so that another member may succeed.
func incapable(err error) bool {
	if gone, _ := unreachable(err); gone {
		return true
	}
	var e *shard.Error
	if !errors.As(err, &e) {
		// This is the function's own error or the caller's context, and another member would not change either.
		return false
	}
	switch e.Code {
	case shard.WrongBucket, shard.NonMaster, shard.MissingMaster, shard.TransferIsInProgress, shard.UnreachableReplicaSet,
		shard.UnreachableMaster, shard.OutOfSync, shard.StorageIsDisabled, shard.MasterNotSynced, shard.Overloaded,
		shard.StoreFailed, shard.StoreClosed, shard.OutcomeUnknown:
		return true
	}
	return false
}

// classify decides what to do after a failed attempt, and turns its error into one of the store's.
// For each error, two questions matter: may the call be repeated without taking effect twice, and
// what does the router learn from it?
func (r *Router) classify(ctx context.Context, t *try, q *request) next {
	s, m := t.set, t.member
	// Reads never do harm. A write may be repeated if the caller says so, or if the error proves
	// that nothing was done.
	repeatable := q.mode != CallRW || q.again
	if gone, sent := unreachable(t.err); gone {
		// The write may have been applied, or still be in the log of a master that is being
		// replaced. Only the caller can find out.
		if sent && !repeatable {
			t.err = s.unknown(q.bucket, m, t.err)
			return giveUp
		}
		t.unsure = t.unsure || sent && t.write
		t.err = s.unreachableMaster(q.bucket, m, t.err)
		// A new master is known already, so there is nothing to wait for.
		if now := s.master.Load(); now != nil && now != m {
			return atOnce
		}
		return waitFor
	}
	var e *shard.Error
	// Other errors come from the function. They are the result of the call.
	if ctx.Err() != nil || !errors.As(t.err, &e) {
		return giveUp
	}
	switch e.Code {
	case shard.WrongBucket:
		// The bucket has moved, and nothing was done. If the error names the destination, the next
		// attempt goes there; otherwise locate looks for the bucket.
		r.moved(q.bucket, s, e.Destination)
		return atOnce
	case shard.NonMaster:
		// Nothing was done. The member often knows the new master.
		found := m != nil && s.hint(m, e.Master)
		t.err = &shard.Error{Code: shard.MissingMaster, Bucket: q.bucket, ReplicaSet: s.name, Reason: "its members do not agree on a master", Err: e}
		if found {
			return atOnce
		}
		return waitFor
	case shard.TransferIsInProgress, shard.BucketIsLocked, shard.MissingMaster, shard.MasterNotSynced,
		shard.UnreachableMaster, shard.UnreachableReplicaSet, shard.StorageIsDisabled, shard.ReplicaSetInBackoff:
		// Nothing was done, and the cause is temporary. The discovery streams report its end.
		return waitFor
	case shard.StoreFailed, shard.StoreClosed, shard.OutcomeUnknown:
		// The store of the member has failed, perhaps after it had logged the write. Another member
		// can become the master; the only member of a replica set has to be restarted.
		if repeatable && (r.opts.Patient || len(*s.members.Load()) > 1) {
			t.unsure = t.unsure || t.write
			return waitFor
		}
	}
	return giveUp
}

// locate asks all replica sets for a bucket whose place is not known.
func (r *Router) locate(ctx context.Context, t *try, b shard.BucketID) next {
	if r.look(b) != nil {
		return atOnce
	}
	err := &shard.Error{Code: shard.NoRouteToBucket, Bucket: b, Err: t.err}
	if errors.Is(t.err, shard.NoRouteToBucket) {
		err.Err = nil // it is the error of the previous search
	}
	t.err = err
	if r.opts.Topology == nil {
		return giveUp
	}
	// Callers that search at the same time share one round of questions.
	asked, answered := r.discoverAll(ctx)
	if r.routes[b].Load() != nil {
		return atOnce
	}
	switch {
	case asked == 0:
		err.Reason = "no replica set is known"
	case answered < asked:
		err.Reason = fmt.Sprintf("%d of %d replica sets do not answer, and the others do not have it", asked-answered, asked)
	default:
		err.Reason = fmt.Sprintf("none of the %d replica sets has it; if the store is bootstrapped, run: switchyard shard check", asked)
		// All have answered, and none has the bucket. That is also what it looks like for a moment
		// when a bucket changes hands, so it has to be confirmed.
		if t.discoveries++; t.discoveries >= completeRounds {
			return giveUp
		}
	}
	return waitFor
}

// late returns the error after ctx has ended: what the call was waiting for, and what to
// do about it.
func (r *Router) late(ctx context.Context, t *try, start time.Time) error {
	var e *shard.Error
	known := errors.As(t.err, &e)
	if known && e.Code == shard.OutcomeUnknown {
		return because(e, t.cause)
	}
	if !known && !errors.As(t.cause, &e) {
		// The deadline ended the very first attempt, so nothing more is known.
		if t.err == nil {
			return ctx.Err()
		}
		return t.err
	}
	c := *e
	// One disabled member is no reason to fail. The call has waited in vain for another to take over.
	if errors.Is(e, shard.StorageIsDisabled) {
		c = shard.Error{Code: shard.ReplicaSetInBackoff, Bucket: e.Bucket, ReplicaSet: e.ReplicaSet, Err: e}
	}
	if c.Reason != "" {
		c.Reason += "; "
	}
	c.Reason += fmt.Sprintf("gave up after %v", time.Since(start).Round(time.Millisecond))
	if a := advice[c.Code]; a != "" {
		c.Reason += ": " + a
	}
	// The last attempt was cut off by the deadline. For a write, this means that it may still take
	// effect, whatever the earlier attempts have met.
	if !known && t.write {
		return &shard.Error{Code: shard.OutcomeUnknown, Bucket: c.Bucket, ReplicaSet: c.ReplicaSet,
			Reason: "the last attempt timed out", Err: errors.Join(&c, ctx.Err())}
	}
	return because(&c, ctx.Err())
}

// because returns e with one more cause, unless it has it already.
func because(e *shard.Error, cause error) error {
	if cause == nil || errors.Is(e.Err, cause) {
		return e
	}
	// Errors are immutable, because several calls may hold the same one.
	c := *e
	if c.Err = cause; e.Err != nil {
		c.Err = errors.Join(e.Err, cause)
	}
	return &c
}

// advice is what to do about a temporary state that outlasts a call.
var advice = map[shard.Code]string{
	shard.TransferIsInProgress:  "the bucket accepts no writes during the handover; use a longer timeout, and check for a stuck move",
	shard.MissingMaster:         "check whether more than half of the replica set's members are running, or can reach its database",
	shard.UnreachableMaster:     "check whether the master is running and can be reached from here",
	shard.UnreachableReplicaSet: "check whether its nodes are running and can be reached from here",
	shard.NoRouteToBucket:       "check the replica sets that do not answer",
	shard.ReplicaSetInBackoff:   "its nodes are stopping or starting",
}
