package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// A Node is a server that can be started again and again, on the same data and address. Its fields may change between
// starts. Nothing else may use it while it starts.
type Node struct {
	// Process is its latest start.
	*Process

	Program string
	// Args begin with "dev" or "server".
	Args []string
	// Under is a command that runs the program, if any.
	Under []string
	// Dir is an absolute path: the working directory of the node and of its commands. It has the log, and by default the data.
	Dir string
	// Addr is where clients connect. NewNode sets it. For a node that was made otherwise, AwaitReady does.
	Addr string
	// Env is added to the environment of the server, and ClientEnv to that of commands.
	Env, ClientEnv []string
	// Key is the API key of commands, if they need one.
	Key string

	releases []func()
}

// NewNode prepares a node with a reserved address, and creates its directory. The caller must close it.
func NewNode(program, dir string, args ...string) (n *Node, err error) {
	n = &Node{Program: program, Args: args}
	if n.Dir, err = filepath.Abs(dir); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	err = n.reserve(&n.Addr)
	n.Set("LISTEN=" + n.Addr)
	return n, err
}

func (n *Node) reserve(addrs ...*string) error {
	for _, into := range addrs {
		addr, release, err := ports.Reserve()
		if err != nil {
			return err
		}
		*into = addr
		n.releases = append(n.releases, release)
	}
	return nil
}

// Set adds settings such as "LOG_LEVEL=warn" to Env. A later one overrides an earlier one.
func (n *Node) Set(settings ...string) {
	for _, s := range settings {
		n.Env = append(n.Env, "SWITCHYARD_"+s)
	}
}

// RequireKey gives the node a new root key, from its next start on, and sets Key.
func (n *Node) RequireKey(ctx context.Context) (err error) {
	if n.Key, err = n.Run(ctx, "access", "key", "new"); err != nil {
		return err
	}
	file := filepath.Join(n.Dir, "root.key")
	n.Set("ACCESS_ROOT_KEY_FILE=" + file)
	return os.WriteFile(file, []byte(n.Key), 0o600)
}

// LogFile has the output of all starts.
func (n *Node) LogFile() string { return filepath.Join(n.Dir, "log") }

// addressFile appears when the server is ready. Unlike /readyz, it can be read whatever the settings for TLS are.
func (n *Node) addressFile() string { return filepath.Join(n.Dir, "address") }

// Launch starts the node, and does not wait for it.
func (n *Node) Launch() (err error) {
	if n.Running() {
		return errors.New("the node runs already")
	}
	if err := os.RemoveAll(n.addressFile()); err != nil { // A killed node leaves it behind.
		return err
	}
	line := slices.Concat(n.Under, []string{n.Program}, n.Args, []string{"--address-file", n.addressFile()})
	cmd := Command(context.Background(), line[0], line[1:]...)
	cmd.Dir = n.Dir
	cmd.Env = append(cmd.Env, n.Env...)
	n.Process, err = Spawn(cmd, n.LogFile())
	return err
}

// AwaitReady waits until the launched node takes calls.
func (n *Node) AwaitReady(ctx context.Context) error {
	return n.Await(ctx, await.Limit, func(context.Context) error {
		addr, err := os.ReadFile(n.addressFile())
		if err != nil {
			return fmt.Errorf("the node is not ready: %w", err)
		}
		if n.Addr == "" {
			n.Addr = strings.TrimSpace(string(addr))
		}
		return nil
	})
}

// Start is Launch and AwaitReady. ctx bounds only the wait.
func (n *Node) Start(ctx context.Context) error { return Cluster{n}.Start(ctx) }

// Command prepares a run of the program as a client of the node.
func (n *Node) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := Command(ctx, n.Program, args...)
	cmd.Dir = n.Dir
	cmd.Env = slices.Concat(cmd.Env, []string{"SWITCHYARD_ADDRESS=" + n.Addr, "SWITCHYARD_API_KEY=" + n.Key}, n.ClientEnv)
	return cmd
}

// Run returns the Output of a Command.
func (n *Node) Run(ctx context.Context, args ...string) (string, error) {
	return Output(n.Command(ctx, args...))
}

// Close kills the node and releases its addresses. Its directory stays.
func (n *Node) Close() {
	n.Kill()
	for _, release := range n.releases {
		release()
	}
}
