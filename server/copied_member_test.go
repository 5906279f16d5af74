package server

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestCluster_aCopyStopsEvenIfANodeThatDoesNotKnowTheOriginalLetsItIn(t *testing.T) {
	tier.Declare(t, tier.CI)
	c, apart := newTestCluster(t), newTestCluster(t)
	c.bootstrap(c.add("n1", "s1", allRoles...))
	config := c.again("n1")
	dir := filepath.Join(t.TempDir(), "copy")
	c.end("n1")
	require.NoError(t, os.CopyFS(dir, os.DirFS(config.DataDir)))
	original := c.start(config)
	await.True(t, "the original is ready", func() bool { return original.Ready() == nil })

	unaware := apart.add("n2", "s1", allRoles...)
	config.DataDir = dir
	config.Listen = ports.Address(t)
	config.Cluster.Listen = ports.Address(t)
	config.Cluster.Gossip = ports.Address(t)
	config.Cluster.Seeds = []string{unaware.member.Members.Address(), original.member.Members.Address()}
	copied := apart.start(config)
	copied.fails = true
	await.True(t, "the copy is marked", func() bool { _, err := os.Stat(filepath.Join(dir, "do-not-start")); return err == nil })
	require.ErrorContains(t, copied.wait(), "is a copy")
	workOff(t, original, original, "q", 5)
}
