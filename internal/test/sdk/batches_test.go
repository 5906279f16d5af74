package sdk_test

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func TestBatchHandler_retriesSinglyWhatHasNoAnswer(t *testing.T) {
	t.Parallel()
	client := connect(t)
	refs := add(t, client, "q", 4, switchyard.Task{Kind: "k", MaxAttempts: 1})
	var singles []string
	var log strings.Builder
	options := switchyard.BatchOptions{Size: 4, Wait: time.Hour, RetrySingly: true}
	_, stop := work(t, client, switchyard.BatchHandler(options, func(_ context.Context, items []*switchyard.BatchItem) error {
		if len(items) == 1 {
			singles = append(singles, string(items[0].Payload))
			if string(items[0].Payload) == "1" {
				return errors.New("a bad row")
			}
			return nil
		}
		for _, item := range items {
			assert.NoError(t, item.SetResultJSON("of the batch"))
			if string(item.Payload) == "0" {
				item.Done(nil)
			}
		}
		panic("boom")
	}), switchyard.WorkerOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	outcomes, _ := client.AwaitAll(within(t), refs)
	require.NoError(t, stop())
	assert.ElementsMatch(t, []string{"1", "2", "3"}, singles)
	assert.ErrorContains(t, outcomes[1].Err, "a bad row")
	require.NoError(t, errors.Join(outcomes[0].Err, outcomes[2].Err, outcomes[3].Err))
	assert.Contains(t, outcomes[0].Task.Result.String(), "of the batch")
	assert.Empty(t, outcomes[2].Task.Result.Data)
	assert.NotContains(t, log.String(), "one attempt")
}

func TestBatchHandler_warnsOnceOfOneAttemptAndOfAnOlderServer(t *testing.T) {
	t.Parallel()
	client, err := switchyard.Dial(connect(t).Conn().Target(), switchyard.WithGRPC(grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if info, ok := reply.(*v1.GetServerInfoResponse); ok {
				info.Features = slices.DeleteFunc(info.Features, func(name string) bool { return name == feature.DeferredTimeouts })
			}
			return err
		})))
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	refs := add(t, client, "q", 2, switchyard.Task{Kind: "k", MaxAttempts: 1, Timeout: 20 * time.Second})
	var log strings.Builder
	handler := switchyard.BatchHandler(switchyard.BatchOptions{Wait: time.Hour}, func(context.Context, []*switchyard.BatchItem) error { return nil })
	_, stop := work(t, client, handler, switchyard.WorkerOptions{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	_, err = client.AwaitAll(within(t), refs)
	require.NoError(t, err)
	require.NoError(t, stop())
	assert.Equal(t, 1, strings.Count(log.String(), "have one attempt"))
	assert.Equal(t, 1, strings.Count(log.String(), "shortens the wait"))
}
