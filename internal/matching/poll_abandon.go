package matching

import (
	"context"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/matching/partition"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/background"
	"github.com/switchyard-dev/switchyard/internal/matching/partition/runner"
	"github.com/switchyard-dev/switchyard/internal/matching/routing/fanout"
	"github.com/switchyard-dev/switchyard/internal/matching/rows"
)

func (e *Engine) PartitionAbandonPolls(ctx context.Context, preq *v1.PartitionAbandonPollsRequest) (*v1.PartitionAbandonPollsResponse, error) {
	req := preq.GetRequest()
	id, err := background.PartitionOf(preq.GetHeader(), req.GetNamespace(), req.GetQueue())
	if err != nil {
		return nil, err
	}
	abandon := &partition.AbandonPolls{IDs: map[rows.PollID]bool{}}
	for _, name := range req.GetPollIds() {
		if name != "" {
			abandon.IDs[rows.PollIDOf(name)] = true
		}
	}
	counts, err := e.enter(ctx, preq.GetHeader(), id, opEnd, func(r *runner.Runner) error { return r.Do(ctx, abandon) })
	if err != nil {
		return nil, err
	}
	return &v1.PartitionAbandonPollsResponse{Response: &v1.AbandonPollsResponse{Released: int32(abandon.Released)}, Counts: counts}, nil
}

// pollRef returns what the leases of a poll store about it.
func (e *Engine) pollRef(req *v1.PollTasksRequest) rows.PollRef {
	if e.options.Level.Level() < feature.Fifth { // Package direct does not know the level.
		return rows.PollRef{}
	}
	ref := rows.PollRef{ID: rows.PollIDOf(req.GetPollId())}
	// The worker's promise is in real time, which says nothing about a test's clock.
	if e.options.Clock == nil {
		ref.AbandonSeconds = uint16(req.GetAbandonSeconds())
	}
	return ref
}

// undelivered ends a poll whose tasks cannot be sent because of err. One with an ID does not get an error that says that nothing was
// done, since its caller would repeat it.
func (e *Engine) undelivered(req *v1.PollTasksRequest, completions *pollCompletions, err error) (*v1.PartitionPollTasksResponse, error) {
	if req.GetPollId() == "" || fanout.MayHaveLeased(err) {
		return nil, err
	}
	return e.askToAbandon(completions), nil
}

// askToAbandon returns the answer to a poll whose tasks may have been lost.
func (e *Engine) askToAbandon(completions *pollCompletions) *v1.PartitionPollTasksResponse {
	resp := fanout.AskToAbandon(e.Now())
	resp.Completed = completions.done
	resp.CompletedUnread = completions.unread
	resp.CompletedUnsure = completions.unsure
	return resp
}
