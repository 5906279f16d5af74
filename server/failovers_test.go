package server

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/shard/engine"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

// master waits for a member that is the master.
func (c *testCluster) master() (found *testNode) {
	await.True(c.t, "there is a master", func() bool {
		for _, n := range c.nodes {
			if n.member.Storage != nil && n.member.Storage.Status().State == engine.Master {
				found = n
			}
		}
		return found != nil
	})
	return found
}

func TestMetrics_aHandOverIsNoFailover(t *testing.T) {
	for _, store := range []string{"raft", "postgres"} {
		t.Run(store, func(t *testing.T) {
			c := newTestCluster(t)
			if store == "postgres" {
				url := pgtest.New(t).URL()
				schema := pgtest.Schema(t)
				c.with(func(c *Config) { c.Postgres.URL, c.Postgres.Schema = url, schema })
			}
			a := c.add("a", "s1", allRoles...)
			b := c.add("b", "s1", allRoles...)
			c.bootstrap(a)
			count := func() (failovers, elections int) {
				for _, n := range c.nodes {
					s := n.member.Storage.Status()
					failovers += s.Failovers.Count
					elections += len(s.Elected)
				}
				return failovers, elections
			}
			// A new database is like one whose master has resigned.
			first, _ := count()
			if store == "raft" {
				require.Positive(t, first, "nobody has handed over to the first master")
			}
			// On a busy machine, a real failover may come in between.
			await.True(t, "a hand-over adds an election and no failover", func() bool {
				failovers, elections := count()
				if c.master().member.Storage.HandOver(t.Context(), "") != nil {
					return false
				}
				c.master()
				nowFailovers, nowElections := count()
				return nowElections > elections && nowFailovers == failovers
			})
			await.True(t, "the metrics say that all is well", func() bool {
				_, body := get(t, b.Server, "/metrics")
				return strings.Contains(body, "\nswitchyard_node_ready 1\n") && strings.Contains(body, `switchyard_cluster_master_reachable{replica_set="s1"} 1`)
			})
		})
	}
}
