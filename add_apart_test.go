package switchyard

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/test/bufconn"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/bubble"
)

// dialPartlyDown connects to a server that fails each request with a task of the kind "down", after a delay.
func dialPartlyDown(t *testing.T, why string, delay time.Duration) *Client {
	f := newFake()
	f.after = func(_ string, request any) error {
		time.Sleep(time.Millisecond)
		add, _ := request.(*v1.AddTasksRequest)
		if !slices.ContainsFunc(add.GetTasks(), func(s *v1.TaskSpec) bool { return s.GetKind() == "down" }) {
			return nil
		}
		time.Sleep(delay)
		return reason.New(codes.Unavailable, why, nil, "a partition is down")
	}
	listener := bufconn.Listen(1 << 16)
	f.serve(listener)
	t.Cleanup(f.server.GracefulStop)
	f.address = "passthrough:///fake"
	return dialFake(t, f, WithGRPCOnly(), WithGRPC(grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
		return listener.DialContext(ctx)
	})))
}

func TestAdd_dependsOnlyOnItsOwnPartition(t *testing.T) {
	for why, delay := range map[string]time.Duration{reason.OutcomeUnknown: 0, reason.StorageFailed: 0, reason.DeadlineExceeded: time.Minute} {
		t.Run(why, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				client := dialPartlyDown(t, why, delay)
				limits := client.opts.sharing.limits()
				limits.Gather = false // it spins until time has passed
				client.adders.Init(&client.rpc, limits)
				var callers sync.WaitGroup
				for i := range 100 {
					callers.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), time.Second)
						defer cancel()
						kind := []string{"up", "up", "up", "down"}[i%4]
						added, err := client.Add(ctx, "q", Task{Kind: kind})
						assert.Equal(t, kind == "down", err != nil, "%s: %v", kind, err)
						assert.False(t, added.AlreadyAdded)
					})
					if i%20 == 0 {
						time.Sleep(100 * time.Millisecond)
					}
				}
				callers.Wait()
			})
		})
	}
}
