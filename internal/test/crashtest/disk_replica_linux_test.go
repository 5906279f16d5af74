package crashtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// small is the member whose disk is smaller than those of the others.
const small = 2

func TestFullDisk_ofOneReplicaLetsItRestartAndCatchUp(t *testing.T) {
	processTest(t)
	tier.Declare(t, tier.Verify)
	t.Parallel()
	remedies := map[string]func(*volumes){"enlarge": (*volumes).enlarge, "rebuild": (*volumes).purgeAndRebuild}
	for name, remedy := range remedies {
		t.Run(name, func(t *testing.T) {
			if !inNamespace(t) {
				return
			}
			v := startOnVolumes(t, 800, 800, 200)
			for range 240 {
				await.NoError(t, "the majority to take tasks", func() error { return v.add("q", 10, 100_000) })
			}
			for range 3 {
				v.awaitRefusal()
				v.nodes[small].Kill()
				require.NoError(t, v.nodes[small].Launch())
			}
			v.awaitRefusal()
			remedy(v)
			require.NoError(t, v.nodes[small].AwaitReady(t.Context()))
			await.NoError(t, "the member to catch up", v.green)
			v.nodes[0].Kill()
			await.NoError(t, "a write that needs the member", func() error { return v.add("other", 1, 1) })
		})
	}
}

// awaitRefusal waits until the small member says once more that it falls behind, which shows that it runs.
func (v *volumes) awaitRefusal() {
	await.NoError(v.t, "the member to fall behind", func() error {
		log, err := os.ReadFile(v.nodes[small].LogFile())
		require.NoError(v.t, err)
		refusals := strings.Count(string(log), "this member is falling behind")
		if refusals == v.refusals {
			return fmt.Errorf("its log is:\n%s", log)
		}
		v.refusals = refusals
		return nil
	})
}

func (v *volumes) green() error {
	out, err := v.nodes[0].Run(v.t.Context(), "shard", "info")
	if err == nil && !strings.Contains(out, "green") {
		return fmt.Errorf("the status is:\n%s", out)
	}
	return err
}

func (v *volumes) enlarge() {
	require.NoError(v.t, syscall.Mount("small", v.disks[small], "tmpfs", syscall.MS_REMOUNT, "size=800m"))
}

func (v *volumes) purgeAndRebuild() {
	out, err := v.nodes[0].Run(v.t.Context(), strings.Fields(purgeQueue+" --timeout 1m")...)
	require.NoError(v.t, err, out)
	v.nodes[small].Kill()
	require.NoError(v.t, os.RemoveAll(filepath.Join(v.disks[small], "data")))
	require.NoError(v.t, v.nodes[small].Launch())
}
