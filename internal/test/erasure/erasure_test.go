package erasure

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/leaks"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// The tenants.
const erased, kept = "zebrafinch", "wagtail"

func TestMain(m *testing.M) { os.Exit(pgtest.Main(m)) }

// requireGone searches the answers, the files and a new backup of each node. It must find the other tenant there, or it proves nothing.
func requireGone(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		files, err := leaks.Find(n.Dir, erased)
		require.NoError(t, err)
		assert.Empty(t, files, "files with the erased tenant")

		answers := answersOf(t, n)
		assert.NotContains(t, answers, erased)
		assert.Contains(t, answers, kept)
	}
	dir := t.TempDir()
	_, err := nodes[0].Run(t.Context(), "backup", "create", dir)
	require.NoError(t, err)
	rows, err := leaks.Backups(t.Context(), dir)
	require.NoError(t, err)
	assert.NotContains(t, string(rows), erased, "the backup")
	assert.Contains(t, string(rows), "the prompt of "+kept, "the backup")
	assert.Contains(t, string(rows), "a token for "+kept, "the backup")
}

func answersOf(t *testing.T, n *harness.Node) (all string) {
	for _, command := range []string{
		"task list chats --limit 0 --state all", "task search", "queue describe chats", "queue errors chats", "erasure list", "access audit",
	} {
		await.NoError(t, command, func() error {
			out, err := n.Run(t.Context(), append(strings.Fields(command), "-o", "json")...)
			all += out
			return err
		})
	}
	return all
}

func requireInFiles(t *testing.T, text string, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		await.True(t, text+" is in a file", func() bool {
			files, err := leaks.Find(n.Dir, text)
			return err == nil && len(files) > 0
		})
	}
}

func start(t *testing.T, l harness.Layout) harness.Cluster {
	nodes := harness.StartCluster(t, l, "MATCHING_KEEP_COMPLETED=24h")
	_, err := nodes[0].Run(t.Context(), "queue", "create", queue, "--partitions", "4")
	require.NoError(t, err)
	return nodes
}

func masterOf(t *testing.T, nodes harness.Cluster) (index int) {
	await.NoError(t, "a master", func() error {
		var members []struct{ Node, State string }
		out, err := nodes[0].Run(t.Context(), "shard", "members", "-o", "json")
		if err := cmp.Or(err, json.Unmarshal([]byte(out), &members)); err != nil {
			return err
		}
		index = slices.IndexFunc(nodes, func(n *harness.Node) bool {
			return slices.Contains(members, struct{ Node, State string }{filepath.Base(n.Dir), "master"})
		})
		if index < 0 {
			return fmt.Errorf("there is none in %v", members)
		}
		return nil
	})
	return index
}

func TestErasure_leavesNothingOnASingleServer(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	t.Parallel()
	n := start(t, harness.Layout{})[0]
	c := connect(t, n)
	c.fill()
	_, err := n.Stop(os.Interrupt, await.Limit) // A stop writes the rows to tables.
	require.NoError(t, err)
	require.NoError(t, n.Start(t.Context()))
	requireInFiles(t, erased, n)

	c.erase()
	c.awaitDone()
	requireInFiles(t, kept, n)
	requireGone(t, n)

	n.Kill()
	require.NoError(t, n.Start(t.Context()))
	requireGone(t, n)
}

func TestErasure_outlivesItsMasterAndWaitsForThatMember(t *testing.T) {
	tier.Declare(t, tier.NoRace)
	t.Parallel()
	nodes := start(t, harness.Layout{Members: 3})
	first := masterOf(t, nodes)
	master := nodes[first]
	c := connect(t, nodes[(first+1)%3])
	c.fill()
	requireInFiles(t, erased, nodes...)

	c.erase()
	master.Kill()
	c.await("only the member that is down is pending", func(e *v1.Erasure) bool {
		return e.State == v1.ErasureState_ERASURE_STATE_CLEANING && len(e.Pending) == 1 && e.Pending[0].Member == filepath.Base(master.Dir)
	})
	c.add(kept, 10, 1)
	requireInFiles(t, erased, master)

	require.NoError(t, master.Start(t.Context()))
	c.awaitDone()
	requireInFiles(t, kept, nodes...)
	requireGone(t, nodes...)
}

func TestErasure_leavesNothingInADumpOfPostgreSQL(t *testing.T) {
	tier.Declare(t, tier.NoRace, tier.CI)
	t.Parallel()
	database := pgtest.New(t)
	nodes := start(t, harness.Layout{Postgres: database.URL()})
	c := connect(t, nodes[0])
	c.fill()
	inDump := func(text string) bool {
		dump, err := database.Dump()
		require.NoError(t, err)
		return bytes.Contains(dump, []byte(text)) || bytes.Contains(dump, hex.AppendEncode(nil, []byte(text)))
	}
	require.True(t, inDump(erased))

	c.erase()
	c.awaitDone()
	assert.False(t, inDump(erased))
	assert.True(t, inDump(kept))
	requireGone(t, nodes...)
}
