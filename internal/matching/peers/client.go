package peers

import (
	"context"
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
		return status.Error(codes.Unavailable, "the node does not answer")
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

// PartitionAddTasks implements v1.MatchingServiceServer.
func (c *Client) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionAddTasks, req)
}

// PartitionPollTasks implements v1.MatchingServiceServer.
func (c *Client) PartitionPollTasks(ctx context.Context, req *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	return call(ctx, PollTimeout, c.client.PartitionPollTasks, req)
}

// PartitionCompleteTasks implements v1.MatchingServiceServer.
func (c *Client) PartitionCompleteTasks(ctx context.Context, req *v1.PartitionCompleteTasksRequest) (*v1.PartitionCompleteTasksResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionCompleteTasks, req)
}

// PartitionFailTasks implements v1.MatchingServiceServer.
func (c *Client) PartitionFailTasks(ctx context.Context, req *v1.PartitionFailTasksRequest) (*v1.PartitionFailTasksResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionFailTasks, req)
}

// PartitionExtendLeases implements v1.MatchingServiceServer.
func (c *Client) PartitionExtendLeases(ctx context.Context, req *v1.PartitionExtendLeasesRequest) (*v1.PartitionExtendLeasesResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionExtendLeases, req)
}

// PartitionReleaseTasks implements v1.MatchingServiceServer.
func (c *Client) PartitionReleaseTasks(ctx context.Context, req *v1.PartitionReleaseTasksRequest) (*v1.PartitionReleaseTasksResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionReleaseTasks, req)
}

// PartitionGetTask implements v1.MatchingServiceServer.
func (c *Client) PartitionGetTask(ctx context.Context, req *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	return call(ctx, CallTimeout, c.client.PartitionGetTask, req)
}

// PartitionRescheduleTask implements v1.MatchingServiceServer.
func (c *Client) PartitionRescheduleTask(ctx context.Context, req *v1.PartitionRescheduleTaskRequest) (*v1.PartitionRescheduleTaskResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionRescheduleTask, req)
}

// TrimPartition implements v1.MatchingServiceServer.
func (c *Client) TrimPartition(ctx context.Context, req *v1.TrimPartitionRequest) (*v1.TrimPartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.TrimPartition, req)
}

// PartitionCancelTask implements v1.MatchingServiceServer.
func (c *Client) PartitionCancelTask(ctx context.Context, req *v1.PartitionCancelTaskRequest) (*v1.PartitionCancelTaskResponse, error) {
	return change(ctx, CallTimeout, c.client.PartitionCancelTask, req)
}

// LinkTasks implements v1.MatchingServiceServer.
func (c *Client) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	return change(ctx, CallTimeout, c.client.LinkTasks, req)
}

// OfferTasks implements v1.MatchingServiceServer.
func (c *Client) OfferTasks(ctx context.Context, req *v1.OfferTasksRequest) (*v1.OfferTasksResponse, error) {
	return call(ctx, PollTimeout, c.client.OfferTasks, req)
}

// TakeAllowance implements v1.MatchingServiceServer.
func (c *Client) TakeAllowance(ctx context.Context, req *v1.TakeAllowanceRequest) (*v1.TakeAllowanceResponse, error) {
	return call(ctx, CallTimeout, c.client.TakeAllowance, req)
}

// ReturnAllowance implements v1.MatchingServiceServer.
func (c *Client) ReturnAllowance(ctx context.Context, req *v1.ReturnAllowanceRequest) (*v1.ReturnAllowanceResponse, error) {
	return call(ctx, CallTimeout, c.client.ReturnAllowance, req)
}

// ShareSlots implements v1.MatchingServiceServer.
func (c *Client) ShareSlots(ctx context.Context, req *v1.ShareSlotsRequest) (*v1.ShareSlotsResponse, error) {
	return call(ctx, CallTimeout, c.client.ShareSlots, req)
}

// ReportActivity implements v1.MatchingServiceServer.
func (c *Client) ReportActivity(ctx context.Context, req *v1.ReportActivityRequest) (*v1.ReportActivityResponse, error) {
	return call(ctx, CallTimeout, c.client.ReportActivity, req)
}

// RankQueues implements v1.MatchingServiceServer.
func (c *Client) RankQueues(ctx context.Context, req *v1.RankQueuesRequest) (*v1.RankQueuesResponse, error) {
	return call(ctx, CallTimeout, c.client.RankQueues, req)
}

// ReadTrends implements v1.MatchingServiceServer.
func (c *Client) ReadTrends(ctx context.Context, req *v1.ReadTrendsRequest) (*v1.ReadTrendsResponse, error) {
	return call(ctx, CallTimeout, c.client.ReadTrends, req)
}

// CollectSlots implements v1.MatchingServiceServer.
func (c *Client) CollectSlots(ctx context.Context, req *v1.CollectSlotsRequest) (*v1.CollectSlotsResponse, error) {
	return call(ctx, CallTimeout, c.client.CollectSlots, req)
}

// GrantSlots implements v1.MatchingServiceServer.
func (c *Client) GrantSlots(ctx context.Context, req *v1.GrantSlotsRequest) (*v1.GrantSlotsResponse, error) {
	return call(ctx, CallTimeout, c.client.GrantSlots, req)
}

// FindKeys implements v1.MatchingServiceServer.
func (c *Client) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	return call(ctx, CallTimeout, c.client.FindKeys, req)
}

// CancelPoll implements v1.MatchingServiceServer.
func (c *Client) CancelPoll(ctx context.Context, req *v1.CancelPollRequest) (*v1.CancelPollResponse, error) {
	return call(ctx, CallTimeout, c.client.CancelPoll, req)
}

