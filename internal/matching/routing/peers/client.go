package peers

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// CallTimeout bounds a call whose context has no deadline.
	CallTimeout = time.Minute
	// PollTimeout bounds a poll, and an offer, whose context has no deadline.
	PollTimeout = 5 * time.Minute
)

// Client reaches the partitions of another node. It is safe for concurrent use and
// does not own its connection.
type Client struct {
	v1.UnimplementedMatchingServiceServer
	client v1.MatchingServiceClient
}

// NewClient makes a client over a connection to a node's internal port.
func NewClient(conn grpc.ClientConnInterface) *Client {
	return &Client{client: v1.NewMatchingServiceClient(conn)}
}

// call makes one call within a deadline and gives its error its reason back.
func call[Req, Resp any](ctx context.Context, timeout time.Duration, fn func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) (resp Resp, err error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	resp, err = fn(ctx, req)
	if err != nil {
		var none Resp
		return none, reason.From(closedAsLost(ctx, err))
	}
	return resp, nil
}

// closedAsLost makes a connection that this node has closed look like one that was lost. gRPC reports it
// as a cancellation, which the caller has not asked for.
func closedAsLost(ctx context.Context, err error) error {
	if status.Code(err) == codes.Canceled && ctx.Err() == nil && reason.Of(err) == "" {
		return errNoAnswer
	}
	return err
}

// change is call for a method that changes something. When the connection is lost after the request went
// out, nobody knows whether it took effect, and "not ready" would promise that nothing was done.
func change[Req, Resp any](ctx context.Context, timeout time.Duration, fn func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) (Resp, error) {
	var to peer.Peer // stays empty when there was no connection to send the request on
	return call(ctx, timeout, func(ctx context.Context, req Req, opts ...grpc.CallOption) (Resp, error) {
		resp, err := fn(ctx, req, append(opts, grpc.Peer(&to))...)
		if s := status.Convert(closedAsLost(ctx, err)); s.Code() == codes.Unavailable && len(s.Details()) == 0 && to.Addr != nil {
			err = reason.New(codes.Unavailable, reason.OutcomeUnknown, nil, "the connection to the owner of the partition was lost: %s", s.Message())
		}
		return resp, err
	}, req)
}

//go:generate go run ./gen .

// These rpcs can be repeated after a lost connection. Any other counts as a change with an unknown outcome, so a new one
// needs no entry.
var (
	polls      = []string{"PartitionPollTasks", "OfferTasks", "PartitionPollCalls", "PartitionTakeCost"}
	repeatable = []string{
		"CancelPoll", "CancelWorkerPolls", "ChangeSchedule", "CollectSlots", "ConfirmPlacement", "DeliverMessages",
		"DescribePartition", "FindKeys", "ForceLoadPartition", "ForceUnloadPartition", "GrantSlots", "ListPartitionDeadTasks",
		"PartitionAnswerCalls", "PartitionCall", "PartitionGetTask", "PublishCounts", "RankQueues", "ReadTrends",
		"ReportActivity", "ReturnAllowance", "ShareSlots", "SurveyPartition", "TakeAllowance",
		"PartitionListSteps", "PartitionReadJournal", "PartitionReadLog", "PartitionReadStream", "PartitionAbandonPolls", "SampleLoad", "ChangeErasure",
		"AskLimit", "DescribeLimits", "PartitionCorrectCost",
	}
)

// hasPollID reports whether a request is a poll that must not be repeated once it was sent; see fanout.MayHaveLeased.
func hasPollID(req any) bool {
	poll, ok := req.(*v1.PartitionPollTasksRequest)
	return ok && poll.GetRequest().GetPollId() != ""
}

// invoke makes a call in the way that its name asks for.
func invoke[Req, Resp any](ctx context.Context, name string, fn func(context.Context, Req, ...grpc.CallOption) (Resp, error), req Req) (Resp, error) {
	switch {
	case hasPollID(req):
		return change(ctx, PollTimeout, fn, req)
	case slices.Contains(polls, name):
		return call(ctx, PollTimeout, fn, req)
	case slices.Contains(repeatable, name):
		return call(ctx, CallTimeout, fn, req)
	}
	return change(ctx, CallTimeout, fn, req)
}
