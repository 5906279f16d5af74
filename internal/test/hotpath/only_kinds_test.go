package hotpath

import (
	"context"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
)

func TestOnlyKinds_costsNoAllocationPerTask(t *testing.T) {
	const polls, each = 20, 100
	address := startNode(t)
	client := dial(t, address, "first")
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	defer conn.Close()
	perPoll := func(queue string, only bool) float64 {
		_, err := client.Queues().Create(t.Context(), queue, switchyard.QueueConfig{Partitions: 1})
		require.NoError(t, err)
		for range polls {
			_, err = client.AddMany(t.Context(), queue, slices.Repeat([]switchyard.Task{{Kind: "k"}}, each))
			require.NoError(t, err)
		}
		req := &v1.PollTasksRequest{Queue: queue, MaxTasks: each, Kinds: []string{"j", "k"}, OnlyKinds: only}
		return allocations(t, polls, func() error {
			resp, err := v1.NewTaskServiceClient(conn).PollTasks(context.Background(), req)
			require.Len(t, resp.GetTasks(), each)
			return err
		})
	}
	all, only := perPoll("all", false), perPoll("only", true)
	t.Logf("a poll for %d tasks: %.0f allocations, and %.0f with only_kinds", each, all, only)
	require.Less(t, only, all+each/2)
}
