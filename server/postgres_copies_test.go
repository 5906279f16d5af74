package server

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/node"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/pgengine/pgdb"
	"github.com/switchyard-dev/switchyard/internal/shard/router"
	"github.com/switchyard-dev/switchyard/internal/shard/storage"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
)

func copyOf(t *testing.T, original *pgtest.Server) string {
	duplicate := pgtest.New(t)
	dump, err := original.Dump()
	require.NoError(t, err)
	require.NoError(t, duplicate.Load(dump))
	return duplicate.URL()
}

// moveTo restarts a node with another URL.
func (c *testCluster) moveTo(n *testNode, url string) *testNode {
	require.NoError(c.t, n.stop())
	n.config.Postgres.URL = url
	return c.start(n.config)
}

func awaitAlert(t *testing.T, at *testNode, level router.Level, code shard.Code) {
	t.Helper()
	await.NoError(t, "there is the alert "+code.String(), func() error {
		store, err := at.member.Cluster().DescribeStore(t.Context(), &v1.DescribeStoreRequest{})
		for _, a := range store.GetAlerts() {
			if a.GetCode() == code.String() && store.GetLevel() == level.String() {
				return nil
			}
		}
		return fmt.Errorf("%v: %w", store.GetAlerts(), err)
	})
}

func TestPostgres_nodeOnAStaleCopyStaysOutWhileTheOthersGoOn(t *testing.T) {
	original := pgtest.New(t)
	c := newTestCluster(t).with(func(c *Config) { c.Postgres.URL = original.URL() })
	// The first node has no seeds, so only the copy can tell it whom to ask.
	a, b := c.add("a", "s1", allRoles...), c.add("b", "s1", allRoles...)
	c.bootstrap(a)
	stale := copyOf(t, original)
	head := func() (seq int) {
		require.NoError(t, pgtest.Query(stale, "SELECT max(seq) FROM switchyard_s1.journal", &seq))
		return seq
	}
	copied := head()
	workOff(t, a, b, "before", 1)

	a = c.moveTo(a, stale)
	await.True(t, "a names the cause", func() bool { return strings.Contains(fmt.Sprint(a.Ready()), "has lost commits") })
	a.config.Cluster.Seeds = []string{b.member.Members.Address()}
	a = c.moveTo(a, stale)
	awaitAlert(t, b, router.Orange, shard.StaleDatabase)
	workOff(t, b, b, "meanwhile", 1)
	c.moveTo(b, stale)
	awaitAlert(t, a, router.Red, shard.LostCommits)
	require.Equal(t, copied, head())

	a = c.moveTo(a, original.URL())
	await.NoError(t, "a is ready", a.Ready)
}

func TestPostgres_anyNodeIsAWitnessUntilARestoreIsDeclared(t *testing.T) {
	original := pgtest.New(t)
	c := newTestCluster(t).with(func(c *Config) {
		c.Postgres.URL = original.URL()
		c.Cluster.Bootstrap = BootstrapConfig{ReplicaSets: 1, Members: 1}
	})
	witness := c.add("witness", "s1", RoleFrontend)
	n := c.add("n", "s1", allRoles...)
	await.NoError(t, "the store is created", n.Ready)
	restored := copyOf(t, original)
	workOff(t, n, n, "lost", 1)
	empty, err := original.Database("empty")
	require.NoError(t, err)
	for _, url := range []string{empty, restored} {
		n = c.moveTo(n, url)
		awaitAlert(t, witness, router.Red, shard.LostCommits)
		require.Error(t, n.Ready())
	}

	require.NoError(t, n.stop())
	declareRestore(t, restored)
	n = c.moveTo(n, restored)
	workOff(t, n, n, "after", 1)

	c.moveTo(n, original.URL())
	awaitAlert(t, witness, router.Red, shard.LostCommits)
}

func TestPostgres_readsThatMayBeStaleCommitNothing(t *testing.T) {
	url := pgtest.New(t).URL()
	c := newTestCluster(t).with(func(c *Config) { c.Postgres.URL = url })
	n := c.add("n", "s1", allRoles...)
	c.bootstrap(n)
	s, stop := startReal(t, func(c *Config) {
		c.Postgres.URL = url
		c.BucketCount = 32
	})
	defer stop()
	alone, err := router.New(router.Options{ReplicaSets: []router.ReplicaSet{s.core.(*node.Single).Storage}})
	require.NoError(t, err)
	defer alone.Close()
	commits := func() (n int) {
		require.NoError(t, pgtest.Query(url, "SELECT txid_current()", &n))
		return n
	}
	const reads = 1000
	before := commits()
	for _, r := range []*router.Router{n.member.Router, alone} {
		for _, mode := range []router.Mode{router.CallRE, router.CallBRE, router.CallBRO, router.CallLR} {
			for range reads {
				_, err := r.Call(t.Context(), 1, mode, storage.KVGet, storage.KVGetArgs([]byte("k")))
				require.NoError(t, err)
			}
		}
	}
	require.Less(t, commits()-before, reads)
}

func declareRestore(t *testing.T, restored string) {
	db, err := pgdb.Connect(t.Context(), pgdb.Config{URL: restored, Schema: "switchyard_s1"})
	require.NoError(t, err)
	defer db.Close()
	store, err := db.Store(t.Context())
	require.NoError(t, err)
	require.NoError(t, db.AcceptLoss(t.Context(), store))
}

func TestPostgres_restoredSetWaitsForOneThatWasAddedAfterItsTime(t *testing.T) {
	pg := pgtest.New(t)
	c := newTestCluster(t).with(func(c *Config) { c.Postgres.URL = pg.URL() })
	first := c.add("first", "s1", allRoles...)
	c.bootstrap(first)
	dump, err := pg.Dump()
	require.NoError(t, err)
	later := c.add("later", "s2", allRoles...)
	await.NoError(t, "the replica set is added", func() error {
		_, err := first.member.Cluster().AddReplicaSet(t.Context(), &v1.AddReplicaSetRequest{Name: "s2", Members: 1})
		return err
	})
	half := func(n *testNode) bool { return n.member.Storage.BucketCounts()[shard.Active] == 16 }
	await.True(t, "buckets have moved", func() bool { return half(later) })
	require.NoError(t, later.stop())
	require.NoError(t, first.stop())
	require.NoError(t, pgtest.Exec(pg.URL(), "DROP SCHEMA switchyard_s1 CASCADE"))
	require.NoError(t, pg.Load(dump))
	declareRestore(t, pg.URL())

	first = c.start(first.config)
	c.add("frontend", "s1", RoleFrontend)
	await.True(t, "it waits", func() bool { return strings.Contains(fmt.Sprint(first.member.Storage.Fenced()), "replica set s2") })
	c.start(later.config)
	await.NoError(t, "it serves", first.Ready)
	require.True(t, half(first))
}
