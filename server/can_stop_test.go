package server

import (
	"net/http"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func startThreeMembers(t *testing.T) *testCluster {
	c := newTestCluster(t).with(func(c *Config) { c.Health.Listen = "127.0.0.1:0" })
	for _, name := range []string{"a", "b", "c"} {
		c.add(name, "s1", RoleFrontend, RoleMatching, RoleStorage)
	}
	c.bootstrap(c.nodes["a"])
	return c
}

func TestCanStop_oneMemberHasTheReservationUntilItExpiresOrTheMemberIsBack(t *testing.T) {
	tier.Declare(t, tier.CI)
	c := startThreeMembers(t)
	reserve := func(n *testNode, time string) int {
		return statusOf(t, "PUT", n.HealthAddr()+"/healthz/can-stop?for="+time, "")
	}
	awaitAllCanStop := func() {
		for name, n := range c.nodes {
			await.True(t, name+" can stop", func() bool { return statusOf(t, "GET", n.HealthAddr()+"/healthz/can-stop", "") == http.StatusOK })
		}
	}
	for _, time := range []string{"", "0s", "3h"} {
		require.Equal(t, http.StatusBadRequest, reserve(c.nodes["a"], time))
	}
	await.True(t, "a has a short reservation", func() bool { return reserve(c.nodes["a"], "100ms") == http.StatusOK })
	awaitAllCanStop()

	var master *testNode
	await.True(t, "the master has the reservation", func() bool {
		master = c.nodes[c.nodes["a"].member.Storage.Status().Master]
		return master != nil && reserve(master, "1h") == http.StatusOK
	})
	othersStay := func() {
		for _, n := range c.nodes {
			if n != master {
				require.Equal(t, http.StatusServiceUnavailable, reserve(n, "1h"))
			}
		}
	}
	othersStay()
	stopped := make(chan error, 1)
	go func() { stopped <- master.stop() }()
	await.True(t, "it has handed over and stopped", func() bool { othersStay(); return len(stopped) > 0 })
	othersStay()
	c.start(master.config)
	awaitAllCanStop()

	granted := make(chan string, len(c.nodes))
	await.True(t, "one of three simultaneous requests succeeds", func() bool {
		var all sync.WaitGroup
		for name, n := range c.nodes {
			all.Go(func() {
				if reserve(n, "1h") == http.StatusOK {
					granted <- name
				}
			})
		}
		all.Wait()
		return len(granted) > 0
	})
	require.Len(t, granted, 1)
}
