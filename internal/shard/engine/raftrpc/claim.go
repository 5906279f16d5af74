package raftrpc

import (
	"context"

	"github.com/hashicorp/raft"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
)

// Claim asks the node of a name, at exactly this address, about its group.
func (t *Transport) Claim(ctx context.Context, name, address string) (engine.Claim, error) {
	var r *v1.IdentifyResponse
	var err error
	if t.opts.Resolve(name) == address {
		// This is asked again and again, so it uses a connection that is kept.
		_, err = t.control(raft.ServerID(name), raft.ServerAddress(address), t.opts.VoteTimeout, func(ctx context.Context, c v1.RaftServiceClient) error {
			r, err = c.Identify(ctx, t.claimRequest(name))
			return err
		})
	} else {
		r, err = t.identifyAt(ctx, name, address)
	}
	return engine.Claim{Group: r.GetGroup(), Serving: r.GetServing(), Alone: r.GetAlone()}, err
}

// identifyAt asks who answers at an address other than the one under which the name is known.
func (t *Transport) identifyAt(ctx context.Context, name, address string) (*v1.IdentifyResponse, error) {
	c, err := t.dial(address)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, t.opts.VoteTimeout)
	defer cancel()
	return v1.NewRaftServiceClient(c).Identify(ctx, t.claimRequest(name))
}

func (t *Transport) claimRequest(name string) *v1.IdentifyRequest {
	return &v1.IdentifyRequest{Sender: t.sender(raft.ServerID(name)), ClaimOnly: true}
}
