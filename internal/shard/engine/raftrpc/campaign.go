package raftrpc

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// Refuses reports whether a call to a member fails for lack of a connection, as it does when its process has ended, also
// behind a proxy. A member that is paused or busy does not refuse: the call then lasts until ctx ends.
func (t *Transport) Refuses(ctx context.Context, member raft.Server) bool {
	_, err := t.controlWithin(ctx, member.ID, member.Address, t.opts.VoteTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
		_, err := c.Identify(ctx, t.claimRequest(nameOf(member.ID)))
		return err
	})
	return status.Code(err) == codes.Unavailable
}

// checkConnection replaces the connection to a voter if that is silent. Replicas rarely call each other, so it may have died long
// ago. The request for a vote cannot tell, since its answer waits for a disk, and Raft sends it only once.
func (t *Transport) checkConnection(id raft.ServerID, address raft.ServerAddress) {
	p, err := t.control(id, address, t.opts.HeartbeatTimeout/3, func(ctx context.Context, c v1.RaftServiceClient) error {
		_, err := c.Identify(ctx, t.claimRequest(nameOf(id)))
		return err
	})
	if p != nil && status.Code(err) == codes.DeadlineExceeded {
		p.drop()
	}
}

// PreVote asks a member whether it would vote for this one.
func (t *Transport) PreVote(ctx context.Context, voter raft.Server, req *raft.RequestPreVoteRequest) (PreVoteAnswer, error) {
	r, err := t.vote(ctx, voter.ID, voter.Address, &v1.RequestVoteRequest{
		Term: req.Term, LastIndex: req.LastLogIndex, LastTerm: req.LastLogTerm, PreVote: true,
	})
	resp := raft.RequestPreVoteResponse{RPCHeader: header(string(voter.ID)), Term: r.GetTerm(), Granted: r.GetGranted()}
	return PreVoteAnswer{resp, time.Duration(r.GetSyncNanos()), r.GetDiskStalled()}, err
}

// PreVoteAnswer is that of one voter.
type PreVoteAnswer struct {
	raft.RequestPreVoteResponse
	// SyncTime is how long its last sync took.
	SyncTime    time.Duration
	DiskStalled bool
}

// Deliver gives Raft a message as if another member had sent it, and does not wait for the answer.
func (t *Transport) Deliver(ctx context.Context, command any) error {
	_, err := t.hand(ctx, command, nil)
	return err
}
