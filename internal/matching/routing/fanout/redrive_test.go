package fanout

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/matching/routing"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// busy is an owner whose partitions need a second for each redrive, and have one dead task.
type busy struct {
	v1.UnimplementedMatchingServiceServer
}

func (b busy) Owner(routing.Partition) (v1.MatchingServiceServer, bool, error) { return b, false, nil }

func (busy) RedrivePartition(_ context.Context, r *v1.RedrivePartitionRequest) (*v1.RedrivePartitionResponse, error) {
	if r.GetLook() {
		return &v1.RedrivePartitionResponse{DeadAt: []int64{1}}, nil
	}
	time.Sleep(time.Second)
	return &v1.RedrivePartitionResponse{Redriven: 1}, nil
}

// One after the other, a queue with many partitions would need longer than callers wait, and would begin anew each time.
func TestRedrive_partitionsWorkAtTheSameTime(t *testing.T) {
	for name, do := range map[string]func(*redrive, context.Context) error{
		"all":        (*redrive).all,
		"with limit": func(r *redrive, ctx context.Context) error { return r.longest(ctx, 4) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				q, err := New(Options{Peers: busy{}, Logger: slog.New(slog.DiscardHandler)})
				require.NoError(t, err)
				r := &redrive{q: q, id: routing.Root("n", "q"), partitions: 4}
				began := time.Now()
				require.NoError(t, do(r, t.Context()))
				require.EqualValues(t, 4, r.done.tasks.Load())
				require.Equal(t, time.Second, time.Since(began))
			})
		})
	}
}
