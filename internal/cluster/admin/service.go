package admin

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/membership"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/retry"
)

const (
	// callTime bounds a call that has no deadline.
	callTime = time.Minute
	// askTime bounds the wait for the answer of one replica set or member to a question.
	askTime = 3 * time.Second
	// answerTime is what is kept of a caller's time for the answer to arrive.
	answerTime = 500 * time.Millisecond
)

// Options of New.
type Options struct {
	// Router reaches the replica sets. Required.
	Router *router.Router
	// Members says which nodes there are; nil for a single node.
	Members *membership.Membership
	// ClusterID is the name of the cluster; empty for a single node.
	ClusterID string
	// Forget, if not nil, is told the name of a replica set that was removed.
	Forget func(replicaSet string)
	// Internal reports whether operators may not call a function. With nil, they may call all.
	Internal func(function string) bool
	// Functions are those that operators can call on this node.
	Functions []storage.Function
	// RepairQueue carries out the call of that name. A service without queues leaves it nil, and answers UNIMPLEMENTED.
	RepairQueue RepairFunc
	// Level is the node's feature level; nil for the newest.
	Level *feature.Gate
	// Created, if not nil, is called when the store of a cluster has been created.
	Created func(context.Context)
	// Placement is that of a store which this node creates: placement.ByMaster or placement.ByRing. If it is empty, none is stored.
	Placement string
	// NotReady, if not nil, returns why nodes have been unready for some time, by their names.
	NotReady func(context.Context) map[string]string
	// Logger takes what was changed. Default: nothing.
	Logger *slog.Logger
}

// RepairFunc checks or fixes a queue, and sends a report about each partition.
type RepairFunc func(ctx context.Context, req *v1.RepairQueueRequest, send func(*v1.RepairQueueResponse) error) error

// Service implements v1.ClusterService. All methods may be called from any goroutine.
type Service struct {
	v1.UnimplementedClusterServiceServer

	router    *router.Router
	members   *membership.Membership
	clusterID string
	forget    func(string)
	internal  func(string) bool
	functions []storage.Function
	repair    RepairFunc
	level     *feature.Gate
	created   func(context.Context)
	placement string
	notReady  func(context.Context) map[string]string
	log       *slog.Logger
	journal   journal

	retrier, sendRetrier *retry.Retrier
}

// New makes the service of a node.
func New(o Options) (*Service, error) {
	if o.Router == nil {
		return nil, &shard.Error{Code: shard.InvalidConfig, Reason: "the cluster service needs a router"}
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Forget == nil {
		o.Forget = func(string) {}
	}
	return &Service{router: o.Router, members: o.Members, clusterID: o.ClusterID, forget: o.Forget, internal: o.Internal, repair: o.RepairQueue, log: o.Logger,
		functions: o.Functions, level: o.Level, created: o.Created, placement: o.Placement, notReady: o.NotReady,
		retrier:     o.Router.Retries().Doubling("admin", retryPause, retryPause),
		sendRetrier: o.Router.Retries().Doubling("admin", sendPause, sendPause)}, nil
}

// Register makes r serve the service.
func (s *Service) Register(r grpc.ServiceRegistrar) { v1.RegisterClusterServiceServer(r, s) }

func (s *Service) RepairQueue(req *v1.RepairQueueRequest, stream grpc.ServerStreamingServer[v1.RepairQueueResponse]) error {
	if s.repair == nil {
		return s.UnimplementedClusterServiceServer.RepairQueue(req, stream)
	}
	return UserError(s.repair(stream.Context(), req, stream.Send))
}

// within returns a context that ends soon enough for the answer to reach the caller.
func within(ctx context.Context) (context.Context, context.CancelFunc) {
	at, ok := ctx.Deadline()
	if !ok {
		return context.WithTimeout(ctx, callTime)
	}
	left := time.Until(at)
	return context.WithTimeout(ctx, left-min(answerTime, left/10))
}

// unary runs one call: with a deadline, and with its error in the form that users get.
func unary[Resp any](ctx context.Context, do func(context.Context) (*Resp, error)) (*Resp, error) {
	ctx, cancel := within(ctx)
	defer cancel()
	resp, err := do(ctx)
	if err != nil {
		return nil, UserError(err)
	}
	return resp, nil
}

// onMaster calls fn with a set's master, for askTime at most.
func (s *Service) onMaster(ctx context.Context, set string, fn func(context.Context, v1.StorageServiceClient) error) error {
	wait, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	err := s.router.OnMaster(wait, set, fn)
	if wait.Err() != nil && ctx.Err() == nil {
		err = unanswered(shard.UnreachableMaster, set, "its master", err)
	}
	return err
}

// unanswered gives the end of askTime a name, where it has none yet.
func unanswered(code shard.Code, set, who string, err error) error {
	if _, named := errors.AsType[*shard.Error](err); named || err == nil {
		return err
	}
	return &shard.Error{Code: code, ReplicaSet: set, Reason: who + " did not answer within " + askTime.String(), Err: err}
}

// nodes returns the nodes that are alive as this one knows them.
func (s *Service) nodes() []membership.Node {
	if s.members == nil {
		return nil
	}
	return s.members.View().Nodes()
}
