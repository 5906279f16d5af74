//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// cluster is a single node, or several that are a replica set each.
type cluster struct {
	*switchyard.Client
	nodes harness.Cluster
}

func start(ctx context.Context, program, dir string, nodes int) (c *cluster, err error) {
	c = &cluster{}
	if c.nodes, err = harness.NewCluster(program, dir, harness.Layout{Sets: nodes}); err != nil {
		return nil, err
	}
	c.nodes.Set("LOG_LEVEL=error")
	if err := c.nodes.Start(ctx); err != nil {
		c.nodes.Close()
		return nil, err
	}
	c.Client, err = switchyard.Dial(c.nodes[0].Addr)
	return c, err
}

// stop ends the nodes, shows the errors that they have logged, and deletes their data.
func (c *cluster) stop() {
	c.Close()
	c.nodes.Close()
	for _, n := range c.nodes {
		fmt.Fprint(os.Stderr, n.Log())
		_ = os.RemoveAll(n.Dir)
	}
	c.nodes = nil
}

// usage is what a command has taken.
type usage struct {
	took, cpu time.Duration
	memory    int64 // peak, in bytes
}

func (u usage) String() string {
	return fmt.Sprintf("%.0f s, %.0f s of CPU, %d MB of memory", u.took.Seconds(), u.cpu.Seconds(), u.memory/1e6)
}

// run runs a command, and returns its JSON output.
func (c *cluster) run(args ...string) ([]byte, usage, error) {
	cmd := c.nodes[0].Command(context.Background(), append(args, "-o", "json")...)
	cmd.Dir = "" // -location may be relative.
	var out, stderr strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &stderr
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return nil, usage{}, err
	}
	// The peak that wait4 reports would include the memory of this process, from before the exec.
	done, peak := make(chan error, 1), int64(0)
	go func() { done <- cmd.Wait() }()
	for {
		select {
		case err := <-done:
			if err != nil {
				return nil, usage{}, fmt.Errorf("switchyard %s: %w: %s", args[0], err, &stderr)
			}
			return []byte(out.String()), usage{time.Since(began), cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), peak << 10}, nil
		case <-time.After(50 * time.Millisecond):
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid))
			_, rest, _ := strings.Cut(string(status), "VmHWM:")
			_, _ = fmt.Sscan(rest, &peak) // It stays as it is if the process has ended.
		}
	}
}

// backup is the output of "backup create".
type backup struct {
	Tasks int64 `json:"tasks"`
	Bytes int64 `json:"bytes"`
	Added int64 `json:"added_bytes"`
}

func (c *cluster) backUp(args ...string) (b backup, u usage, err error) {
	out, u, err := c.run(append([]string{"backup", "create"}, args...)...)
	if err == nil {
		err = json.Unmarshal(out, &b)
	}
	return b, u, err
}

// ready returns the number of ready tasks in the queue.
func (c *cluster) ready(ctx context.Context) (int64, error) {
	resp, err := v1.NewQueueServiceClient(c.Conn()).DescribeQueue(ctx, &v1.DescribeQueueRequest{Queue: queue})
	return resp.GetCounts().GetReady(), err
}
