package peers

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
)

// nodeHeader marks the gRPC calls of nodes. They find owners by themselves, so their calls are never relayed. A relayed call
// has the mark too, which rules out loops.
const nodeHeader = "switchyard-node"

func markAsNode(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(metadata.AppendToOutgoingContext(ctx, nodeHeader, "1"), method, req, reply, conn, opts...)
}

// Partitions is the engine behind a Relay.
type Partitions interface {
	v1.MatchingServiceServer
	UndoPoll(namespace, queue string, tasks []*v1.LeasedTask, calls []*v1.WaitingCall)
}

// Relay serves a node's partitions over gRPC. Package direct knows only the ring, so the calls that it can make are passed on
// if their partition belongs to a master on another node.
type Relay struct {
	Partitions
	Peers *Peers
}

// relay makes a call where it belongs.
func relay[Req, Resp any](ctx context.Context, r Relay, id routing.Partition, req Req, method func(service, context.Context, Req) (*Resp, error)) (*Resp, error) {
	// Where the ring decides, a refusal makes the caller refresh its list of nodes.
	if master := r.Peers.now.Load().seats.owner(id); master == "" || master == r.Peers.self || len(metadata.ValueFromIncomingContext(ctx, nodeHeader)) > 0 {
		return method(r.Partitions, ctx, req)
	}
	owner, _, err := r.Peers.Owner(id)
	if err != nil {
		return nil, err
	}
	return method(owner, ctx, req)
}

type service = v1.MatchingServiceServer

type queueName interface {
	GetNamespace() string
	GetQueue() string
}

// addressed returns the partition that the parts of a request name. Its owner checks it.
func addressed(q queueName, at interface{ GetPartition() int32 }) routing.Partition {
	id := routing.Partition{Namespace: q.GetNamespace(), Queue: q.GetQueue(), Number: at.GetPartition()}
	if at, ok := at.(interface{ GetStickyWorker() string }); ok {
		id.Sticky = at.GetStickyWorker()
	}
	return id
}

func (r Relay) PartitionAddTasks(ctx context.Context, req *v1.PartitionAddTasksRequest) (*v1.PartitionAddTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionAddTasks)
}

func (r Relay) PartitionPollTasks(ctx context.Context, req *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionPollTasks)
}

func (r Relay) PartitionCompleteTasks(ctx context.Context, req *v1.PartitionCompleteTasksRequest) (*v1.PartitionCompleteTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionCompleteTasks)
}

func (r Relay) PartitionFailTasks(ctx context.Context, req *v1.PartitionFailTasksRequest) (*v1.PartitionFailTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionFailTasks)
}

func (r Relay) PartitionExtendLeases(ctx context.Context, req *v1.PartitionExtendLeasesRequest) (*v1.PartitionExtendLeasesResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionExtendLeases)
}

func (r Relay) PartitionReleaseTasks(ctx context.Context, req *v1.PartitionReleaseTasksRequest) (*v1.PartitionReleaseTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionReleaseTasks)
}

func (r Relay) PartitionAbandonPolls(ctx context.Context, req *v1.PartitionAbandonPollsRequest) (*v1.PartitionAbandonPollsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionAbandonPolls)
}

func (r Relay) PartitionGetTask(ctx context.Context, req *v1.PartitionGetTaskRequest) (*v1.PartitionGetTaskResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionGetTask)
}

func (r Relay) PartitionRescheduleTask(ctx context.Context, req *v1.PartitionRescheduleTaskRequest) (*v1.PartitionRescheduleTaskResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionRescheduleTask)
}

func (r Relay) PartitionCancelTask(ctx context.Context, req *v1.PartitionCancelTaskRequest) (*v1.PartitionCancelTaskResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionCancelTask)
}

func (r Relay) PartitionReportProgress(ctx context.Context, req *v1.PartitionReportProgressRequest) (*v1.PartitionReportProgressResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionReportProgress)
}

func (r Relay) PartitionWatchLeases(ctx context.Context, req *v1.PartitionWatchLeasesRequest) (*v1.PartitionWatchLeasesResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionWatchLeases)
}

func (r Relay) PartitionAwaitTasks(ctx context.Context, req *v1.PartitionAwaitTasksRequest) (*v1.PartitionAwaitTasksResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionAwaitTasks)
}

func (r Relay) PartitionCall(ctx context.Context, req *v1.PartitionCallRequest) (*v1.PartitionCallResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionCall)
}

func (r Relay) PartitionPollCalls(ctx context.Context, req *v1.PartitionPollCallsRequest) (*v1.PartitionPollCallsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionPollCalls)
}

func (r Relay) PartitionAnswerCalls(ctx context.Context, req *v1.PartitionAnswerCallsRequest) (*v1.PartitionAnswerCallsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionAnswerCalls)
}

func (r Relay) LinkTasks(ctx context.Context, req *v1.LinkTasksRequest) (*v1.LinkTasksResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.LinkTasks)
}

func (r Relay) CancelPoll(ctx context.Context, req *v1.CancelPollRequest) (*v1.CancelPollResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.CancelPoll)
}

func (r Relay) CancelWorkerPolls(ctx context.Context, req *v1.CancelWorkerPollsRequest) (*v1.CancelWorkerPollsResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.CancelWorkerPolls)
}

func (r Relay) FindKeys(ctx context.Context, req *v1.FindKeysRequest) (*v1.FindKeysResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.FindKeys)
}

func (r Relay) DescribePartition(ctx context.Context, req *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.DescribePartition)
}

func (r Relay) SurveyPartition(ctx context.Context, req *v1.SurveyPartitionRequest) (*v1.SurveyPartitionResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.SurveyPartition)
}

func (r Relay) ConfirmPlacement(ctx context.Context, req *v1.ConfirmPlacementRequest) (*v1.ConfirmPlacementResponse, error) {
	return relay(ctx, r, addressed(req, req), req, service.ConfirmPlacement)
}

func (r Relay) PartitionRecordSteps(ctx context.Context, req *v1.PartitionRecordStepsRequest) (*v1.PartitionRecordStepsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionRecordSteps)
}

func (r Relay) PartitionReadJournal(ctx context.Context, req *v1.PartitionReadJournalRequest) (*v1.PartitionReadJournalResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionReadJournal)
}

func (r Relay) PartitionListSteps(ctx context.Context, req *v1.PartitionListStepsRequest) (*v1.PartitionListStepsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionListSteps)
}

func (r Relay) PartitionSignalTask(ctx context.Context, req *v1.PartitionSignalTaskRequest) (*v1.PartitionSignalTaskResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionSignalTask)
}

func (r Relay) PartitionSendMessage(ctx context.Context, req *v1.PartitionSendMessageRequest) (*v1.PartitionSendMessageResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionSendMessage)
}

func (r Relay) PartitionResumeTask(ctx context.Context, req *v1.PartitionResumeTaskRequest) (*v1.PartitionResumeTaskResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionResumeTask)
}

func (r Relay) PartitionRedriveFromStep(ctx context.Context, req *v1.PartitionRedriveFromStepRequest) (*v1.PartitionRedriveFromStepResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionRedriveFromStep)
}

func (r Relay) PartitionAppendLogs(ctx context.Context, req *v1.PartitionAppendLogsRequest) (*v1.PartitionAppendLogsResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionAppendLogs)
}

func (r Relay) PartitionReadLog(ctx context.Context, req *v1.PartitionReadLogRequest) (*v1.PartitionReadLogResponse, error) {
	return relay(ctx, r, addressed(req.GetRequest(), req.GetHeader()), req, service.PartitionReadLog)
}
