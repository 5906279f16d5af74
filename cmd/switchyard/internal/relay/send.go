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

	"github.com/switchyard-dev/switchyard/api"
	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

const (
	// lookUpAfter is the age from which the server may no longer recognise a repeated add, with a margin.
	lookUpAfter      = 5 * time.Minute
	parallelRequests = 16
)

var errExpired = reason.New(codes.FailedPrecondition, reason.TaskExpired, nil, "its time to live ended before it reached the server")

var errRemembered = reason.New(codes.FailedPrecondition, reason.TaskExpired, nil,
	"its time to live has ended; it can be retried once the server has forgotten that, which takes about 10 minutes")

// A sender passes one page to the server.
type sender struct {
	tasks  v1.TaskServiceClient
	target Target
	// readAt is when the ages of the rows were measured.
	readAt      time.Time
	blocksBatch bool
	// referenced returns the IDs that other rows name.
	referenced func() (map[string]bool, error)
}

// send decides each row of a page.
func (s *sender) send(ctx context.Context, page, outside []*row) {
	if !s.target.takesAges() {
		for _, r := range page {
			r.subtractAge()
		}
	}
	for _, wave := range waves(page, outside) {
		var requests errgroup.Group
		requests.SetLimit(parallelRequests)
		for _, rows := range wave {
			requests.Go(func() error { s.sendToQueue(ctx, rows); return nil })
		}
		_ = requests.Wait() // The errors are in the rows.
	}
	keepGroupsTogether(page)
}

func (s *sender) sendToQueue(ctx context.Context, rows []*row) {
	// An interrupted round may have added the old ones.
	err := s.lookUp(ctx, slices.DeleteFunc(unblocked(rows), func(r *row) bool { return r.age < lookUpAfter && !r.expired }))
	rows = unblocked(rows)
	if err == nil {
		err = s.add(ctx, rows)
	}
	why := reason.Of(err)
	// gRPC itself refuses a message that is too large without a reason.
	tooLarge := why == reason.BatchTooLarge || why == reason.RequestTooLarge || (why == "" && status.Code(err) == codes.ResourceExhausted)
	if tooLarge && len(rows) > 1 {
		s.sendToQueue(ctx, rows[:len(rows)/2])
		s.sendToQueue(ctx, rows[len(rows)/2:])
		return
	}
	for _, row := range rows {
		if tooLarge || why == reason.InvalidQueueName {
			row.reject(err)
		} else if err != nil {
			row.deferTo(row.queue, err)
		}
	}
}

var errResultCount = errors.New("the server has not answered for each task")

// lookUp decides the rows whose tasks the server knows, and those that have expired.
func (s *sender) lookUp(ctx context.Context, rows []*row) error {
	if len(rows) == 0 {
		return nil
	}
	req := &v1.AwaitTasksRequest{Namespace: s.target.Namespace, Queue: rows[0].queue, Wait: durationpb.New(0)}
	for _, row := range rows {
		req.Tasks = append(req.Tasks, &v1.AwaitTasksRequest_Item{Id: row.task.Id, Key: row.task.Key})
	}
	resp, err := s.tasks.AwaitTasks(ctx, req)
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
		case hasExpired(resp.Results[i].GetTask()) && row.task.OnFailure == nil:
			row.reject(errRemembered)
		default:
			row.state = added
		}
	}
	return nil
}

// add decides rows of one queue. With an error, it decides none.
func (s *sender) add(ctx context.Context, rows []*row) error {
	s.leaveExpiredBatches(ctx, rows)
	results, err := s.request(ctx, rows)
	if err != nil {
		return err
	}
	judge(rows, results)
	var expired, doubtful []*row
	for i, r := range rows {
		if r.state == rejected && reason.Of(r.why) == reason.TaskExpired {
			expired = append(expired, r)
		} else if results[i].GetAlreadyAdded() || (results[i].GetMerged() && r.age >= shortWait) {
			doubtful = append(doubtful, r)
		}
	}
	// A retried row counts as added if the server still remembers its expiry. So does an expired one that has replaced older content.
	if err := s.lookUp(ctx, doubtful); err != nil {
		deferAll(doubtful, err)
	}
	if err := s.announceExpiries(ctx, expired); err != nil {
		deferAll(expired, err)
	}
	return nil
}

func deferAll(rows []*row, why error) {
	for _, r := range rows {
		r.deferTo(r.queue, why)
	}
}

// request sends rows of one queue, and returns a result for each.
func (s *sender) request(ctx context.Context, rows []*row) ([]*v1.AddTasksResponse_Result, error) {
	if len(rows) == 0 {
		return nil, nil
	}
	req := &v1.AddTasksRequest{Namespace: s.target.Namespace, Queue: rows[0].queue, ItemErrors: true}
	elapsed := time.Since(s.readAt)
	for _, r := range rows {
		if s.target.takesAges() {
			r.task.Relayed = s.relayed(r, elapsed)
		}
		req.Tasks = append(req.Tasks, r.task)
	}
	resp, err := s.tasks.AddTasks(ctx, req)
	if len(resp.GetResults()) != len(rows) {
		return nil, cmp.Or(err, errResultCount)
	}
	return resp.Results, nil
}

func (s *sender) relayed(r *row, elapsed time.Duration) *v1.Relayed {
	relayed := &v1.Relayed{
		Age:           durationpb.New(min(r.age+elapsed, api.MaxRelayedAge)),
		RefuseExpired: r.task.OnFailure == nil && !r.expired,
		BlocksBatch:   s.blocksBatch,
	}
	if r.contentAge > r.age {
		relayed.ContentAge = durationpb.New(r.contentAge)
	}
	return relayed
}
