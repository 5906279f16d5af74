package values_test

import (
	"bytes"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/switchyardtest"
)

func TestFilter_saysHowManyPayloadsItCouldNotRead(t *testing.T) {
	var log bytes.Buffer
	logger := slog.New(slog.NewTextHandler(&log, nil))
	client := switchyardtest.Start(t, switchyardtest.WithDialOptions(switchyard.WithLogger(logger))).Client
	sealed := envelope.Marshal([]string{envelope.Offload}, []byte("name"), nil)
	_, err := client.AddMany(t.Context(), "q", []switchyard.Task{
		{Kind: "k", Payload: sealed}, {Kind: "k", Payload: sealed}, {Kind: "k", Payload: []byte("offload the ship")},
	})
	require.NoError(t, err)
	filter := switchyard.TaskFilter{PayloadContains: "offload"}
	want := switchyard.Unreadable{Payloads: 2}

	page, err := client.TaskPage(t.Context(), "q", filter, switchyard.ListOptions{})
	require.NoError(t, err)
	require.Len(t, page.Tasks, 1)
	require.Equal(t, want, page.Unreadable)

	for _, err := range client.Tasks(t.Context(), "q", filter, switchyard.ListOptions{ScanLimit: 1}) {
		require.NoError(t, err)
	}
	require.Regexp(t, "encrypted, offloaded or unrestored values.* tasks=2", log.String())

	op, err := client.Queues().UpdateTasks(t.Context(), "q", switchyard.TaskUpdate{Filter: filter, Action: switchyard.ActionCancel})
	require.NoError(t, err)
	op, err = client.Queues().WaitOperation(t.Context(), "q", op.ID)
	require.NoError(t, err)
	require.EqualValues(t, 1, op.Changed)
	require.Equal(t, want, op.Unreadable)
}
