package subprocess

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

func TestReapOrphans_leavesNoZombieAndEveryCommandItsExitStatus(t *testing.T) {
	require.NoError(t, unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	defer func() { assert.NoError(t, unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 0, 0, 0, 0)) }()
	defer ReapOrphans()()

	const workers, each = 8, 20
	r := shell(`sleep 0.01 >/dev/null 2>&1 & echo $!; exit $SWITCHYARD_TASK_ATTEMPT`)
	var out bytes.Buffer
	var running sync.WaitGroup
	for range workers {
		running.Go(func() {
			for code := 1; code <= each; code++ {
				assert.EqualError(t, r.Run(t.Context(), Task{Attempt: code}, &out), fmt.Sprint("exit status ", code))
			}
		})
	}
	running.Wait()

	orphans := strings.Fields(out.String())
	require.Len(t, orphans, workers*each)
	for _, orphan := range orphans {
		pid, err := strconv.Atoi(orphan)
		require.NoError(t, err)
		// A zombie still has a process group.
		await.True(t, "the orphan is gone", func() bool {
			_, err := unix.Getpgid(pid)
			return err == unix.ESRCH
		})
	}
}
