package frontend

import (
	"cmp"
	"context"
	"slices"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) CreateQueue(ctx context.Context, req *v1.CreateQueueRequest) (*v1.CreateQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_CreateQueue_FullMethodName, req, f.backend.CreateQueue, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		return f.checkConfig(req.Config)
	})
}

func (f *Frontend) UpdateQueue(ctx context.Context, req *v1.UpdateQueueRequest) (*v1.UpdateQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_UpdateQueue_FullMethodName, req, f.backend.UpdateQueue, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		if err := f.checkConfig(req.Config); err != nil {
			return err
		}
		if req.MergeFairnessKeys && !slices.Contains(req.UpdateMask.GetPaths(), "fairness_keys") {
			return invalid(reason.InvalidUpdateMask, "update_mask", "merge_fairness_keys is set, but update_mask does not have fairness_keys; add it there")
		}
		if req.MergeKeyOverrides && !slices.Contains(req.UpdateMask.GetPaths(), "key_overrides") {
			return invalid(reason.InvalidUpdateMask, "update_mask", "merge_key_overrides is set, but update_mask does not have key_overrides; add it there")
		}
		if req.ResetPartitions {
			return cmp.Or(f.require(feature.QueueFiles), checkMask(req.UpdateMask.GetPaths()))
		}
		return checkMask(req.UpdateMask.GetPaths())
	})
}

func (f *Frontend) checkConfig(c *v1.QueueConfig) error {
	if err := f.limits.Load().checkConfig(c); err != nil || c.GetMaxDependents() == 0 {
		return err
	}
	return f.require(feature.Superseding)
}

func (f *Frontend) DeleteQueue(ctx context.Context, req *v1.DeleteQueueRequest) (*v1.DeleteQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_DeleteQueue_FullMethodName, req, f.backend.DeleteQueue, func() error {
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

func (f *Frontend) ListQueues(ctx context.Context, req *v1.ListQueuesRequest) (*v1.ListQueuesResponse, error) {
	return serve(ctx, f, v1.QueueService_ListQueues_FullMethodName, req, f.backend.ListQueues, func() error {
		if err := f.limits.Load().namespace(&req.Namespace); err != nil {
			return err
		}
		return f.limits.Load().page(&req.PageSize, req.PageToken)
	})
}

func (f *Frontend) DescribeQueue(ctx context.Context, req *v1.DescribeQueueRequest) (*v1.DescribeQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_DescribeQueue_FullMethodName, req, f.backend.DescribeQueue, func() error {
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

func (f *Frontend) PauseQueue(ctx context.Context, req *v1.PauseQueueRequest) (*v1.PauseQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_PauseQueue_FullMethodName, req, f.backend.PauseQueue, func() error {
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

func (f *Frontend) ResumeQueue(ctx context.Context, req *v1.ResumeQueueRequest) (*v1.ResumeQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_ResumeQueue_FullMethodName, req, f.backend.ResumeQueue, func() error {
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

func (f *Frontend) PurgeQueue(ctx context.Context, req *v1.PurgeQueueRequest) (*v1.PurgeQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_PurgeQueue_FullMethodName, req, f.backend.PurgeQueue, func() error {
		if err := f.requireHandled(req.KeepStarted); err != nil {
			return err
		}
		if req.IncludeDead && req.KeepDeadLetters {
			return invalid(reason.InvalidRequest, "keep_dead_letters", "keep_dead_letters cannot be combined with include_dead, because dead letters count as dead")
		}
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

func (f *Frontend) ListDeadTasks(ctx context.Context, req *v1.ListDeadTasksRequest) (*v1.ListDeadTasksResponse, error) {
	return serve(ctx, f, v1.QueueService_ListDeadTasks_FullMethodName, req, f.backend.ListDeadTasks, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		return f.limits.Load().page(&req.PageSize, req.PageToken)
	})
}

func (f *Frontend) RedriveDeadTasks(ctx context.Context, req *v1.RedriveDeadTasksRequest) (*v1.RedriveDeadTasksResponse, error) {
	return serve(ctx, f, v1.QueueService_RedriveDeadTasks_FullMethodName, req, f.backend.RedriveDeadTasks, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		if len(req.Ids) > 0 {
			if err := f.limits.Load().checkBatch("ids", len(req.Ids)); err != nil {
				return err
			}
			if req.All {
				return invalid(reason.InvalidRequest, "all", "the request has ids and also asks for all dead tasks; send one of the two")
			}
		}
		for i := range req.Ids {
			if err := checkID("ids", &req.Ids[i]); err != nil {
				return err
			}
		}
		if err := cmp.Or(checkLimit("limit", req.Limit), f.limits.Load().checkOtherQueue("to_queue", req.ToQueue), f.requireHandled(req.SkipHandled)); err != nil {
			return err
		}
		// Older clients mean all dead tasks by this, and newer ones none. Either answer would mislead some of them.
		if len(req.Ids) == 0 && !req.All {
			return invalid(reason.InvalidRequest, "ids",
				`the request selects no dead tasks; send their ids, or "all": true (--all on the command line; upgrade a client that lacks it)`)
		}
		return nil
	})
}

func (f *Frontend) EndWorkerPolls(ctx context.Context, req *v1.EndWorkerPollsRequest) (*v1.EndWorkerPollsResponse, error) {
	return serve(ctx, f, v1.QueueService_EndWorkerPolls_FullMethodName, req, f.backend.EndWorkerPolls, func() error {
		if err := f.limits.Load().address(&req.Namespace, req.Queue); err != nil {
			return err
		}
		if req.Identity == "" {
			return invalid(reason.InvalidIdentity, "identity", "identity is required; set it to the worker whose polls should end")
		}
		return f.limits.Load().checkIdentity(req.Identity)
	})
}

// HoldQueue implements v1.QueueServiceServer.
func (f *Frontend) HoldQueue(ctx context.Context, req *v1.HoldQueueRequest) (*v1.HoldQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_HoldQueue_FullMethodName, req, f.backend.HoldQueue, func() error {
		if req.Duration.CheckValid() != nil || req.Duration.AsDuration() < 0 {
			return invalid(reason.InvalidDuration, "duration", "duration is required, and must not be negative")
		}
		needs := feature.Holds
		if req.GetLimit() {
			needs = feature.Limits
		}
		if req.GetLimit() && req.FairnessKey != nil {
			return invalid(reason.InvalidRequest, "limit", "a hold is for a limit or for a fairness key; set one of the two")
		}
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkFairnessKey("fairness_key", req.GetFairnessKey()), f.require(needs))
	})
}
