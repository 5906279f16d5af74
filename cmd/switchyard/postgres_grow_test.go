package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

func TestPostgres_oneServerWaitsHandsOverAndGrowsIntoACluster(t *testing.T) {
	pg := pgtest.New(t)
	program := harness.Program(t)
	run := func(n *harness.Node, args ...string) string {
		t.Helper()
		out, err := n.Run(t.Context(), args...)
		require.NoError(t, err)
		return out
	}
	waits := func(n *harness.Node, why string) {
		t.Helper()
		await.NoError(t, "/readyz says: "+why, func() error {
			resp, err := http.Get("http://" + n.Addr + "/readyz")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusServiceUnavailable || !strings.Contains(string(text), why) {
				return fmt.Errorf("%s: %s", resp.Status, text)
			}
			return nil
		})
	}
	single := func() *harness.Node {
		n := harness.Prepare(t, program, "server")
		n.Set("ADMIN_SHARED=true", "BUCKET_COUNT=32", "POSTGRES_URL="+pg.URL(), "POSTGRES_MUST_EXIST=true", "POSTGRES_STANDBY=true")
		require.NoError(t, n.Launch())
		return n
	}
	stop := func(n *harness.Node) {
		code, err := n.Stop(os.Interrupt, await.Limit)
		require.NoError(t, err)
		require.Zero(t, code)
	}

	require.NoError(t, pg.Stop())
	first := single()
	waits(first, "connection refused")
	require.NoError(t, pg.Restart())
	waits(first, "postgres.must_exist")
	run(first, "postgres", "migrate", "--postgres-url", pg.URL())
	require.NoError(t, first.AwaitReady(t.Context()))
	ids := []string{run(first, "add", "q", "first")}

	second, third := single(), single()
	waits(second, "standby")
	waits(third, "standby")
	stop(third)
	first.Kill()
	require.NoError(t, second.AwaitReady(t.Context()))
	ids = append(ids, run(second, "add", "q", "second"))

	var nodes []*harness.Node
	args := []string{"cluster", "init", "--postgres-url", pg.URL(), "--from-schema", "switchyard"}
	for _, name := range []string{"n1", "n2", "n3"} {
		n := harness.Prepare(t, program, "server", "--config", filepath.Join(second.Dir, "switchyard-cluster", name, "switchyard.yaml"))
		n.Addr = fmt.Sprint("127.0.0.1:", ports.Range(t, 6))
		n.Env = nil
		nodes, args = append(nodes, n), append(args, n.Addr)
	}
	require.NotContains(t, run(second, args...), pgtest.Password)
	for _, n := range nodes {
		require.NoError(t, n.Launch())
		waits(n, "once the single server")
	}
	ids = append(ids, run(second, "add", "q", "meanwhile"))
	stop(second)
	for i, n := range nodes {
		require.NoError(t, n.AwaitReady(t.Context()))
		require.Contains(t, run(n, "task", "get", "q", ids[i]), ids[i])
	}
	await.NoError(t, "a deep check passes", func() error {
		_, err := nodes[0].Run(t.Context(), "shard", "check", "--deep")
		return err
	})
	require.ErrorContains(t, second.Start(t.Context()), "belongs to replica set s1")
}
