package queues

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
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
	synctest.Test(t, func(t *testing.T) {
		owner := &staleAtThird{t: t, sent: time.Now()}
		q, err := New(Options{Peers: owner, Logger: slog.New(slog.DiscardHandler)})
		require.NoError(t, err)
		_, err = q.PollTasks(t.Context(), &v1.PollTasksRequest{Namespace: "n", Queue: "q", Wait: durationpb.New(time.Minute)})
		require.NoError(t, err)
		require.Equal(t, 3, owner.turns)
	})
}
