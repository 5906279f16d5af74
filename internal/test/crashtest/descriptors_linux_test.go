package crashtest

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/hostile"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// limitDescriptors starts the servers of a test with ulimit -n.
func limitDescriptors(t *testing.T, limit int) {
	real := program
	t.Cleanup(func() { program = real })
	program = t.TempDir() + "/limited"
	require.NoError(t, os.WriteFile(program, fmt.Appendf(nil, "#!/bin/sh\nulimit -n %d\nexec %q \"$@\"\n", limit, real), 0o700))
}

func TestAttacks_clusterPortsLeaveDescriptorsAndLetNodesIn(t *testing.T) {
	if !*attacks {
		t.Skip("runs with -attacks: make attacks")
	}
	const limit = 256
	limitDescriptors(t, limit)
	n, cluster, gossip := newNode(t, t.TempDir()), ports.Address(t), ports.Address(t)
	n.env = []string{
		"SWITCHYARD_LISTEN=" + n.addr, "SWITCHYARD_DATA_DIR=" + n.data, "SWITCHYARD_NODE_NAME=n1",
		"SWITCHYARD_CLUSTER_ID=c", "SWITCHYARD_CLUSTER_LISTEN=" + cluster, "SWITCHYARD_CLUSTER_GOSSIP=" + gossip,
	}
	n.launchIn("", "server")
	await.NoError(t, "the node serves", func() error { return n.said("serving") })
	for range 400 {
		hostile.Dial(t, gossip)
		hostile.Dial(t, cluster)
	}
	_, err := v1.NewStorageServiceClient(dial(t, cluster)).StorageInfo(t.Context(), &v1.StorageInfoRequest{})
	require.NoError(t, err)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid))
	require.NoError(t, err)
	t.Logf("%d descriptors are open", len(open))
	require.Less(t, len(open), limit/2)
	require.NotContains(t, n.output.String(), "too many open files")
}
