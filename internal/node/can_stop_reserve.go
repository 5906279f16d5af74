package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/retry/pace"
)

// A member keeps its own reservation. It first shows that it wants one and then asks all the others, so of two that ask at once,
// at least one sees the other. Once the holder has stopped, its silence keeps the others from stopping, and its next process
// has no reservation. So neither the master nor the clocks of other machines have a part in it.

const (
	// stopAskTime bounds a check. It is below the timeout of the address for health checks.
	stopAskTime = 3 * time.Second
	// stopAskPause is for a rival to give way.
	stopAskPause = 20 * time.Millisecond
)

// stops has a member's intent to stop.
type stops struct {
	v1.UnimplementedStopServiceServer
	n        *Member
	dial     []grpc.DialOption
	stopping atomic.Bool

	mu     sync.Mutex
	asking int
	until  time.Time
}

// CanStop returns an error if stopping this node would leave its replica set short of two members, counting one that has a
// reservation. Otherwise this node has the reservation for the given time, if that is positive, or until it restarts.
func (n *Member) CanStop(ctx context.Context, reserve time.Duration) (err error) {
	if n.Storage == nil {
		return nil
	}
	s := &n.stops
	if reserve > 0 {
		s.mu.Lock()
		s.asking++
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.asking--
			if until := time.Now().Add(reserve); err == nil && until.After(s.until) {
				s.until = until
				n.logger.Info("this member has reserved the next stop in its replica set", "for", reserve)
			}
		}()
	}
	ctx, cancel := context.WithTimeout(ctx, stopAskTime)
	defer cancel()
	for {
		own := n.Storage.Status()
		nodes := n.Members.View().Nodes()
		if err := canStop(own, nodes, n.config.Shape.Members); err != nil {
			return err
		}
		if err := othersStay(own, s.askAll(ctx, own, nodes)); !errors.Is(err, errRivalGivesWay) || !pace.Sleep(ctx, stopAskPause) {
			return err
		}
	}
}

func (s *stops) GetStopIntent(_ context.Context, req *v1.GetStopIntentRequest) (*v1.GetStopIntentResponse, error) {
	if c := s.n.config; req.GetClusterId() != c.ClusterID || req.GetMember() != c.Name {
		return nil, status.Error(codes.FailedPrecondition, "this is another node")
	}
	resp := &v1.GetStopIntentResponse{}
	master := s.n.Storage.Status().Master
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.stopping.Load() || time.Now().Before(s.until):
		resp.Intent = v1.StopIntent_STOP_INTENT_RESERVED
	case s.asking > 0:
		resp.Intent = v1.StopIntent_STOP_INTENT_ASKING
	case master == "":
		resp.Intent = v1.StopIntent_STOP_INTENT_NOT_SERVING
	}
	return resp, nil
}

// askAll returns the intents of the other voters that answer.
func (s *stops) askAll(ctx context.Context, own engine.Status, nodes []membership.Node) map[string]v1.StopIntent {
	intents := map[string]v1.StopIntent{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, node := range nodes {
		if node.Name == own.Member || !hasVote(own, node.Name) {
			continue
		}
		asking.Go(func() {
			if intent, err := s.ask(ctx, node); err == nil {
				mu.Lock()
				defer mu.Unlock()
				intents[node.Name] = intent
			}
		})
	}
	asking.Wait()
	return intents
}

func (s *stops) ask(ctx context.Context, node membership.Node) (v1.StopIntent, error) {
	if node.Supports() < feature.Fourth {
		return v1.StopIntent_STOP_INTENT_UNSPECIFIED, nil // It takes no reservations, and gossip says that it runs.
	}
	conn, err := grpc.NewClient("passthrough:///"+node.InternalAddress, s.dial...)
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	resp, err := v1.NewStopServiceClient(conn).GetStopIntent(ctx, &v1.GetStopIntentRequest{ClusterId: s.n.config.ClusterID, Member: node.Name})
	return resp.GetIntent(), err
}
