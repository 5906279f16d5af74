package relay

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// lookUpAfter is the age from which the server may no longer recognise a repeated add, with a margin.
	lookUpAfter      = 5 * time.Minute
	parallelRequests = 16
)

var errExpired = reason.New(codes.FailedPrecondition, reason.TaskExpired, nil, "its time to live ended before it reached the server")

// send decides each row of a page.
func (r *Relay) send(ctx context.Context, page, outside []*row) {
	for _, wave := range waves(page, outside) {
		var requests errgroup.Group
		requests.SetLimit(parallelRequests)
		for _, rows := range wave {
			requests.Go(func() error { r.sendToQueue(ctx, rows); return nil })
		}
		_ = requests.Wait() // The errors are in the rows.
	}
	keepGroupsTogether(page)
}

func (r *Relay) sendToQueue(ctx context.Context, rows []*row) {
	err := r.skipKnown(ctx, unblocked(rows))
	if rows = unblocked(rows); err == nil {
		err = r.add(ctx, rows)
	}
	why := reason.Of(err)
	// gRPC itself refuses a message that is too large without a reason.
	tooLarge := why == reason.BatchTooLarge || why == reason.RequestTooLarge || why == "" && status.Code(err) == codes.ResourceExhausted
	if tooLarge && len(rows) > 1 {
		r.sendToQueue(ctx, rows[:len(rows)/2])
		r.sendToQueue(ctx, rows[len(rows)/2:])
		return
	}
	for _, row := range rows {
		if tooLarge || why == reason.InvalidQueueName {
			row.reject(err)
		} else if err != nil {
			row.leave(row.queue, err)
		}
	}
}

var errResultCount = errors.New("the server has not answered for each task")

// skipKnown finds the old rows that an interrupted round has added, and rejects the others if they have expired.
func (r *Relay) skipKnown(ctx context.Context, rows []*row) error {
	rows = slices.DeleteFunc(rows, func(r *row) bool { return r.age < lookUpAfter && !r.expired })
	if len(rows) == 0 {
		return nil
	}
	req := &v1.AwaitTasksRequest{Namespace: r.Namespace, Queue: rows[0].queue, Wait: durationpb.New(0)}
	for _, row := range rows {
		req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: row.task.Id, Key: row.task.Key})
	}
	resp, err := r.Tasks.AwaitTasks(ctx, req)
	noQueue := reason.Of(err) == reason.QueueNotFound
	if !noQueue && len(resp.GetResults()) != len(rows) {
		return cmp.Or(err, errResultCount)
	}
	for i, row := range rows {
		switch {
		case noQueue || codes.Code(resp.Results[i].GetError().GetCode()) == codes.NotFound:
			if row.expired {
				row.reject(errExpired)
			}
		case resp.Results[i].GetError() != nil:
			return reason.FromItem(resp.Results[i].Error)
		default:
			row.fate = added
		}
	}
	return nil
}

func (r *Relay) add(ctx context.Context, rows []*row) error {
	if len(rows) == 0 {
		return nil
	}
	req := &v1.AddTasksRequest{Namespace: r.Namespace, Queue: rows[0].queue, ItemErrors: true}
	for _, row := range rows {
		req.Tasks = append(req.Tasks, row.task)
	}
	resp, err := r.Tasks.AddTasks(ctx, req)
	if len(resp.GetResults()) != len(rows) {
		return cmp.Or(err, errResultCount)
	}
	judge(rows, resp.Results)
	return nil
}
