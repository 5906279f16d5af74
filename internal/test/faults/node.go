//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/recorded"
)

// node is a process of the cluster. It can be started again and again on the same directory. Its
// methods may be called concurrently.
type node struct {
	name, set string
	addr      string    // for clients
	internal  string    // where it listens for other nodes, who reach it through the wires
	data      string    // its directory
	database  *database // which it has instead of a directory; nil on Raft
	output    string    // the file that has what it prints
	program   string
	args      []string
	wires     *wires
	conn      *grpc.ClientConn // of clients
	admin     *grpc.ClientConn // of the operator and of those who ask for counts
	page      []int64          // see steer; nil when it cannot be steered

	mu      sync.Mutex
	env     []string
	process *harness.Process // of its latest start
	wanted  bool             // it should run: when it ends, it did so by itself
	frozen  bool
	// excused: it suffers from something after which it may end by itself.
	excused bool
}

// start launches the process, unless it runs, and does not wait for it to be ready.
func (n *node) start() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.wanted = true
	return n.launch()
}

// restart launches the process again if it has ended by itself. Whoever has ended it since may be changing
// its directory.
func (n *node) restart() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.wanted {
		return nil
	}
	return n.launch()
}

// launch is start for those who hold the lock.
func (n *node) launch() error {
	if n.process.Running() {
		return nil
	}
	cmd := harness.Command(context.Background(), n.program, n.args...)
	cmd.Env = append(cmd.Env, n.env...)
	p, err := harness.Spawn(cmd, n.output)
	if err != nil {
		return err
	}
	n.process = p
	n.frozen = false
	n.wires.runs(n.name, p.Pid())
	return nil
}

// setEnv sets variables for the next start.
func (n *node) setEnv(variables ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.env = append(n.env, variables...) // The last value of a name counts.
}

// latest returns the process, or nil before the first start.
func (n *node) latest() *harness.Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process
}

func (n *node) running() bool { return n.latest().Running() }

// up tells whether the process runs and does not stand still.
func (n *node) up() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.process.Running() && !n.frozen
}

// endedByItself tells whether the process is gone though nobody ended it, and whether that is
// its own fault.
func (n *node) endedByItself() (ended, guilty bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.wanted && n.process != nil && !n.process.Running(), !n.excused
}

// excuse says that the node may end by itself from now on, or may no longer.
func (n *node) excuse(excused bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.excused = excused
}

func (n *node) signal(s syscall.Signal) (exited <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.process == nil {
		ended := make(chan struct{})
		close(ended)
		return ended
	}
	switch s {
	case syscall.SIGSTOP, syscall.SIGCONT:
		n.frozen = s == syscall.SIGSTOP
	default:
		n.wanted = false
	}
	_ = n.process.Signal(s) // an error means that it has ended
	return n.process.Done()
}

// unsupervise leaves the process running, but it is not started again when it ends by itself.
func (n *node) unsupervise() (exited <-chan struct{}) { return n.signal(0) }

// kill ends the process without a warning and waits for its end.
func (n *node) kill() { <-n.signal(syscall.SIGKILL) }

// freeze lets the process stand still until it is thawed.
func (n *node) freeze() { n.signal(syscall.SIGSTOP) }
func (n *node) thaw()   { n.signal(syscall.SIGCONT) }

// stopTime is how long a node that is told to stop may take.
const stopTime = 12 * time.Second

// stop tells the process to stop. It returns its exit code, and an error when it had to be killed.
func (n *node) stop() (code int, err error) { return n.stopWithin(stopTime) }

func (n *node) stopWithin(limit time.Duration) (code int, err error) {
	n.unsupervise()
	if p := n.latest(); p != nil {
		return p.Stop(syscall.SIGTERM, limit)
	}
	return 0, nil
}

// lastWords is the end of what the process has printed since its last start, for people.
func (n *node) lastWords() string {
	const most = 600
	tail := n.latest().Tail()
	return tail[max(len(tail)-most, 0):]
}

// panics matches the first words of a process that ends by a panic, and the log of one that goes on.
var panics = regexp.MustCompile(`(?m)^(panic|fatal error): |panicked`)

// crash finds a panic in all that the node has printed.
func (n *node) crash() (text string, found bool) {
	b, err := os.ReadFile(n.output)
	if err != nil {
		return "", false
	}
	at := panics.FindIndex(b)
	if at == nil {
		return "", false
	}
	return string(b[at[0]:min(at[0]+1000, len(b))]), true
}

// httpClient is for short questions; a frozen node must not hold them up.
var httpClient = &http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func (n *node) get(path string) (status int, body string) {
	response, err := httpClient.Get("http://" + n.addr + path)
	if err != nil {
		return 0, ""
	}
	defer response.Body.Close()
	b, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, ""
	}
	return response.StatusCode, string(b)
}

func (n *node) ready() bool { return harness.Ready(n.addr)(context.Background()) == nil }

// metric returns the sum of a metric over its labels, NaN-free: 0 when the node does not tell.
func (n *node) metric(name string) float64 {
	_, body := n.get("/metrics")
	return sumOfMetric(body, name)
}

func sumOfMetric(body, name string) (sum float64) {
	for line := range strings.Lines(body) {
		f := strings.Fields(line)
		if len(f) == 2 && (f[0] == name || strings.HasPrefix(f[0], name+"{")) {
			if v, err := strconv.ParseFloat(f[1], 64); err == nil {
				sum += v
			}
		}
	}
	return sum
}

// isMaster tells whether the node believes that it is master of its replica set.
func (n *node) isMaster() bool { return n.up() && n.metric("switchyard_store_master") == 1 }

// waitReady waits until the node takes calls, in whichever process the supervisor has started by then.
func (n *node) waitReady(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !n.ready() {
		if !n.running() {
			return fmt.Errorf("%s is not ready: %w: %s", n.name, harness.ErrEnded, n.lastWords())
		}
		if !recorded.Pause(ctx, 30*time.Millisecond) {
			return fmt.Errorf("%s is not ready after %v: %s", n.name, limit, n.lastWords())
		}
	}
	return nil
}

// setAside moves what is in the node's directory away and returns where to. The node must not run.
func (n *node) setAside() (string, error) {
	for i := 1; ; i++ {
		to := fmt.Sprintf("%s.aside-%d", n.data, i)
		if _, err := os.Stat(to); err == nil {
			continue
		}
		if err := os.MkdirAll(to, 0o700); err != nil {
			return "", err
		}
		// The directory itself may be a mount, so its entries are moved.
		entries, err := filepath.Glob(filepath.Join(n.data, "*"))
		for _, e := range entries {
			err = errors.Join(err, command("mv", e, to))
		}
		return to, err
	}
}

// putBack replaces what is in the node's directory by a copy of another. The node must not run.
func (n *node) putBack(from string) error {
	entries, err := filepath.Glob(filepath.Join(n.data, "*"))
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(e))
	}
	return errors.Join(err, copyDirectory(from, n.data))
}

func copyDirectory(from, to string) error {
	if err := os.MkdirAll(to, 0o700); err != nil {
		return err
	}
	return command("cp", "-a", "--sparse=always", from+"/.", to)
}

// command runs a tool of the system.
func command(name string, args ...string) error {
	_, err := harness.Output(harness.Command(context.Background(), name, args...))
	return err
}
