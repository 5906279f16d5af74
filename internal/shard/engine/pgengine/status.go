package pgengine

import (
	"cmp"
	"fmt"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
)

// known is what a member has learned about its group.
type known struct {
	lineage string
	// master is another member, or empty.
	master         string
	term, commands int64
	members        []pgdb.Member
	neighbours     []string
	level          feature.Level
	elected        []time.Time
	failovers      engine.Failovers
	// stopped says why the database is stale, and unreachable why it cannot be used. ended says why the last attempt to lead has
	// failed, failing why another statement does, and unsafe which setting has been weakened.
	stopped, unreachable, ended, failing, unsafe string
	// hesitant is set until the other nodes have been asked for their watermarks.
	hesitant bool
	// progressed is the uptime at which a new commit was last seen.
	progressed time.Duration
}

func (e *Engine) knows() known {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.known
}

func (e *Engine) update(change func(*known)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	change(&e.known)
	close(e.changed)
	e.changed = make(chan struct{})
}

// change returns a channel that is closed at the next update.
func (e *Engine) change() <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.changed
}

func (e *Engine) leadership() engine.Leadership {
	if t := e.serving(); t != nil {
		return engine.Leadership{Here: true, Master: e.self.ID, Term: uint64(t.first.Term)}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return engine.Leadership{Master: e.known.master, Term: uint64(e.known.term)}
}

func (e *Engine) Watch(fn func(engine.Leadership)) (stop func()) {
	stopping := make(chan struct{})
	var running sync.WaitGroup
	running.Go(func() {
		var told engine.Leadership
		for first := true; ; first = false {
			changed := e.change()
			if now := e.leadership(); first || now != told {
				if told.Here && now.Here {
					fn(engine.Leadership{Term: now.Term})
				}
				fn(now)
				told = now
			}
			select {
			case <-changed:
			case <-stopping:
				return
			}
		}
	})
	return sync.OnceFunc(func() {
		close(stopping)
		running.Wait()
	})
}

func (e *Engine) Status() engine.Status {
	k := e.knows()
	s := engine.Status{
		State: engine.Replica, Kind: engine.Kind{Shared: true}, Member: e.self.ID, Master: k.master, Term: uint64(k.term), Group: k.lineage,
		Applied: uint64(k.commands), Logged: uint64(k.commands), Level: max(k.level, feature.Base), Started: e.began, Elected: k.elected,
		Failovers:  k.failovers,
		Neighbours: k.neighbours,
	}
	s.WarningCode, s.Warning = e.warning(k)
	switch t := e.serving(); {
	case k.lineage == "" && t == nil:
		s.State = engine.Starting
		s.Voteless = true
		s.Incomplete = true
		k.members = nil
		s.Warning, s.WarningCode = cmp.Or(s.Warning, engine.WarningNoGroup), cmp.Or(s.WarningCode, shard.LowRedundancy)
	case k.stopped != "":
		s.State = engine.Damaged
		s.Master = ""
	case t != nil:
		t.describe(&s)
	}
	s.Committed = s.Logged
	for _, m := range k.members {
		m.Acknowledged = s.Logged // Nothing is sent to members, so none is behind.
		s.Members = append(s.Members, m.Member)
	}
	if e.closing.Load() {
		s.State = engine.Closed
	}
	if f := e.failed.Load(); f != nil {
		s.State, s.Err = engine.Failed, f
	}
	return s
}

// warning returns the worst trouble that any member can have.
func (e *Engine) warning(k known) (shard.Code, string) {
	var stuck error
	if t := e.latest.Load(); t != nil {
		stuck = t.work.stuck(e.opts.Silence)
	}
	refused := e.db.ConnectError()
	switch {
	case k.stopped != "":
		text := fmt.Sprintf("%s has lost commits, so no node uses it: %s; see docs/postgres.md#lost-commits", e.db, k.stopped)
		if k.unreachable != "" {
			text += "; now " + k.unreachable
		}
		return shard.LostCommits, text
	case k.unreachable != "", k.ended != "", k.failing != "":
		return shard.StoreFailed, cmp.Or(k.unreachable, k.ended, k.failing)
	case k.hesitant:
		return shard.OutOfSync, "it is asking the other nodes whether its database is up to date"
	case stuck != nil:
		return shard.StoreFailed, "it cannot work on the rows in " + e.db.Explain(stuck).Error()
	case refused != nil:
		return shard.StoreFailed, "it cannot open new connections to " + refused.Error()
	case k.unsafe != "":
		return shard.UnsafeDatabase, "PostgreSQL: " + k.unsafe
	}
	return 0, ""
}

// describe adds what only the master knows.
func (t *term) describe(s *engine.Status) {
	s.State, s.Master, s.Term = engine.Master, s.Member, uint64(t.first.Term)
	s.Applied = uint64(t.visible.Load())
	s.Logged, s.SnapshotAt, s.LogBytes = uint64(t.logged.Load()), uint64(t.flushed.Load()), t.unflushedBytes.Load()
	s.InFlight, s.InFlightBytes = t.queue.inFlight()
	s.StateBytes, s.SyncTime = t.fs.bytes.Load(), time.Duration(t.commitTime.Load())
	if waited := t.waiting(); waited >= t.e.opts.Silence {
		s.DiskStalled, s.WarningCode = true, shard.StoreFailed
		s.Warning = fmt.Sprintf("%s has not acknowledged a commit for %v; check its disk, its locks and its synchronous standby", t.e.db, waited.Round(time.Second))
		if err := t.commitErr.Load(); err != nil {
			s.Warning += ": " + (*err).Error()
		}
	} else if damage := t.damage.Load(); damage != nil {
		s.Warning, s.WarningCode = *damage+"; restore a backup", shard.StoreFailed
	} else if p := t.pinned.Load(); p != nil && s.Warning == "" && p.held >= pinAlert*t.e.opts.Silence {
		s.WarningCode = shard.HorizonPinned
		s.Warning = fmt.Sprintf("%s has kept PostgreSQL from reusing space for %v, so the tables grow until it ends; see docs/postgres.md#space", p.Holder, p.held.Round(time.Second))
	}
}
