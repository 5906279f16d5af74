package proxies

import (
	"flag"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var enabled = flag.Bool("proxies", false, "run nginx, HAProxy, Caddy and the servers of the releases")

// currentProgram returns the path of the working tree's switchyard program.
func currentProgram(t *testing.T) string {
	if !*enabled {
		tier.LeaveTo(t, "proxies")
	}
	return harness.Program(t)
}

// command is a run of the program as a client.
type command struct {
	*harness.Process
	t *testing.T
}

func (c command) exitCode() int {
	c.t.Helper()
	code, err := c.Wait(await.Limit)
	require.NoError(c.t, err)
	return code
}

// awaitOutput waits for a text, after which the command must still run.
func (c command) awaitOutput(text string) {
	c.t.Helper()
	await.True(c.t, "it prints "+text, func() bool { return strings.Contains(c.Log(), text) || !c.Running() })
	require.True(c.t, c.Running(), "the command has ended while %q was awaited", text)
}