// CancelWorkerPolls implements v1.MatchingServiceServer.
func (c *Client) CancelWorkerPolls(ctx context.Context, req *v1.CancelWorkerPollsRequest) (*v1.CancelWorkerPollsResponse, error) {
	return call(ctx, CallTimeout, c.client.CancelWorkerPolls, req)
}

// ForceLoadPartition implements v1.MatchingServiceServer.
func (c *Client) ForceLoadPartition(ctx context.Context, req *v1.ForceLoadPartitionRequest) (*v1.ForceLoadPartitionResponse, error) {
	return call(ctx, CallTimeout, c.client.ForceLoadPartition, req)
}

// ForceUnloadPartition implements v1.MatchingServiceServer.
func (c *Client) ForceUnloadPartition(ctx context.Context, req *v1.ForceUnloadPartitionRequest) (*v1.ForceUnloadPartitionResponse, error) {
	return call(ctx, CallTimeout, c.client.ForceUnloadPartition, req)
}

// ConfigurePartition implements v1.MatchingServiceServer.
func (c *Client) ConfigurePartition(ctx context.Context, req *v1.ConfigurePartitionRequest) (*v1.ConfigurePartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.ConfigurePartition, req)
}

// ConfirmPlacement implements v1.MatchingServiceServer.
func (c *Client) ConfirmPlacement(ctx context.Context, req *v1.ConfirmPlacementRequest) (*v1.ConfirmPlacementResponse, error) {
	return call(ctx, CallTimeout, c.client.ConfirmPlacement, req)
}

// ChangeSchedule implements v1.MatchingServiceServer.
func (c *Client) ChangeSchedule(ctx context.Context, req *v1.ChangeScheduleRequest) (*v1.ChangeScheduleResponse, error) {
	return call(ctx, CallTimeout, c.client.ChangeSchedule, req)
}

// DeliverMessages implements v1.MatchingServiceServer.
func (c *Client) DeliverMessages(ctx context.Context, req *v1.DeliverMessagesRequest) (*v1.DeliverMessagesResponse, error) {
	return call(ctx, CallTimeout, c.client.DeliverMessages, req)
}

// PublishCounts implements v1.MatchingServiceServer.
func (c *Client) PublishCounts(ctx context.Context, req *v1.PublishCountsRequest) (*v1.PublishCountsResponse, error) {
	return call(ctx, CallTimeout, c.client.PublishCounts, req)
}

// DropPartition implements v1.MatchingServiceServer.
func (c *Client) DropPartition(ctx context.Context, req *v1.DropPartitionRequest) (*v1.DropPartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.DropPartition, req)
}

// DescribePartition implements v1.MatchingServiceServer.
func (c *Client) DescribePartition(ctx context.Context, req *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	return call(ctx, CallTimeout, c.client.DescribePartition, req)
}

// SurveyPartition implements v1.MatchingServiceServer.
func (c *Client) SurveyPartition(ctx context.Context, req *v1.SurveyPartitionRequest) (*v1.SurveyPartitionResponse, error) {
	return call(ctx, CallTimeout, c.client.SurveyPartition, req)
}

// RepairPartition implements v1.MatchingServiceServer.
func (c *Client) RepairPartition(ctx context.Context, req *v1.RepairPartitionRequest) (*v1.RepairPartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.RepairPartition, req)
}

// PurgePartition implements v1.MatchingServiceServer.
func (c *Client) PurgePartition(ctx context.Context, req *v1.PurgePartitionRequest) (*v1.PurgePartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.PurgePartition, req)
}

// ListPartitionDeadTasks implements v1.MatchingServiceServer.
func (c *Client) ListPartitionDeadTasks(ctx context.Context, req *v1.ListPartitionDeadTasksRequest) (*v1.ListPartitionDeadTasksResponse, error) {
	return call(ctx, CallTimeout, c.client.ListPartitionDeadTasks, req)
}

// RedrivePartition implements v1.MatchingServiceServer.
func (c *Client) RedrivePartition(ctx context.Context, req *v1.RedrivePartitionRequest) (*v1.RedrivePartitionResponse, error) {
	return change(ctx, CallTimeout, c.client.RedrivePartition, req)
}

// PartitionCall implements v1.MatchingServiceServer.
func (c *Client) PartitionCall(ctx context.Context, req *v1.PartitionCallRequest) (*v1.PartitionCallResponse, error) {
	return call(ctx, CallTimeout, c.client.PartitionCall, req)
}

// PartitionPollCalls implements v1.MatchingServiceServer.
func (c *Client) PartitionPollCalls(ctx context.Context, req *v1.PartitionPollCallsRequest) (*v1.PartitionPollCallsResponse, error) {
	return call(ctx, PollTimeout, c.client.PartitionPollCalls, req)
}

// PartitionAnswerCalls implements v1.MatchingServiceServer.
func (c *Client) PartitionAnswerCalls(ctx context.Context, req *v1.PartitionAnswerCallsRequest) (*v1.PartitionAnswerCallsResponse, error) {
	return call(ctx, CallTimeout, c.client.PartitionAnswerCalls, req)
}

// ChangeOperation implements v1.MatchingServiceServer.
func (c *Client) ChangeOperation(ctx context.Context, req *v1.ChangeOperationRequest) (*v1.ChangeOperationResponse, error) {
	return change(ctx, CallTimeout, c.client.ChangeOperation, req)
}

// StepOperation implements v1.MatchingServiceServer.
func (c *Client) StepOperation(ctx context.Context, req *v1.StepOperationRequest) (*v1.StepOperationResponse, error) {
	return change(ctx, CallTimeout, c.client.StepOperation, req)
}
