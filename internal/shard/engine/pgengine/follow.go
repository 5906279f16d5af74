package pgengine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

var (
	errDeposed  = errors.New("another node has taken over")
	errStopped  = errors.New("PostgreSQL has lost commits")
	errVanished = fmt.Errorf("%w any more; the node is waiting for it to be restored", pgdb.ErrNoStore)
)

// humbleFor is for how many times Options.Silence a member that has failed as the master lets the others go first.
const humbleFor = 30

// follower is the state of the goroutine that watches the journal.
type follower struct {
	e *Engine
	watch
	// term is the one that has the machine, or nil.
	term *term
	// reached is when the database has last answered, announced when it was last told of this member, and audited when its
	// tables were last found complete.
	reached, announced, audited time.Time
	// watermark is that of the last look, whose term was first seen at termSeen.
	watermark pgdb.Watermark
	termSeen  time.Time
	// outreached is since when this master has reached fewer nodes than another member, or zero.
	outreached time.Time
}

// follow watches the journal for as long as the engine lives, also while this member is the master.
func (e *Engine) follow() {
	f := &follower{e: e, watch: watch{name: e.self.ID, lineage: e.Status().Group, silence: e.opts.Silence}, reached: time.Now(), audited: time.Now()}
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

func (e *Engine) wakeUp() { signal(e.wake) }

// signal makes a channel with room for one ready.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// step looks at the journal once, and does what watch decides. An error is one of the database.
func (f *follower) step() error {
	e := f.e
	ctx, cancel := context.WithTimeout(e.life, f.silence)
	defer cancel()
	f.checkTerm()
	if err := f.auditStore(ctx); err != nil {
		return err
	}
	f.probeMaster(ctx)
	evidence := e.evidence()
	l, err := e.db.Look(ctx, evidence.positions()...)
	if err != nil {
		return err
	}
	if err := pgdb.CheckVersion(l.Version); err != nil {
		e.fail(e.db.Explain(err))
		return nil
	}
	now := time.Now()
	f.jealous = e.opts.single() && (!e.opts.Standby || e.master.Load() != nil)
	v := f.see(l, evidence, f.term != nil, now)
	switch v.step {
	case restart:
		e.fail(e.db.Explain(errors.New("its lost commits were accepted; start this node again")))
		return nil
	case yield:
		why := "another server is using it; stop that one, choose another schema, set postgres.standby, or run both as a cluster"
		if e.opts.Standby {
			why = "another server has taken over; start this one again, and it waits as a standby"
		}
		e.fail(e.db.Explain(errors.New(why)))
		return nil
	case hesitate, shun, reportLoss:
		f.noteWork(f.keepOff(ctx, l, v, now))
		return nil
	}
	e.opts.Watermarks.Add(watermarkOf(l))
	f.publish(l, v, now)
	if v.step == stepDown {
		f.term.end(errDeposed)
	} else if v.step == takeOver {
		f.takeOver(l)
	}
	f.noteWork(f.keepUp(l, now))
	return nil
}

// probeMaster tries the port of a master whose next entry is overdue.
func (f *follower) probeMaster(ctx context.Context) {
	o := &f.e.opts
	if o.Refuses == nil || f.since.IsZero() || time.Since(f.since) < o.beat()+o.poll() {
		return
	}
	k := f.e.knows()
	i := slices.IndexFunc(k.members, named(k.master))
	if i < 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, o.poll())
	defer cancel()
	f.refused = o.Refuses(ctx, k.members[i].Address)
	if f.refused {
		signal(f.e.tell) // The other nodes must be asked before this one takes over.
	}
}

// noteWork records the outcome of what follows a look. The journal can be read, so an error neither ends a term nor delays the next.
func (f *follower) noteWork(err error) {
	e := f.e
	failing := ""
	if err != nil && e.life.Err() == nil {
		e.metrics.errors.Inc()
		f.announced = time.Time{}
		failing = e.db.Explain(err).Error()
		e.warnings.Warn("a statement has failed; retrying", "error", failing)
	}
	if failing != e.knows().failing {
		e.update(func(k *known) { k.failing = failing })
	}
}

// keepOff handles a database that is not trusted. Nothing is written to a copy but the note that it is stale, which outlasts the
// nodes that know.
func (f *follower) keepOff(ctx context.Context, l pgdb.Look, v verdict, now time.Time) (err error) {
	// The term ends before the loss is recorded, because that write may fail or wait.
	if f.term != nil {
		f.term.end(errStopped)
	}
	if v.step == reportLoss {
		v.why = fmt.Sprintf("at %s, node %s found that %s", now.UTC().Format(time.RFC3339), f.name, v.why)
		err = f.e.db.Stop(ctx, l.Lineage, v.lacking, v.why)
	}
	f.publish(l, v, now)
	if f.lineage == "" && l.Lineage == "" {
		return f.keepUp(l, now) // An operator may still bootstrap it.
	}
	return err
}

// keepUp reads a new summary, and announces this member if that is due.
func (f *follower) keepUp(l pgdb.Look, now time.Time) error {
	e := f.e
	ctx, cancel := context.WithTimeout(e.life, f.silence)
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
	if now.Sub(f.announced) < min(f.silence/2, time.Second) {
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
			ctx, cancel := context.WithTimeout(e.life, upkeepTimeoutFactor*f.silence)
			defer cancel()
			e.opts.Logger.Warn("handing over to a node that reaches more of the cluster, or whose clock is right", "node", others[0].ID, "reaches", others[0].Reach, "reached_here", own)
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
	select {
	case <-t.stopped:
		f.term = nil
		if t.failed.Load() {
			f.humbleUntil = time.Now().Add(humbleFor * f.silence)
		}
	default:
	}
}

// publish makes a look known to the rest of the engine.
func (f *follower) publish(l pgdb.Look, v verdict, now time.Time) {
	master := l.Master
	if l.Head.Successor != nil || v.why != "" || v.step == hesitate || master == f.name || f.silent(now) {
		master = ""
	}
	f.reached = now
	var was known
	f.e.update(func(k *known) {
		was = *k
		if k.term != l.Head.Term {
			f.termSeen = now
		}
		k.lineage = f.lineage
		k.stopped = v.why
		k.unreachable = ""
		k.hesitant = v.step == hesitate
		k.master, k.term, k.commands = master, l.Head.Term, l.Head.Commands
		if m := watermarkOf(l); m != f.watermark && m.Seq > 0 {
			f.watermark = m
			k.progressed = f.e.uptime()
			// By now, another master has a warning of its own if it fares no better.
			if m.Writer != f.own && now.Sub(f.termSeen) >= f.silence {
				k.ended = ""
			}
		}
	})
	if was.unreachable != "" {
		f.e.opts.Logger.Info("PostgreSQL answers again")
	}
	if was.stopped == "" && v.why != "" {
		f.e.opts.Logger.Error(f.e.Status().Warning)
	}
}

// cannotReach handles an error of the database. After a while, a master steps down, because the others may still reach it.
func (f *follower) cannotReach(err error) {
	e := f.e
	e.metrics.errors.Inc()
	f.since, f.audited = time.Time{}, time.Time{}
	commits := f.term != nil && f.term.ctx.Err() == nil && e.uptime()-time.Duration(f.term.ledAt.Load()) < f.silence
	if !pgdb.IsDropped(err) && (commits || time.Since(f.reached) < f.silence) {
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
		f.term = e.beginTerm(l.Lineage, first, began, l.Head.Successor != nil)
		f.announced = time.Time{}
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
