package servercmd

import (
	"fmt"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/shard"
	"github.com/switchyard-dev/switchyard/internal/shard/engine/raftengine"
	"github.com/switchyard-dev/switchyard/server"
)

// TestServerProblem_aFullDiskIsOneSentence, whatever was being written when the space ran out.
func TestServerProblem_aFullDiskIsOneSentence(t *testing.T) {
	cfg := server.Config{DataDir: "/data"}
	for want, err := range map[string]error{
		"the disk of /data is full; free at least 3 MiB there, then try again": &shard.Error{Code: shard.StoreFailed, Err: &raftengine.FullDiskError{Dir: "/data", Missing: 3 << 20}},
		"the disk of /data is full; free some space there, then try again":     &os.PathError{Op: "write", Path: "/data/access-keys", Err: syscall.ENOSPC},
	} {
		var exit *cli.ExitError
		require.ErrorAs(t, serverProblem(cfg, fmt.Errorf("server: %w", err)), &exit)
		require.Equal(t, cli.ExitStore, exit.Code)
		require.EqualError(t, exit, want)
	}
}
