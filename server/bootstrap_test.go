package server

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func shaped(sets, members int) func(*Config) {
	return func(c *Config) { c.Cluster.Bootstrap = BootstrapConfig{sets, members} }
}

func (n *testNode) waitsWith(t *testing.T, text string) {
	t.Helper()
	await.True(t, n.config.Node.Name+" says: "+text, func() bool { err := n.Ready(); return err != nil && strings.Contains(err.Error(), text) })
}

func (c *testCluster) allReady() {
	c.t.Helper()
	for name, n := range c.nodes {
		await.NoError(c.t, name+" is ready", n.Ready)
	}
}

func TestBootstrap_waitsForAllNodesAndNeverRecreatesALostSet(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	c := newTestCluster(t).with(shaped(2, 1))
	a := c.add("a", "s1", allRoles...)
	a.waitsWith(t, "no node of replica set s2")
	b := c.add("b", "s2", allRoles...)
	c.allReady()
	require.Equal(t, feature.Newest, a.member.Storage.Level())
	await.True(t, "s2 has its share", func() bool { return b.member.Storage.BucketCounts()[shard.Active] == 16 })

	require.NoError(t, a.stop())
	delete(c.nodes, "a")
	a = c.add("a", "s1", allRoles...)
	a.waitsWith(t, "none of its running nodes has data")
	require.Empty(t, a.member.Storage.Status().Members)
}

func TestBootstrap_continuesAfterAnInterruptionAndTakesMoreMembers(t *testing.T) {
	tier.Declare(t, tier.CI)
	t.Parallel()
	c := newTestCluster(t)
	a := c.add("a", "s1", allRoles...)
	// A node that dies early leaves a group without a store.
	require.NoError(t, a.member.Group.Bootstrap(t.Context(), []engine.Member{{ID: "a", Address: a.ClusterAddr(), Voter: true}}))
	config := a.config
	require.NoError(t, a.stop())
	shaped(1, 2)(&config)
	a = c.start(config)
	a.waitsWith(t, "exactly 2 nodes and has 1")
	c.with(shaped(1, 2)).add("b", "s1", allRoles...)
	c.allReady()
	require.Equal(t, feature.Newest, a.member.Storage.Level())

	c.with(shaped(1, 3)).add("c", "s1", allRoles...)
	c.allReady()
	require.Len(t, c.nodes["c"].member.Storage.Status().Members, 3)
}

func TestConfig_advertisedAddressesCanBeMadeOfTheGossipAddress(t *testing.T) {
	load := func(gossip string) (Config, error) {
		return LoadConfig("", []string{"SWITCHYARD_ADVERTISE={ip}:1", "SWITCHYARD_CLUSTER_ADVERTISE={ip}.nodes:2", "SWITCHYARD_CLUSTER_GOSSIP_ADVERTISE=" + gossip})
	}
	for gossip, want := range map[string]string{"[10.0.0.1]:3": "10.0.0.1:1 10-0-0-1.nodes:2", "[fd00::]:3": "[fd00::]:1 fd00--0.nodes:2"} {
		c, err := load(gossip)
		require.NoError(t, err)
		require.Equal(t, want, c.Advertise+" "+c.Cluster.Advertise)
	}
	_, err := load("host:3")
	require.ErrorContains(t, err, "must have an IP address")
}

func TestBootstrap_oneFileServesAllHosts(t *testing.T) {
	c := DefaultConfig()
	c.Listen, c.Cluster.Listen, c.Cluster.Gossip = ":7480", "0.0.0.0:7481", "10.0.0.1:7482"
	c.Cluster.ID, c.Cluster.AllowInsecure, c.Cluster.Bootstrap = "c", true, BootstrapConfig{2, 3}
	c.nameAfterHost("n1.example.com")
	require.NoError(t, c.Validate())
	require.Equal(t, []string{"n1", "n1.example.com:7480", "n1.example.com:7481", ""}, []string{c.Node.Name, c.Advertise, c.Cluster.Advertise, c.Cluster.GossipAdvertise})

	c.Cluster.ReplicaSet = "s3"
	require.ErrorContains(t, c.Validate(), "s1 to s2")
	c.Cluster.Bootstrap.Members = 0
	require.ErrorContains(t, c.Validate(), "cluster.bootstrap.members")
}
