package fanout

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/matching/rows/queuerow"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// staleAtThird is an owner without tasks, whose queue is routed by backlog. It finds a poll stale in its third turn.
type staleAtThird struct {
	v1.UnimplementedMatchingServiceServer
	t     *testing.T
	sent  time.Time
	turns int
}

func (s *staleAtThird) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return s, false, nil
}

func (s *staleAtThird) DescribePartition(context.Context, *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	return &v1.DescribePartitionResponse{Counts: &v1.PartitionCounts{Read: 2, Write: 2, Version: 1, BacklogCap: 1000, Backlog: []byte{5, 0}}}, nil
}

func (s *staleAtThird) PartitionPollTasks(_ context.Context, r *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	require.Equal(s.t, time.Since(s.sent), time.Duration(r.GetWaited()))
	time.Sleep(r.GetRequest().GetWait().AsDuration())
	s.turns++
	return &v1.PartitionPollTasksResponse{Stale: s.turns == 3}, nil
}

func TestPoll_keepsItsAgeFromTurnToTurnAndEndsWhenItIsStale(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		owner := &staleAtThird{t: t, sent: time.Now()}
		q, err := New(Options{Peers: owner, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		_, err = q.PollTasks(t.Context(), &v1.PollTasksRequest{Namespace: "n", Queue: "q", Wait: durationpb.New(time.Minute)})
		require.NoError(t, err)
		require.Equal(t, 3, owner.turns)
	})
}

// wanderer is an owner whose partition moves after 20 s of each poll, until the third.
type wanderer struct {
	v1.UnimplementedMatchingServiceServer
	err   error
	waits []time.Duration
}

func (w *wanderer) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) {
	return w, false, nil
}

func (w *wanderer) DescribePartition(context.Context, *v1.DescribePartitionRequest) (*v1.DescribePartitionResponse, error) {
	return &v1.DescribePartitionResponse{Counts: &v1.PartitionCounts{Read: 1, Write: 1}}, nil
}

func (w *wanderer) wait(d time.Duration) error {
	w.waits = append(w.waits, d)
	if len(w.waits) == 3 {
		time.Sleep(d)
		return nil
	}
	time.Sleep(20 * time.Second)
	return w.err
}

func (w *wanderer) PartitionPollTasks(_ context.Context, r *v1.PartitionPollTasksRequest) (*v1.PartitionPollTasksResponse, error) {
	return &v1.PartitionPollTasksResponse{Response: &v1.PollTasksResponse{}}, w.wait(r.GetRequest().GetWait().AsDuration())
}

func (w *wanderer) PartitionPollCalls(_ context.Context, r *v1.PartitionPollCallsRequest) (*v1.PartitionPollCallsResponse, error) {
	return &v1.PartitionPollCallsResponse{Response: &v1.PollCallsResponse{}}, w.wait(r.GetRequest().GetWait().AsDuration())
}

func TestPoll_oneWhosePartitionMovesDoesNotWaitAnew(t *testing.T) {
	for name, err := range map[string]error{
		"moved":           reason.New(codes.Unavailable, reason.PartitionMoved, nil, "moved"),
		"outdated counts": queuerow.StaleCounts(&v1.PartitionCounts{Read: 1, Write: 1}, routing.Root("n", "q"), "moved"),
	} {
		for _, calls := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					w := &wanderer{err: err}
					q, err := New(Options{Peers: w, Logger: slog.New(slog.DiscardHandler)})
					require.NoError(t, err)
					began, wait := time.Now(), durationpb.New(50*time.Second)
					if calls {
						_, err = q.PollCalls(t.Context(), &v1.PollCallsRequest{Namespace: "n", Queue: "q", Wait: wait})
					} else {
						_, err = q.PollTasks(t.Context(), &v1.PollTasksRequest{Namespace: "n", Queue: "q", MaxTasks: 1, Wait: wait})
					}
					require.NoError(t, err)
					require.InDelta(t, 50, time.Since(began).Seconds(), 1, "%v", w.waits)
				})
			})
		}
	}
}
