package raftrpc

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/cadence"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// answeredBeat is the last regular heartbeat that a member has accepted.
type answeredBeat struct {
	sentAt time.Time
	answer *v1.HeartbeatResponse
}

// PaceHeartbeats makes Raft's heartbeats to all members leave together, once in each period. Call it before Raft starts.
func (t *Transport) PaceHeartbeats(period time.Duration) { t.beatEvery = period }

// Heartbeat asks a member whether it takes this one for the master of that term, and
// notes the answer for Confirmed. It may be called beside Raft's own heartbeats.
func (t *Transport) Heartbeat(id string, address string, term uint64) error {
	p, err := t.peer(raft.ServerID(id), raft.ServerAddress(address))
	if err != nil {
		return err
	}
	_, err = p.heartbeat(term)
	return err
}

// RegularHeartbeat is Heartbeat for a caller that sends one in every period. While the member accepts these, they take the place of
// Raft's own.
func (t *Transport) RegularHeartbeat(to raft.Server, term uint64) error {
	p, err := t.peer(to.ID, to.Address)
	if err != nil {
		return err
	}
	sentAt := time.Now()
	answer, err := p.heartbeat(term)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beat = answeredBeat{}
	if answer.GetSuccess() {
		p.beat = answeredBeat{sentAt, answer}
	}
	return err
}

// raftHeartbeat answers one of Raft's heartbeats. Raft uses that only to decide when to step down, so the answer may be a period old.
func (t *Transport) raftHeartbeat(id raft.ServerID, address raft.ServerAddress, term uint64) (*v1.HeartbeatResponse, error) {
	p, err := t.peer(id, address)
	if err != nil {
		return nil, err
	}
	if err := p.awaitBeat(term); err != nil {
		return nil, err
	}
	p.mu.Lock()
	last := p.beat
	p.mu.Unlock()
	if last.answer.GetTerm() == term && time.Since(last.sentAt) < t.beatEvery {
		return last.answer, nil
	}
	return p.heartbeat(term)
}

// awaitBeat holds one of Raft's heartbeats back until the period of the last one is over.
func (p *peer) awaitBeat(term uint64) error {
	t := p.t
	if t.beatEvery == 0 {
		return nil
	}
	p.mu.Lock()
	due := p.beatDue
	p.mu.Unlock()
	if !pace.Sleep(t.ctx, time.Until(due)) {
		return errClosed
	}
	if !t.attached().Leads(term) {
		return errDeposed
	}
	left := cadence.Until(t.beatEvery)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.beatDue = time.Now().Add(left)
	return nil
}

func (p *peer) heartbeat(term uint64) (*v1.HeartbeatResponse, error) {
	t := p.t
	if err := t.silent(); err != nil {
		return nil, err
	}
	stamp := t.progress.begin()
	var resp *v1.HeartbeatResponse
	err := p.call(t.ctx, t.opts.HeartbeatTimeout, func(ctx context.Context, c v1.RaftServiceClient) (err error) {
		resp, err = p.sendHeartbeat(ctx, c, &v1.HeartbeatRequest{Sender: t.heartbeatSender(p.id), Term: term})
		return err
	})
	if err != nil {
		return nil, err
	}
	t.progress.answer(p.id, term, stamp, 0, resp.GetSuccess() && resp.GetTerm() == term)
	t.progress.condition(p.id, resp)
	return resp, nil
}
