package raftengine

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// mastership is one period as the master. It begins when everything from before has been applied,
// which is later than Raft's election.
type mastership struct {
	term uint64
	lost chan struct{} // closed when it ends
}

// leading is what the engine knows about the master. Except for the atomics and the watchers, only
// the goroutine of followLeadership uses it.
type leading struct {
	master atomic.Pointer[mastership]
	won    chan bool // from Raft: mastership won, lost
	ready  chan ready
	wake   chan struct{}
	// elected is closed when this member becomes the master for the first time.
	elected chan struct{}
	// walk is held while stepDown waits for Raft to answer proposals; see waitWalk.
	walk chan struct{}

	// stalls is set while the disk does not respond; see checkDisk.
	stalls atomic.Bool
	// health is nil before the first checkHealth.
	health atomic.Pointer[health]
	// lostAfter is the contact after which the master was found to be lost, or nil; see watchMaster.
	lostAfter atomic.Pointer[election.Contact]
	// heartbeats has the IDs of the members to which one is under way; see sendHeartbeats.
	heartbeats sync.Map

	attempt  int  // tells the results of two calls of prepare apart
	leads    bool // Raft considers this member the leader
	observer *raft.Observer

	mu       sync.Mutex
	watchers map[*watcher]struct{}
}

// ready is the outcome of the first command of a mastership.
type ready struct {
	attempt int
	value   []byte
	err     error
}

// watcher is one caller of Watch.
type watcher struct {
	fn   func(engine.Leadership)
	mu   sync.Mutex // held while fn runs
	off  bool
	told *engine.Leadership
}

func (l *leading) init() {
	l.won, l.ready, l.wake = make(chan bool, 8), make(chan ready, 16), make(chan struct{}, 1)
	l.elected, l.walk = make(chan struct{}), make(chan struct{}, 1)
	l.watchers = make(map[*watcher]struct{})
}

// observe wakes followLeadership whenever Raft learns of another master. The filter does the work
// and always returns false, so that Raft's thread never waits for a channel.
func (l *leading) observe(r *raft.Raft) {
	l.observer = raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			l.poke()
		}
		return false
	})
	r.RegisterObserver(l.observer)
	// A master may have been elected before the observer was registered.
	l.poke()
}

func (l *leading) poke() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (e *Engine) Watch(fn func(engine.Leadership)) (stop func()) {
	w := &watcher{fn: fn}
	e.lead.mu.Lock()
	e.lead.watchers[w] = struct{}{}
	e.lead.mu.Unlock()
	e.lead.poke()
	return func() {
		e.lead.mu.Lock()
		delete(e.lead.watchers, w)
		e.lead.mu.Unlock()
		// Waits for a call of fn that is under way, because fn must not run after stop has
		// returned.
		w.mu.Lock()
		w.off = true
		w.mu.Unlock()
	}
}

// publish calls the watchers for which something has changed. Only the goroutine of
// followLeadership calls it, so each watcher sees the changes in order.
func (e *Engine) publish() {
	now := e.leadership()
	// The list is copied, so that callbacks do not run under lead.mu.
	e.lead.mu.Lock()
	all := make([]*watcher, 0, len(e.lead.watchers))
	for w := range e.lead.watchers {
		all = append(all, w)
	}
	e.lead.mu.Unlock()
	for _, w := range all {
		// The watcher's own lock is held during the callback, so that none runs after the watch has been stopped.
		w.mu.Lock()
		if !w.off && (w.told == nil || *w.told != now) {
			w.told = &now
			w.fn(now)
		}
		w.mu.Unlock()
	}
}

func (e *Engine) leadership() engine.Leadership {
	// The term is read first. If an election comes in between, the result is the new master with
	// the old term, which the next publish corrects. The old master with the new term would look
	// newer than the real one.
	term := e.raft.CurrentTerm()
	if m := e.lead.master.Load(); m != nil {
		return engine.Leadership{Here: true, Master: e.id(), Term: m.term}
	}
	if e.MasterLost() {
		return engine.Leadership{Term: term}
	}
	return engine.Leadership{Master: e.knownMaster(), Term: term}
}

