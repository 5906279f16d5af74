package raftrpc

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/election"
)

// Prober tests whether this member can call another one. It has a connection of its own, and replaces that after each
// failure. So it finds out about the link and not about an old connection, and disturbs neither votes nor entries.
type Prober struct {
	t *Transport

	mu      sync.Mutex
	conn    *grpc.ClientConn
	address string
}

// NewProber returns a prober for one member. It must be closed.
func (t *Transport) NewProber() *Prober { return &Prober{t: t} }

// Probe calls the member, and returns its report. In a survey, which only a master makes, it also returns those that the
// member has from others. An older release answers without any.
func (p *Prober) Probe(ctx context.Context, member raft.Server, survey bool) ([]election.Report, error) {
	if why := p.t.out.Load(); why != nil {
		return nil, *why
	}
	conn, err := p.connect(ctx, cmp.Or(p.t.opts.Resolve(nameOf(member.ID)), AddressOf(member.Address)))
	if err != nil {
		return nil, err
	}
	req := p.t.claimRequest(nameOf(member.ID))
	req.Probe = true
	req.Survey = survey
	resp, err := v1.NewRaftServiceClient(conn).Identify(ctx, req)
	if err != nil {
		p.Close()
		return nil, err
	}
	if resp.GetIdentity() != string(member.ID) {
		return nil, fmt.Errorf("reached %q instead of member %q", resp.GetIdentity(), member.ID)
	}
	var reports []election.Report
	for _, r := range resp.GetReports() {
		reports = append(reports, election.Report{From: r.GetFrom(), Reached: r.GetReached(), Missed: r.GetMissed(), Declines: r.GetDeclines()})
	}
	return reports, nil
}

func (p *Prober) connect(ctx context.Context, address string) (*grpc.ClientConn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Checked under the lock, so that a caller that ends ctx and then closes the prober leaves no connection.
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if p.conn != nil && p.address == address {
		return p.conn, nil
	}
	p.closeLocked()
	conn, err := p.t.dial(address)
	p.conn = conn
	p.address = address
	return conn, err
}

// Close closes the connection. Another probe opens a new one.
func (p *Prober) Close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closeLocked()
}

func (p *Prober) closeLocked() {
	if p.conn != nil {
		_ = p.conn.Close()
		p.conn = nil
	}
}

// answerProbe leaves out the claim, which costs more than all the rest.
func answerProbe(h Host, survey bool) *v1.IdentifyResponse {
	resp := &v1.IdentifyResponse{Identity: h.Identity()}
	for _, r := range h.Reports(survey) {
		resp.Reports = append(resp.Reports, &v1.RaftReport{From: r.From, Reached: r.Reached, Missed: r.Missed, Declines: r.Declines})
	}
	return resp
}
