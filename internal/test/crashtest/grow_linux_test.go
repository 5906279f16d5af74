package crashtest

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestDevDirectory_becomesAClusterOfThreeUnderLoad(t *testing.T) {
	processTest(t)
	dir := t.TempDir()
	command := func(args ...string) error {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	// Each node needs consecutive ports, which are free on a loopback address that nobody else uses.
	host := fmt.Sprintf("127.%d.%d.1", 1+rand.IntN(250), rand.IntN(250))
	var nodes [3]*node
	for i := range nodes {
		nodes[i] = newNode(t, filepath.Join(dir, "dev"))
		nodes[i].addr = fmt.Sprintf("%s:%d", host, 17480+10*i)
	}
	launch := func(i int) {
		nodes[i].launchIn(dir, "server", "--config", fmt.Sprintf("switchyard-cluster/n%d/switchyard.yaml", i+1))
	}
	first := nodes[0]
	first.start()
	require.NoError(t, command("--address", first.addr, "add", "kept", "from before"))
	l := startLoad(t, first.addr, "grow", rand.Uint64())
	progress := func() {
		before := l.added.Load()
		await.True(t, "tasks are added", func() bool { return l.added.Load() >= before+tasksPerKill })
	}
	progress()

	require.NoError(t, command("cluster", "init", "--from", "dev", nodes[0].addr, nodes[1].addr, nodes[2].addr))
	launch(2)
	launch(1)
	first.interrupt()
	launch(0)
	progress()
	await.True(t, "the cluster is bootstrapped", func() bool {
		err := command("--address", first.addr, "cluster", "bootstrap", "--replica-sets", "1", "--members", "3")
		t.Log("bootstrap:", err)
		return err == nil
	})
	progress()
	require.ErrorContains(t, command("cluster", "init", "--from", "dev", "--dir", "again"), "already")

	// Without the original directory, the history can only be complete if the other two have everything.
	first.kill()
	require.NoError(t, os.RemoveAll(first.data))
	launch(0)
	progress()
	l.drain()
	judge(t, l.recorder)
	require.NoError(t, command("--address", first.addr, "queue", "describe", "kept"))
}
