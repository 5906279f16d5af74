package sdk_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

var ofAcme = switchyard.TaskFilter{FairnessKey: "acme"}

func TestErase_returnsTheCountsOfOneTenant(t *testing.T) {
	t.Parallel()
	client := connect(t)
	ctx := t.Context()
	queues := client.Queues()
	add(t, client, "mail", 2, switchyard.Task{Kind: "k", FairnessKey: "acme"})
	add(t, client, "bills", 1, switchyard.Task{Kind: "k", FairnessKey: "acme"})
	other := add(t, client, "mail", 1, switchyard.Task{Kind: "k", FairnessKey: "globex"})

	preview, err := queues.Erase(ctx, switchyard.EraseOptions{Filter: ofAcme, Queues: []string{"mail"}, DryRun: true})
	require.NoError(t, err)
	require.EqualValues(t, 2, preview.Erased)

	e, err := queues.Erase(ctx, switchyard.EraseOptions{Filter: ofAcme, ErasureID: "ticket-1"})
	require.NoError(t, err)
	require.Equal(t, []int64{3, 3}, []int64{e.Erased, e.Cancelled})
	require.Equal(t, "outside", e.Gaps[0].Reason)
	e, err = queues.WaitErasure(ctx, "ticket-1")
	require.NoError(t, err)
	require.Equal(t, switchyard.ErasureDone, e.State)
	info, err := client.Get(ctx, "mail", other[0].ID)
	require.NoError(t, err)
	require.Equal(t, switchyard.TaskReady, info.State)

	again, err := queues.Erase(ctx, switchyard.EraseOptions{Filter: ofAcme, ErasureID: "ticket-1"})
	require.NoError(t, err)
	require.Equal(t, e, again)
	stopped, err := queues.StopErasure(ctx, "ticket-1")
	require.NoError(t, err)
	require.Equal(t, e, stopped)
	var ids []string
	for listed, err := range queues.Erasures(ctx) {
		require.NoError(t, err)
		ids = append(ids, listed.ID)
	}
	require.Equal(t, []string{"ticket-1", preview.ID}, ids)
	_, err = queues.WaitErasure(ctx, "ticket-2")
	require.ErrorIs(t, err, switchyard.ErrOperationNotFound)
}

func TestErase_refusesWhatHasComeOutEmpty(t *testing.T) {
	t.Parallel()
	queues := connect(t).Queues()
	for name, o := range map[string]switchyard.EraseOptions{
		"or a filter with a condition": {},
		"IDs":                          {Filter: ofAcme, IDs: []string{}},
		"Queues":                       {Filter: ofAcme, Queues: []string{}},
		"Kinds":                        {Filter: switchyard.TaskFilter{Key: "k", Kinds: []string{}}},
		"has no value":                 {Filter: switchyard.TaskFilter{Headers: map[string]string{"tenant": ""}}},
	} {
		_, err := queues.Erase(t.Context(), o)
		require.ErrorContains(t, err, name)
	}
}

func TestErasedObjects_waitsAndListsAllPages(t *testing.T) {
	t.Parallel()
	client := connect(t)
	var tasks []switchyard.Task
	var want []string
	for i := range 1001 {
		name := fmt.Sprintf("%064x", i)
		want = append(want, name)
		tasks = append(tasks, switchyard.Task{Kind: "k", FairnessKey: "acme", Payload: envelope.Marshal([]string{envelope.Offload}, []byte(name), nil)})
	}
	_, err := client.AddMany(t.Context(), "q", tasks)
	require.NoError(t, err)
	e, err := client.Queues().Erase(t.Context(), switchyard.EraseOptions{Filter: ofAcme, NoWait: true})
	require.NoError(t, err)
	var names []string
	for name, err := range client.Queues().ErasedObjects(t.Context(), e.ID) {
		require.NoError(t, err)
		names = append(names, name)
	}
	require.Equal(t, want, slices.Sorted(slices.Values(names)))
}

func TestErase_outlastsLostAnswersAndFailsIfItIsStopped(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	var stopped atomic.Bool
	flaky := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		answer, ok := reply.(interface{ GetErasure() *v1.Erasure })
		if ok && calls.Add(1)%2 == 1 {
			return status.Error(codes.Unavailable, "the answer was lost")
		}
		// A real one is too quick to be stopped.
		if ok && err == nil && stopped.Load() {
			answer.GetErasure().State = v1.ErasureState_ERASURE_STATE_STOPPED
		}
		return err
	}
	client := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithGRPC(grpc.WithChainUnaryInterceptor(flaky)))).Client
	add(t, client, "q", 2, switchyard.Task{Kind: "k", FairnessKey: "acme"})
	e, err := client.Queues().Erase(t.Context(), switchyard.EraseOptions{Filter: ofAcme})
	require.NoError(t, err)
	require.EqualValues(t, 2, e.Erased)

	stopped.Store(true)
	_, err = client.Queues().WaitErasure(t.Context(), e.ID)
	require.ErrorIs(t, err, switchyard.ErrErasureIncomplete)
}
