package alerts

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
)

const (
	// callTime bounds a call of another node.
	callTime = 3 * time.Second
	// maxPeers limits the nodes that are remembered.
	maxPeers = 4096
)

// message goes both ways in a call between nodes. Fields may only be added.
type message struct {
	Standing standing `json:"standing"`
	// Incidents is the whole ledger, unless the other node is known to have the same.
	Incidents []incident `json:"incidents,omitempty"`
	Restarts  []restart  `json:"restarts,omitempty"`
	// Timers come from the sender.
	Timers     []timer `json:"timers,omitempty"`
	WantReport bool    `json:"want_report,omitempty"`
	Report     *Report `json:"report,omitempty"`
}

// peer is what this node has heard of another.
type peer struct {
	standing standing
	// answers says that the last call of it has succeeded. called is when it last called, and heard when it did either.
	answers       bool
	called, heard time.Time
}

// present reports whether its standing is current. Calls in one direction are enough for that.
func (p *peer) present(s Settings) bool {
	return p.answers || time.Since(p.called) < max(2*s.round(), callTime)
}

// exchange calls all other nodes.
func (m *Monitor) exchange(ctx context.Context, wantReports bool) []surveyed {
	ctx, cancel := context.WithTimeout(ctx, callTime)
	defer cancel()
	names := m.o.Node.Peers()
	nodes := make([]surveyed, len(names))
	var calls sync.WaitGroup
	for i, name := range names {
		calls.Go(func() { nodes[i] = m.call(ctx, name, wantReports) })
	}
	calls.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, p := range m.peers {
		p.answers = p.answers && slices.Contains(names, name)
	}
	maps.DeleteFunc(m.peers, func(_ string, p *peer) bool { return time.Since(p.heard) > doctor.RestartPeriod })
	return nodes
}

func (m *Monitor) call(ctx context.Context, name string, wantReport bool) surveyed {
	m.mu.Lock()
	var known standing
	if p := m.peers[name]; p != nil {
		known = p.standing
	}
	request := m.messageFor(known)
	m.mu.Unlock()
	request.WantReport = wantReport

	var response message
	body, err := json.Marshal(request)
	if err == nil {
		body, err = m.o.Node.Call(ctx, name, body)
	}
	n := surveyed{name: name, unreachable: err != nil && status.Code(err) != codes.Unimplemented, hasData: m.o.Node.HasData(name)}
	if err == nil {
		err = json.Unmarshal(body, &response)
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil {
		m.hear(response)
		n.report = response.Report
	}
	if p := m.peers[name]; p != nil {
		p.answers = err == nil
	}
	n.restarts = m.restarts.of(name, time.Now())
	return n
}

// Answer serves the call of another node.
func (m *Monitor) Answer(ctx context.Context, body []byte) ([]byte, error) {
	var request message
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, fmt.Errorf("the message cannot be read: %w", err)
	}
	m.mu.Lock()
	if p := m.hear(request); p != nil {
		p.called = time.Now()
	}
	response := m.messageFor(request.Standing)
	m.mu.Unlock()
	if request.WantReport {
		response.Report = new(m.o.Node.Report(ctx))
	}
	return json.Marshal(response)
}

// messageFor needs mu.
func (m *Monitor) messageFor(other standing) message {
	msg := message{Standing: m.standing(), Restarts: m.restarts.all(time.Now())}
	if other.Active && other.Digest != msg.Standing.Digest {
		msg.Incidents = m.ledger.all()
	}
	if other.Active && msg.Standing.Sends {
		msg.Timers = m.ledger.timers()
	}
	return msg
}

// hear takes in a message, and returns its node unless there are too many. It needs mu.
func (m *Monitor) hear(msg message) *peer {
	s := msg.Standing
	p := m.peers[s.Node]
	if p == nil && len(m.peers) >= maxPeers {
		return nil
	}
	if p == nil {
		p = &peer{standing: s}
		m.peers[s.Node] = p
	}
	if p.standing.Run != s.Run {
		m.restarts.note(restart{run: run{s.Node, s.Run}}, time.Now())
	}
	for _, r := range msg.Restarts {
		m.restarts.note(r, time.Now())
	}
	p.standing = s
	p.heard = time.Now()
	before := m.ledger.version
	m.ledger.merge(msg.Incidents)
	if m.ledger.version != before {
		signal(m.unsaved)
	}
	if s.Sends && !s.Isolated && !m.own.Sends {
		m.ledger.follow(msg.Timers)
	}
	return p
}