// knownMaster returns the id of the master if that is another member and known.
func (e *Engine) knownMaster() string {
	if e.closing.Load() || e.failure() != nil {
		return ""
	}
	_, id := e.raft.LeaderWithID()
	if string(id) == e.Identity() {
		return "" // elected, and not ready yet
	}
	return raftrpc.NameOf(string(id))
}

// notMaster returns the error for calls that only the master can serve. It names the master, so
// that the caller can go there directly.
func (e *Engine) notMaster() error {
	err := &shard.Error{Code: shard.NonMaster, Master: e.knownMaster()}
	switch {
	case err.Master != "":
	case !e.bootstrapped():
		err.Reason = "this member is not part of a group yet"
	case e.lead.stalls.Load():
		err.Reason = "its disk is stalled"
	case e.raft.State() == raft.Leader:
		err.Reason = "it was elected and is catching up"
	default:
		err.Reason = "none is currently known"
	}
	return err
}

// bootstrapped reports whether this member knows of a replica set.
func (e *Engine) bootstrapped() bool {
	return len(e.raft.GetConfiguration().Configuration().Servers) > 0
}

// tickEvery is how often a member checks its disk and its master, and watchEvery how often a
// master checks for members that have gone silent.
const (
	tickEvery  = election.Tick
	watchEvery = 2 * time.Second
)

// followLeadership acts on the elections that Raft reports. It is the only goroutine that begins or
// ends a mastership, so these never overlap. A replica set of one without a transport loses its
// master only when the log cannot be written, which ends the engine.
func (e *Engine) followLeadership() {
	defer e.background.Done()
	defer func() {
		e.endMastership()
		e.publish()
	}()
	often := cadence.Next(tickEvery)
	look := time.NewTicker(watchEvery)
	defer look.Stop()
	down := e.down
	silent := make(map[string]bool)
	var health healthWatch
	links := e.newLinkWatch()
	defer links.close()
	for {
		select {
		case <-e.stop:
			return
		case <-down:
			// A closed channel would be ready again in every round.
			down = nil
			e.endMastership()
		case won := <-e.lead.won:
			e.lead.attempt++
			e.lead.leads = won
			switch {
			// Raft may still win an election now, but this member must not accept commands any
			// more.
			case e.closing.Load() || e.failure() != nil:
				e.endMastership()
			case won:
				e.prepare()
			default:
				e.stepDown()
			}
		case r := <-e.lead.ready:
			// By the time the first command was applied, the mastership that proposed it may be
			// over. Opening the queue then would accept commands that Raft refuses, under a term
			// that has ended.
			if r.attempt == e.lead.attempt && e.lead.leads && r.err == nil && e.failure() == nil && !e.lead.stalls.Load() {
				e.becomeMaster(r.value)
			}
		case <-e.lead.wake:
		case <-often:
			often = cadence.Next(tickEvery)
			e.sendHeartbeats()
			e.checkDeposed()
			e.checkDisk()
			e.checkHealth(&health)
			e.checkLinks(links)
			e.paceElections()
			e.repeatAnnouncement(links.ctx)
			continue
		case <-look.C:
			e.lookForSilent(silent)
			continue
		}
		e.publish()
	}
}

// prepare proposes the first command after an election. A new leader has every committed entry in
// its log but may not have applied them all. This command comes after them, so when it is done,
// reads are up to date and the latest time in the log is known.
func (e *Engine) prepare() {
	if e.ail.part != partAll {
		e.background.Go(e.passOn)
		return
	}
	e.metrics.elect(time.Now(), e.opts.Transport != nil && e.opts.Transport.TakeHandOver())
	attempt := e.lead.attempt
	// It is the only command that the queue accepts until it is done.
	err := e.queue.add(&engine.Command{Function: readyFunction}, &e.clock, true, func(value []byte, err error) {
		select {
		case e.lead.ready <- ready{attempt, value, err}:
		case <-e.stop:
		}
	})
	if err != nil {
		e.opts.Logger.Error("the new master failed to initialize", "error", err)
	}
}

// readyValue is the result of the first command of a mastership: its term, and the latest time of
// all commands before it.
func readyValue(term uint64, at int64) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 16), term), uint64(at))
}

