package pgengine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

var (
	errDeposed = errors.New("another node has taken over")
	errStopped = errors.New("PostgreSQL has lost commits")
)

// follower is the state of the goroutine that watches the journal.
type follower struct {
	e *Engine
	watch
	// term is the one that has the machine, or nil.
	term *term
	// reached is when the database has last answered, and announced when it was last told of this member.
	reached, announced time.Time
	// outreached is since when this master has reached fewer nodes than another member, or zero.
	outreached time.Time
}

// follow watches the journal for as long as the engine lives, also while this member is the master.
func (e *Engine) follow() {
	f := &follower{e: e, watch: watch{name: e.self.ID, lineage: e.Status().Group, single: e.opts.single(), silence: e.opts.Silence}, reached: time.Now()}
	tick := time.NewTicker(e.opts.poll())
	defer tick.Stop()
	for {
		if err := f.step(); err != nil && e.life.Err() == nil {
			f.cannotReach(err)
		}
		select {
		case <-tick.C:
		case <-e.wake:
		case <-e.life.Done():
			return
		}
	}
}

func (e *Engine) wakeUp() {
	select {
	case e.wake <- struct{}{}:
	default:
	}
}

// step looks at the journal once, and does what watch decides. An error is one of the database.
func (f *follower) step() error {
	e := f.e
	ctx, cancel := context.WithTimeout(e.life, f.silence)
	defer cancel()
	f.checkTerm()
	l, err := e.db.Look(ctx, f.acknowledged)
	if err != nil {
		return err
	}
	if err := pgdb.CheckVersion(l.Version); err != nil {
		e.fail(e.db.Explain(err))
		return nil
	}
	now := time.Now()
	next := f.see(l, f.term != nil, now)
	if next == reportLoss {
		l.Stopped = fmt.Sprintf("at %s, node %s found that the journal lacks entry %d of term %d, which had been acknowledged",
			now.UTC().Format(time.RFC3339), f.name, f.acknowledged.Seq, f.acknowledged.Term)
	}
	// The term ends before the loss is recorded, because that write may fail or wait.
	if f.term != nil && l.Stopped != "" {
		f.term.end(errStopped)
	}
	f.publish(l, now)
	switch next {
	case restart:
		what := "it was created anew"
		if engine.Rivals(l.Lineage, f.lineage) {
			what = "its lost commits were accepted"
		}
		e.fail(e.db.Explain(errors.New(what + "; start this node again")))
	case yield:
		e.fail(e.db.Explain(errors.New("another server is using it; stop that one, choose another schema, or run both as a cluster")))
	case reportLoss:
		return e.db.Stop(ctx, l.Lineage, l.Stopped)
	case stepDown:
		if f.term != nil {
			f.term.end(errDeposed)
		}
	case takeOver:
		f.takeOver(l)
	}
	// An attempt to take over may have used up the first limit.
	ctx, cancel = context.WithTimeout(e.life, f.silence)
	defer cancel()
	// While a term runs, the machine is its own.
	if f.term == nil && l.Summary > e.applied {
		if err := e.readSummary(ctx); err != nil {
			return err
		}
		if err := e.checkLevel(); err != nil {
			e.fail(e.db.Explain(err))
		}
	}
	if now.Sub(f.announced) < min(f.silence/4, time.Second) {
		return nil
	}
	f.announced = now
	defer f.checkReach(now)
	return e.announce(ctx)
}

// checkReach hands over if another member has reached more nodes for a while.
func (f *follower) checkReach(now time.Time) {
	e := f.e
	own, others := e.opts.Reach(), e.successors()
	switch {
	case e.serving() == nil:
		f.outreached = time.Time{}
	case own < 0:
		f.term.end(errors.New("another node has its name"))
	case len(others) == 0 || others[0].Reach <= own:
		f.outreached = time.Time{}
	case f.outreached.IsZero():
		f.outreached = now
	case now.Sub(f.outreached) >= f.silence:
		f.outreached = time.Time{}
		e.following.Go(func() {
			ctx, cancel := context.WithTimeout(e.life, patience*f.silence)
			defer cancel()
			e.opts.Logger.Warn("handing over to a node that reaches more of the cluster", "node", others[0].ID, "reaches", others[0].Reach, "reached_here", own)
			_ = e.HandOver(ctx, others[0].ID) // The next check finds out.
		})
	}
}

