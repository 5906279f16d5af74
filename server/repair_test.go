package server

import (
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestRepairQueue_reachesAnOwnerAndRowsOnOtherNodes(t *testing.T) {
	c := newTestCluster(t)
	a := c.add("a", "s", RoleFrontend, RoleStorage)
	c.add("b", "", RoleMatching)
	c.bootstrap(a)
	conn, tasks := connect(t, a.Server), tasksFor("default", 1)
	await.NoError(t, "a task is added", func() error { _, err := v1.NewTaskServiceClient(conn).AddTasks(shortly(t), tasks); return err })
	stream, err := v1.NewClusterServiceClient(conn).RepairQueue(shortly(t), &v1.RepairQueueRequest{Queue: "q", Fix: true})
	require.NoError(t, err)
	for rows := int64(0); rows == 0; {
		resp, err := stream.Recv()
		require.NoError(t, err)
		require.True(t, resp.Report.Fixed)
		require.Empty(t, resp.Report.Findings)
		rows = resp.Report.Rows
	}
}
