package workcmd

import (
	"runtime"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
)

// The runtime derives GOMAXPROCS from the cgroup's CPU limit.
func TestWork_runsAsManyCommandsAsItMayUseCPUs(t *testing.T) {
	limit := runtime.NumCPU() + 1
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(limit))
	assert.Equal(t, strconv.Itoa(limit), NewWorkCommand(&cli.App{}).Flag("concurrency").DefValue)
}