// checkTerm takes the machine back from a term that has ended.
func (f *follower) checkTerm() {
	t := f.term
	if t == nil {
		return
	}
	f.acknowledge(t.lastConfirmed())
	select {
	case <-t.stopped:
		f.acknowledge(t.lastConfirmed())
		if f.term = nil; f.e.master.Load() != t {
			f.notBefore = time.Now().Add(2 * f.silence) // The others get their turn.
		}
	default:
	}
}

// publish makes a look known to the rest of the engine.
func (f *follower) publish(l pgdb.Look, now time.Time) {
	master := l.Master
	if l.Head.Successor != nil || l.Stopped != "" || master == f.name || f.silent(now) {
		master = ""
	}
	f.reached = now
	var was known
	f.e.update(func(k *known) {
		was = *k
		k.lineage, k.stopped, k.unreachable = f.lineage, l.Stopped, ""
		k.master, k.term, k.commands = master, l.Head.Term, l.Head.Commands
		if master != "" {
			k.ended = ""
		}
	})
	if was.unreachable != "" {
		f.e.opts.Logger.Info("PostgreSQL answers again")
	}
	if was.stopped == "" && l.Stopped != "" {
		f.e.opts.Logger.Error(f.e.Status().Warning)
	}
}

// cannotReach handles an error of the database. After a while, a master steps down, because the others may still reach it.
func (f *follower) cannotReach(err error) {
	e := f.e
	e.metrics.errors.Inc()
	if pgdb.IsDropped(err) {
		e.fail(e.db.Explain(errors.New("it was dropped")))
		return
	}
	f.since = time.Time{}
	if time.Since(f.reached) < f.silence || f.term != nil && f.term.ctx.Err() == nil && e.uptime()-time.Duration(f.term.ledAt.Load()) < f.silence {
		return
	}
	err = e.db.Explain(err)
	if f.term != nil {
		f.term.end(err)
	}
	var was string
	e.update(func(k *known) { was, k.unreachable, k.master = k.unreachable, err.Error(), "" })
	if was == "" {
		e.opts.Logger.Warn("cannot use PostgreSQL; retrying", "error", err)
	}
}

// takeOver tries to begin a term. If that succeeds without an answer, the next look finds the entry, and another one begins.
func (f *follower) takeOver(l pgdb.Look) {
	e := f.e
	if e.closing.Load() || e.opts.Reach() < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(e.life, f.silence)
	defer cancel()
	if f.silent(time.Now()) {
		_ = e.db.EndAbandoned(ctx, f.silence/2) // If there are any, the attempt fails below.
	}
	f.own = rand.Int64N(1<<62) + 1
	began := e.uptime()
	err := e.db.TakeOver(ctx, l.Head.Position, f.own, f.name, l.Lineage)
	switch {
	case err == nil:
		first := pgdb.Entry{Position: pgdb.Position{Seq: l.Head.Seq + 1, Term: l.Head.Term + 1, Writer: f.own}, Commands: l.Head.Commands}
		f.term, f.announced = e.beginTerm(first, began), time.Time{}
	case !errors.Is(err, pgdb.ErrFenced):
		e.metrics.errors.Inc()
		f.announced = time.Time{}
		e.update(func(k *known) {
			k.ended = "cannot commit to " + e.db.Explain(err).Error()
		})
	}
}

// announce tells the others that this member is running, and learns which of them are.
func (e *Engine) announce(ctx context.Context) error {
	self := pgdb.Member{Member: e.self, Reach: e.opts.Reach()}
	if err := e.db.Announce(ctx, self); err != nil {
		return err
	}
	members, err := e.db.Members(ctx)
	if err != nil {
		return err
	}
	if e.opts.single() || !slices.ContainsFunc(members, named(self.ID)) {
		members = []pgdb.Member{self}
	}
	e.update(func(k *known) { k.members = members })
	return nil
}
