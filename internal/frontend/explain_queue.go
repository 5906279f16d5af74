package frontend

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

// defaultListedHistories is the limit of a list of histories that has none.
const defaultListedHistories = 20

func (f *Frontend) ExplainQueue(ctx context.Context, req *v1.ExplainQueueRequest) (*v1.ExplainQueueResponse, error) {
	return serve(ctx, f, v1.QueueService_ExplainQueue_FullMethodName, req, f.backend.ExplainQueue, func() error {
		return cmp.Or(f.limits.Load().address(&req.Namespace, req.Queue), checkHorizon("late_after", req.LateAfter), checkHorizon("drain_time", req.DrainTime),
			checkWhatIf(req.WhatIf))
	})
}

func (f *Frontend) GetQueueHistory(ctx context.Context, req *v1.GetQueueHistoryRequest) (*v1.GetQueueHistoryResponse, error) {
	return serve(ctx, f, v1.QueueService_GetQueueHistory_FullMethodName, req, f.backend.GetQueueHistory, func() error {
		return f.limits.Load().address(&req.Namespace, req.Queue)
	})
}

// maxContainsBytes limits the text that is looked for in the names of queues.
const maxContainsBytes = 255

func (f *Frontend) ListQueueHistories(ctx context.Context, req *v1.ListQueueHistoriesRequest) (*v1.ListQueueHistoriesResponse, error) {
	return serve(ctx, f, v1.QueueService_ListQueueHistories_FullMethodName, req, f.backend.ListQueueHistories, func() error {
		l := f.limits.Load()
		if err := cmp.Or(l.namespace(&req.Namespace), checkHorizon("late_after", req.LateAfter)); err != nil {
			return err
		}
		if req.Limit < 0 || req.Limit > api.ListedHistories {
			return invalid(reason.InvalidRequest, "limit", "limit is %d; use 1 to %d, or 0 for %d", req.Limit, api.ListedHistories, defaultListedHistories)
		}
		req.Limit = cmp.Or(req.Limit, defaultListedHistories)
		if len(req.Contains) > maxContainsBytes {
			return invalid(reason.InvalidRequest, "contains", "contains has %d bytes; at most %d are allowed", len(req.Contains), maxContainsBytes)
		}
		if strings.Trim(req.Prefix, ".") == "" && len(req.Prefix) <= 2 { // Names may begin with these, but not be them.
			return nil
		}
		return l.checkName(reason.InvalidQueueName, "prefix", req.Prefix)
	})
}

func checkHorizon(field string, d *durationpb.Duration) error {
	if d == nil {
		return nil
	}
	return checkDuration(reason.InvalidRequest, field, d, time.Second, 24*time.Hour)
}
