package crashtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

func TestDevDirectory_becomesAClusterOfThreeUnderLoad(t *testing.T) {
	processTest(t)
	dir := t.TempDir()
	command := func(args ...string) error {
		cmd := harness.Command(t.Context(), harness.Program(t), args...)
		cmd.Dir = dir
		_, err := harness.Output(cmd)
		return err
	}
	// Each node needs consecutive ports, which are free on a loopback address that nobody else uses.
	host := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(250))
	var nodes [3]*node
	for i := range nodes {
		addr := fmt.Sprintf("%s:%d", host, 17480+10*i)
		nodes[i] = newNode(t, filepath.Join(dir, "dev"), "--listen", addr)
		nodes[i].Addr = addr
		nodes[i].Env = nil
	}
	launch := func(i int) {
		nodes[i].Args = []string{"server", "--config", fmt.Sprintf("%s/switchyard-cluster/n%d/switchyard.yaml", dir, i+1)}
		nodes[i].launch()
	}
	first := nodes[0]
	first.start()
	require.NoError(t, command("--address", first.Addr, "add", "kept", "from before"))
	l := startLoad(t, first.Addr, "grow", rand.Uint64())
	progress := func() {
		before := l.added.Load()
		await.True(t, "tasks are added", func() bool { return l.added.Load() >= before+tasksPerKill })
	}
	progress()

	require.NoError(t, command("cluster", "init", "--from", "dev", nodes[0].Addr, nodes[1].Addr, nodes[2].Addr))
	launch(2)
	launch(1)
	first.interrupt()
	launch(0)
	progress()
	await.True(t, "the cluster is bootstrapped", func() bool {
		err := command("--address", first.Addr, "cluster", "bootstrap", "--replica-sets", "1", "--members", "3")
		t.Log("bootstrap:", err)
		return err == nil
	})
	progress()
	require.ErrorContains(t, command("cluster", "init", "--from", "dev", "--dir", "again"), "already")

	// Without the original directory, the history can only be complete if the other two have everything.
	first.Kill()
	require.NoError(t, os.RemoveAll(first.data))
	launch(0)
	progress()
	l.drain()
	judge(t, l.recorder)
	require.NoError(t, command("--address", first.Addr, "queue", "describe", "kept"))
}
