package raftengine

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftrpc"
)

// links is what this member knows about who can call whom. Package election has the rules.
type links struct {
	mu    sync.Mutex
	known election.Links
	// surveys counts the callers that wait for one although all seems well.
	surveys atomic.Int32
}

// linkWatch is the state of checkLinks. Only the goroutine of followLeadership uses it.
type linkWatch struct {
	// ctx ends the probes.
	ctx     context.Context
	cancel  context.CancelFunc
	probers map[string]*raftrpc.Prober
	tenure  election.Tenure
}

func (e *Engine) patience() election.Patience { return election.Patience(e.opts.HeartbeatTimeout) }

func (e *Engine) newLinkWatch() *linkWatch {
	w := &linkWatch{probers: make(map[string]*raftrpc.Prober), tenure: election.Tenure{Patience: e.patience()}}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	return w
}

func (w *linkWatch) close() {
	w.cancel()
	for _, p := range w.probers {
		p.Close()
	}
}

// checkLinks begins the probes that are due, and hands mastership over if another member is fitter. It is called at every tick.
func (e *Engine) checkLinks(w *linkWatch) {
	if e.opts.Transport == nil {
		return
	}
	m := e.lead.master.Load()
	servers := e.servers()
	s := e.situation(m, servers)
	e.links.mu.Lock()
	begin, forget := e.links.known.Plan(s, time.Now())
	e.links.mu.Unlock()
	for _, id := range forget {
		w.probers[id].Close()
		delete(w.probers, id)
	}
	for _, server := range servers {
		if slices.Contains(begin, string(server.ID)) {
			e.probe(w, server, m != nil)
		}
	}
	if m != nil && len(w.probers) > 0 {
		e.checkFitness(w, m)
	} else {
		w.tenure.Reset()
	}
	w.tenure.Advance(e.raft.CommitIndex(), time.Now())
}

func (e *Engine) situation(m *mastership, servers []raft.Server) election.Situation {
	s := election.Situation{Trouble: m != nil && (e.brokenOutside(e.Identity()) > 0 || e.links.surveys.Load() > 0 || e.Condition().Health == election.Unhealthy)}
	if !e.MasterLost() {
		_, master := e.raft.LeaderWithID()
		s.Master = string(master)
	}
	for _, server := range servers {
		id := string(server.ID)
		if id == e.Identity() {
			continue
		}
		s.Others = append(s.Others, id)
		if m != nil {
			_, heard := e.opts.Transport.Progress(id, m.term)
			s.Trouble = s.Trouble || time.Since(heard) >= e.patience().Late() || e.opts.Transport.MissesMembers(id)
		}
	}
	return s
}

func (e *Engine) probe(w *linkWatch, member raft.Server, survey bool) {
	id := string(member.ID)
	if w.probers[id] == nil {
		w.probers[id] = e.opts.Transport.NewProber()
	}
	prober := w.probers[id]
	e.background.Go(func() {
		ctx, cancel := context.WithTimeout(w.ctx, e.patience().ProbeTimeout())
		defer cancel()
		reports, err := prober.Probe(ctx, member, survey)
		e.links.mu.Lock()
		defer e.links.mu.Unlock()
		e.links.known.End(id, err == nil, reports)
	})
}

func (e *Engine) checkFitness(w *linkWatch, m *mastership) {
	s := e.survey(m.term, w.tenure.Mark())
	successor, ok := w.tenure.Observe(s, e.Identity(), time.Now())
	if !ok {
		return
	}
	name := raftrpc.NameOf(successor)
	if trouble := e.health().symptoms.Trouble(); trouble != "" {
		e.opts.Logger.Warn(trouble+"; handing over mastership", "member", name)
	} else {
		from, to := s.BrokenLinks(e.Identity())
		e.opts.Logger.Warn("calls between this member and others fail, and another member is better connected; handing over mastership",
			"member", name, "no_calls_from", namesOf(from), "no_calls_to", namesOf(to), "broken_links_outside", e.brokenOutside(e.Identity()))
	}
	e.giveWay(m, name)
}

