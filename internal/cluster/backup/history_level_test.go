package backup_test

import (
	"context"
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/switchyard-dev/switchyard/api/reason"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/node/serverhook"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/server"
)

// startAt starts a cluster of one node at a feature level. It has only the client for backups.
func startAt(t *testing.T, level feature.Level) *node {
	base := ports.Range(t, 10)
	at := func(offset int) string { return fmt.Sprint("127.0.0.1:", base+offset) }
	c := server.DefaultConfig()
	c.Listen, c.Cluster.Listen, c.Cluster.Gossip = at(0), at(1), at(2)
	c.Cluster.ID, c.Cluster.ReplicaSet, c.Node.Name = "older", "s1", "n1"
	c.Cluster.Bootstrap = server.BootstrapConfig{ReplicaSets: 1, Members: 1}
	c.DataDir = t.TempDir()
	made, err := serverhook.New(t.Context(), c, slog.New(slog.DiscardHandler), serverhook.Options{BeginAt: level})
	require.NoError(t, err)
	s := made.(*server.Server)
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	conn, err := grpc.NewClient(s.AdminAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(t, err)
	t.Cleanup(func() {
		conn.Close()
		stop()
		<-done
	})
	await.True(t, "the store has its level", func() bool {
		resp, _ := v1.NewUpgradeServiceClient(conn).DescribeUpgrade(t.Context(), &v1.DescribeUpgradeRequest{})
		return resp.GetLevel() == uint32(level)
	})
	return &node{BackupServiceClient: v1.NewBackupServiceClient(conn), t: t}
}

func TestRestore_writesNoPlaceholdersWhereAnOlderNodeMayReadThem(t *testing.T) {
	n := startAt(t, feature.Fifth)
	source := &v1.BackupSource{Cluster: "lost", BucketCount: 1, FeatureLevel: uint32(feature.Fifth)}
	begin := &v1.RestoreBackupRequest_Begin{Id: "b", Source: source, AnyBucketCount: true, CheckOnly: true}
	var resp *v1.RestoreBackupResponse
	await.NoError(t, "the store accepts the backup", func() error {
		stream, err := n.RestoreBackup(t.Context())
		require.NoError(t, err)
		resp, err = restoring{n, stream}.ask(&v1.RestoreBackupRequest{Step: &v1.RestoreBackupRequest_Begin_{Begin: begin}})
		return err
	})
	require.False(t, resp.GetHistoryMayFollow())
	begin.HistoryFollows = true
	_, err := n.begin(begin)
	require.Equal(t, reason.FeatureNotEnabled, reason.Of(err))
}
