package upgrade

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
)

// ForPeers returns the service that other nodes call, which speaks only for this one.
func (s *Service) ForPeers() v1.UpgradeServiceServer { return peerService{s: s} }

type peerService struct {
	v1.UnimplementedUpgradeServiceServer
	s *Service
}

func (p peerService) DescribeUpgrade(context.Context, *v1.DescribeUpgradeRequest) (*v1.DescribeUpgradeResponse, error) {
	return p.s.describe(p.s.records()), nil
}

func (p peerService) FinishUpgrade(ctx context.Context, req *v1.FinishUpgradeRequest) (*v1.FinishUpgradeResponse, error) {
	from := p.s.o.Gate.Level()
	err := p.s.raise(ctx, feature.Level(req.GetLevel()))
	p.s.look()
	return &v1.FinishUpgradeResponse{PreviousLevel: uint32(from), Level: uint32(p.s.o.Gate.Level())}, err
}

// records returns what this node knows of all nodes now.
func (s *Service) records() []Record {
	s.look()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.roster.List()
}

func (s *Service) describe(nodes []Record) *v1.DescribeUpgradeResponse {
	resp := &v1.DescribeUpgradeResponse{Level: uint32(s.o.Gate.Level()), NewestLevel: uint32(feature.Newest)}
	for _, n := range nodes {
		node := &v1.NodeVersion{Name: n.Name, Version: n.Version, MaxLevel: uint32(n.Max), Down: n.Down, GossipAddress: n.Gossip}
		if n.Down && !n.Seen.IsZero() {
			node.LastSeen = timestamppb.New(n.Seen)
		}
		resp.Nodes = append(resp.Nodes, node)
	}
	return resp
}

func recordsOf(nodes []*v1.NodeVersion) (all []Record) {
	for _, n := range nodes {
		r := Record{Name: n.GetName(), Gossip: n.GetGossipAddress(), Version: n.GetVersion(), Max: feature.Level(n.GetMaxLevel()), Down: n.GetDown()}
		if n.GetLastSeen() != nil {
			r.Seen = n.GetLastSeen().AsTime()
		}
		all = append(all, r)
	}
	return all
}

// askOthers makes a call to each other running node that has the service, all at once. The functions that ask returns, and
// failed, are called one at a time.
func (s *Service) askOthers(ctx context.Context, ask func(context.Context, v1.UpgradeServiceClient) (then func(), err error), failed func(membership.Node, error)) {
	if s.o.Members == nil {
		return
	}
	var asking sync.WaitGroup
	var mu sync.Mutex
	for _, n := range s.nodes() {
		if n.Name == s.o.Members.Self().Name || n.Supports() < feature.ExtensibleRows {
			continue
		}
		asking.Go(func() {
			var then func()
			err := call(ctx, n.InternalAddress, s.o.Dial, func(ctx context.Context, peer v1.UpgradeServiceClient) (err error) {
				then, err = ask(ctx, peer)
				return err
			})
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failed(n, err)
			} else {
				then()
			}
		})
	}
	asking.Wait()
}

func call(ctx context.Context, address string, dial []grpc.DialOption, fn func(context.Context, v1.UpgradeServiceClient) error) error {
	conn, err := grpc.NewClient("passthrough:///"+address, dial...)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	return fn(ctx, v1.NewUpgradeServiceClient(conn))
}

// RunsOlder reports whether a node answers at an address for other nodes, and is from before feature.ExtensibleRows.
func RunsOlder(ctx context.Context, address string, dial []grpc.DialOption) bool {
	return status.Code(call(ctx, address, dial, func(ctx context.Context, peer v1.UpgradeServiceClient) error {
		_, err := peer.DescribeUpgrade(ctx, &v1.DescribeUpgradeRequest{})
		return err
	})) == codes.Unimplemented
}
