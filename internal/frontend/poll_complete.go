package frontend

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

// completingWait is the longest wait of a poll with completions, whose caller waits to hear of them.
const completingWait = time.Second

// checkedCompletions is what is left to know of a poll's completions once the invalid ones are taken out of it.
type checkedCompletions struct {
	asked bool // the poll had the field, so its answer needs one too
	n     int  // all completions, valid or not
	bad   faults
}

// checkPollCompletions leaves only the valid completions in a poll that has been checked otherwise.
func (f *Frontend) checkPollCompletions(ctx context.Context, c *call, poll *v1.PollTasksRequest) (checked checkedCompletions, err error) {
	req := poll.Complete
	if req == nil {
		return checked, nil
	}
	if err := f.require(feature.CompleteAndPoll); err != nil {
		return checked, err
	}
	req.Namespace, req.Queue = poll.Namespace, poll.Queue
	checked.asked = true
	checked.n = len(req.LeaseTokens)
	if checked.n > 0 {
		if err := f.limits.Load().checkBatch("complete.lease_tokens", checked.n); err != nil {
			return checked, err
		}
		if poll.Wait.AsDuration() > completingWait {
			poll.Wait = durationpb.New(completingWait)
		}
	}
	if checked.bad, err = f.checkCompletions(ctx, c, req); err != nil {
		return checked, err
	}
	req.LeaseTokens = right(req.LeaseTokens, checked.bad)
	if len(req.LeaseTokens) == 0 {
		poll.Complete = nil
	}
	return checked, nil
}

// answer puts the errors of the invalid completions among the backend's results.
func (checked checkedCompletions) answer(c *call, resp *v1.PollTasksResponse) (err error) {
	if !checked.asked {
		return nil
	}
	if resp.Completed == nil {
		resp.Completed = &v1.CompleteTasksResponse{}
	}
	resp.Completed.Results, err = merge(checked.n, c.f.counted(c, checked.bad), resp.Completed.Results, failedItem)
	return err
}
