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
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// withDescriptors returns a command that runs another with ulimit -n.
func withDescriptors(limit int) []string {
	return []string{"sh", "-c", fmt.Sprintf(`ulimit -n %d; exec "$@"`, limit), "sh"}
}

func TestAttacks_clusterPortsLeaveDescriptorsAndLetNodesIn(t *testing.T) {
	if !*attacks {
		tier.LeaveTo(t, "attacks")
	}
	const limit = 256
	n, cluster, gossip := newNode(t, t.TempDir()), ports.Address(t), ports.Address(t)
	n.Set("NODE_NAME=n1", "CLUSTER_ID=c", "CLUSTER_LISTEN="+cluster, "CLUSTER_GOSSIP="+gossip)
	n.Under = withDescriptors(limit)
	n.Args = []string{"server"}
	n.launch()
	await.NoError(t, "the node serves", func() error { return n.said("serving") })
	for range 400 {
		hostile.Dial(t, gossip)
		hostile.Dial(t, cluster)
	}
	_, err := v1.NewStorageServiceClient(dial(t, cluster)).StorageInfo(t.Context(), &v1.StorageInfoRequest{})
	require.NoError(t, err)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Pid()))
	require.NoError(t, err)
	t.Logf("%d descriptors are open", len(open))
	require.Less(t, len(open), limit/2)
	require.NotContains(t, n.Log(), "too many open files")
}