func (e *Engine) becomeMaster(value []byte) {
	m := &mastership{term: binary.BigEndian.Uint64(value), lost: make(chan struct{})}
	// When it has lost its place, it must not take another master of this term for the only one.
	e.hear(e.Identity(), m.term)
	e.readsFrom.Store(&position{}) // a master has applied everything
	e.lead.master.Store(m)
	e.queue.open(&e.clock, int64(binary.BigEndian.Uint64(value[8:])))
	if !isClosed(e.lead.elected) {
		close(e.lead.elected)
	}
	if e.opts.Transport != nil {
		e.opts.Logger.Info("this member is now the master", "term", m.term)
	}
}

// endMastership ends the mastership, if there is one, and releases those that wait for something
// that only a master can bring about.
func (e *Engine) endMastership() {
	if m := e.lead.master.Swap(nil); m != nil {
		close(m.lost)
		e.metrics.deposed.Add(1)
	}
}

// checkDeposed ends a mastership that Raft has lost. Raft reports that only after it has stored the new term and its vote, and
// callers should not wait for a slow disk to learn it.
func (e *Engine) checkDeposed() {
	m := e.lead.master.Load()
	if m == nil || e.opts.Transport == nil || e.raft.State() != raft.Follower || e.closing.Load() {
		return
	}
	e.opts.Logger.Info("this member is no longer the master", "term", m.term)
	e.endMastership()
	e.queue.demote(e.notMaster)
	e.publish()
}

// stepDown answers everything in flight after Raft has lost its leadership.
func (e *Engine) stepDown() {
	if e.opts.Transport == nil {
		e.fail(errors.New("this member lost mastership of its single-member group"))
		return
	}
	was := e.lead.master.Load()
	// First, because the loop below may take a while: until then reads would still trust this
	// member.
	e.endMastership()
	if was != nil {
		e.opts.Logger.Info("this member is no longer the master", "term", was.term)
	}
	e.lead.walk <- struct{}{}
	defer func() { <-e.lead.walk }()
	if e.closing.Load() || e.failure() != nil {
		return // Raft may already have been shut down and never answer; abort does instead
	}
	// Each proposal is answered only after its future. Until then Raft may still commit and apply
	// it here, and it reads the arguments, which belong to the caller again after the answer.
	for _, s := range e.queue.demote(e.notMaster) {
		switch err := s.f.Error(); {
		case err == nil:
			// It was committed in time, and the fsm has answered it.
		case errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipTransferInProgress):
			// Raft refused it before it reached the log, so the caller can safely repeat it
			// elsewhere.
			e.queue.lose(s, e.notMaster())
		default:
			// It is in this member's log and perhaps in others. The next master decides whether it
			// is committed.
			e.queue.lose(s, &shard.Error{Code: shard.OutcomeUnknown, Reason: "mastership was lost while the command was being replicated", Master: e.knownMaster()})
		}
	}
}

// waitWalk waits until stepDown has its answers from Raft. It must be called before Raft is shut
// down, which leaves some futures without an answer: stepDown would wait for them forever, and
// Close for stepDown. A stepDown that starts later sees that the engine is closing or has failed,
// and does not wait.
func (l *leading) waitWalk(ctx context.Context) {
	select {
	case l.walk <- struct{}{}:
		<-l.walk
	case <-ctx.Done():
	}
}

// silentAfter is how long a member may be silent before the master logs a warning.
const silentAfter = 5 * time.Second

// lookForSilent logs once when a member stops answering, and once when it answers again.
func (e *Engine) lookForSilent(silent map[string]bool) {
	if e.lead.master.Load() == nil {
		// Only a master hears from the others. The next mastership starts without assumptions.
		clear(silent)
		return
	}
	for _, m := range e.memberList() {
		if m.ID == e.id() {
			continue
		}
		gone := m.Silent > silentAfter
		if gone != silent[m.ID] {
			silent[m.ID] = gone
			if gone {
				e.opts.Logger.Warn("a member is not responding", "member", m.ID, "address", m.Address, "for", m.Silent.Round(time.Second))
			} else {
				e.opts.Logger.Info("a member is responding again", "member", m.ID)
			}
		}
	}
}
