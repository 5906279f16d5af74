package frontend

import (
	"cmp"
	"context"

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func (f *Frontend) AbandonPolls(ctx context.Context, req *v1.AbandonPollsRequest) (*v1.AbandonPollsResponse, error) {
	return serve(ctx, f, v1.TaskService_AbandonPolls_FullMethodName, req, f.backend.AbandonPolls, func() error {
		l := f.limits.Load()
		return cmp.Or(l.address(&req.Namespace, req.Queue), f.require(feature.PollIDs), l.checkSticky(req.StickyWorker), checkPollIDs(req.PollIds))
	})
}

func checkPollIDs(ids []string) error {
	if len(ids) == 0 {
		return invalid(reason.InvalidRequest, "poll_ids", "poll_ids is empty; list the poll_id of each poll to abandon")
	}
	if len(ids) > api.MaxAbandonedPolls {
		return tooLarge(reason.BatchTooLarge, "poll_ids", api.MaxAbandonedPolls,
			"poll_ids has %d items, but at most %d are allowed", len(ids), api.MaxAbandonedPolls)
	}
	for _, id := range ids {
		if err := checkPollID("poll_ids", id); err != nil {
			return err
		}
	}
	return nil
}

// checkPollID refuses a short ID, such as a counter. Two workers with the same one would release each other's tasks.
func checkPollID(field, id string) error {
	if len(id) < api.MinPollIDBytes || len(id) > api.MaxPollIDBytes {
		return invalid(reason.InvalidRequest, field, "the poll ID %q has %d bytes; it must have %d to %d and be unique among all workers, like a UUID",
			shorten(id), len(id), api.MinPollIDBytes, api.MaxPollIDBytes)
	}
	return nil
}

// checkPollRef checks a poll's ID and its promise. Below their feature level it removes them, so that workers can always send them.
func (f *Frontend) checkPollRef(req *v1.PollTasksRequest) error {
	if n := req.AbandonSeconds; n < 0 || n > api.MaxAbandonSeconds {
		return invalid(reason.InvalidDuration, "abandon_seconds", "abandon_seconds is %d; it must be between 0 and %d", n, api.MaxAbandonSeconds)
	}
	if req.PollId == "" {
		if req.AbandonSeconds > 0 {
			return invalid(reason.InvalidRequest, "poll_id", "abandon_seconds is set, but a poll without a poll_id cannot be abandoned")
		}
		return nil
	}
	if err := checkPollID("poll_id", req.PollId); err != nil {
		return err
	}
	if f.level.Level() < feature.Fifth {
		req.PollId = ""
		req.AbandonSeconds = 0
	}
	return nil
}
