package crashtest

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

// processTest leaves a test out under -short and says so.
func processTest(t *testing.T) {
	t.Helper()
	tier.Declare(t, tier.CI, tier.NoRace)
}

const (
	startTimeout = await.Limit
	stopTimeout  = 25 * time.Second // less than the polls wait that a stop must end
)

// node is a `switchyard dev` whose failures end the test.
type node struct {
	*harness.Node
	t    *testing.T
	data string
}

// newNode prepares a server with its data in the directory.
func newNode(t *testing.T, data string, args ...string) *node {
	t.Helper()
	n := harness.Prepare(t, harness.Program(t))
	n.Args = append([]string{"dev", "--data", data, "--listen", n.Addr}, args...)
	return &node{n, t, data}
}

// launch starts the server and does not wait for it.
func (n *node) launch() {
	n.t.Helper()
	require.NoError(n.t, n.Launch())
}

// start launches the server and waits until it says that it is ready.
func (n *node) start() {
	n.t.Helper()
	n.launch()
	require.NoError(n.t, n.waitReady())
}

func (n *node) waitReady() error { return n.Await(n.t.Context(), startTimeout, harness.Ready(n.Addr)) }

// busyStore are settings under which tables are flushed, snapshots taken and the
// log cut every few moments instead of every few minutes.
var busyStore = []string{"SWITCHYARD_STORAGE_MEMTABLE_BYTES=1048576", "SWITCHYARD_STORAGE_SNAPSHOT_LOG_BYTES=2097152"}

// interrupt asks the server to stop and returns how long that took.
func (n *node) interrupt() time.Duration {
	n.t.Helper()
	began := time.Now()
	require.NoError(n.t, n.Signal(os.Interrupt))
	_, err := n.Wait(stopTimeout)
	require.NoError(n.t, err)
	return time.Since(began)
}

// said tells whether the server has printed the text.
func (n *node) said(text string) error {
	if !strings.Contains(n.Log(), text) {
		return fmt.Errorf("the server has not said %q", text)
	}
	return nil
}

// dial connects to an address that may come and go, until the test ends.
func dial(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := recorded.Dial(addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}
