package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/otlptest"
)

func TestTracing_inAClusterRecordsEachSpanOnce(t *testing.T) {
	collector := otlptest.Start()
	t.Cleanup(collector.Close)
	c := newTestCluster(t)
	c.change = func(c *Config) { c.Tracing.Endpoint = collector.URL }
	owner, front := c.add("owner", "s1", allRoles...), c.add("front", "s1", RoleFrontend)
	c.bootstrap(owner)
	tasks := v1.NewTaskServiceClient(connect(t, front.Server))
	add := someTask("x")
	add.Tasks[0].Headers = map[string]string{"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}
	_, err := tasks.AddTasks(shortly(t), add)
	require.NoError(t, err)
	polled, err := tasks.PollTasks(shortly(t), &v1.PollTasksRequest{Queue: "q", Identity: "w"})
	require.NoError(t, err)
	require.Len(t, polled.GetTasks(), 1)

	for _, name := range []string{"store q", "wait q"} {
		await.True(t, name, func() bool { return len(collector.Spans(name)) > 0 })
		require.Len(t, collector.Spans(name), 1)
		require.Equal(t, "b7ad6b7169203331", collector.Spans(name)[0].Parent)
	}
	require.Equal(t, "w", collector.Spans("wait q")[0].Attributes["switchyard.worker"])
}