func namesOf(identities []string) (names []string) {
	for _, id := range identities {
		names = append(names, raftrpc.NameOf(id))
	}
	return names
}

// giveWay hands mastership over in the background.
func (e *Engine) giveWay(m *mastership, name string) {
	// Close must not wait for this, since Raft may never answer it then.
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 2*settleTimeout)
		defer cancel()
		err := e.asMaster(ctx, func(m *mastership) error { return e.handOver(ctx, m, name, true) })
		if err != nil && !isClosed(m.lost) {
			e.opts.Logger.Warn("mastership could not be handed over", "error", err)
		}
	}()
}

// survey returns what the master of a term knows of its group. Members that lack the entry at index are behind.
func (e *Engine) survey(term, index uint64) election.Survey {
	s := election.Survey{Reports: e.reports()}
	for _, server := range e.servers() {
		s.Members = append(s.Members, e.memberOf(server, term, index))
	}
	return s
}

func (e *Engine) memberOf(server raft.Server, term, index uint64) election.Member {
	id := string(server.ID)
	match, heard := e.opts.Transport.Progress(id, term)
	m := election.Member{
		ID: id, Voter: server.Suffrage == raft.Voter, Match: match,
		Behind: match < index || time.Since(heard) > e.opts.HeartbeatTimeout, Condition: e.opts.Transport.Condition(id),
		Outside: e.brokenOutside(id),
	}
	if id == e.Identity() {
		m.Condition = e.Condition()
	}
	return m
}

// replaceable reports whether the voters that answer, have space and have the entry at index are a majority without this member.
func (e *Engine) replaceable(term, index uint64) bool {
	others := e.otherVoters()
	fit := 0
	for _, s := range others {
		if canReplace(e.memberOf(s, term, index)) {
			fit++
		}
	}
	return fit > (len(others)+1)/2
}

func canReplace(m election.Member) bool { return !m.Behind && !m.Full }

func (e *Engine) brokenOutside(identity string) int {
	if e.opts.BrokenOutside == nil {
		return 0
	}
	return e.opts.BrokenOutside(raftrpc.NameOf(identity))
}

// voterSurvey returns what any member knows of its group.
func (e *Engine) voterSurvey() election.Survey {
	s := election.Survey{Reports: e.reports()}
	for _, server := range e.servers() {
		s.Members = append(s.Members, election.Member{ID: string(server.ID), Voter: server.Suffrage == raft.Voter})
	}
	return s
}

// fittest returns the fittest of the other voters that are accepted. Every choice of a successor goes through it.
func (e *Engine) fittest(s election.Survey, accept func(election.Member) bool) (raft.Server, bool) {
	id, _ := s.Best(func(m election.Member) bool { return m.ID != e.Identity() && accept(m) })
	for _, server := range e.servers() {
		if string(server.ID) == id {
			return server, true
		}
	}
	return raft.Server{}, false
}

func (e *Engine) reports() []election.Report {
	e.links.mu.Lock()
	defer e.links.mu.Unlock()
	return e.withCondition(e.links.known.Reports(time.Now()))
}

// Reports implements raftrpc.Host.
func (e *Engine) Reports(survey bool) []election.Report {
	e.links.mu.Lock()
	defer e.links.mu.Unlock()
	return e.withCondition(e.links.known.Answer(survey, time.Now()))
}

// withCondition completes the first report, which is this member's own.
func (e *Engine) withCondition(reports []election.Report) []election.Report {
	reports[0].Declines = e.closing.Load() || e.failure() != nil || e.damageNow() != "" || e.lead.stalls.Load()
	return reports
}

// MissesMembers implements raftrpc.Host.
func (e *Engine) MissesMembers() bool {
	e.links.mu.Lock()
	defer e.links.mu.Unlock()
	return e.links.known.MissesAny(time.Now())
}
