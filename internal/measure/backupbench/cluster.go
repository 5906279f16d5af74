//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/switchyard-dev/switchyard"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// cluster is a single node, or several that are a replica set each.
type cluster struct {
	*switchyard.Client
	program, dir, address string
	nodes                 []*exec.Cmd
}

func start(ctx context.Context, program, dir string, network, nodes int) (c *cluster, err error) {
	at := func(node, port int) string { return fmt.Sprintf("127.29.%d.%d:%d", network, node, port) }
	c = &cluster{program: program, dir: filepath.Join(dir, fmt.Sprint("cluster-", network)), address: at(1, 7480)}
	for i := 1; i <= nodes; i++ {
		env := []string{"LISTEN=" + at(i, 7480), "ADMIN_LISTEN=" + at(i, 7483), "DATA_DIR=" + filepath.Join(c.dir, fmt.Sprint(i)), "LOG_LEVEL=error"}
		if nodes > 1 {
			env = append(env, fmt.Sprint("NODE_NAME=n", i), fmt.Sprint("CLUSTER_ID=bench-", network), fmt.Sprint("CLUSTER_REPLICA_SET=s", i),
				"CLUSTER_LISTEN="+at(i, 7481), "CLUSTER_GOSSIP="+at(i, 7482), "CLUSTER_SEEDS="+at(1, 7482),
				fmt.Sprint("CLUSTER_BOOTSTRAP_REPLICA_SETS=", nodes), "CLUSTER_BOOTSTRAP_MEMBERS=1")
		}
		node := exec.Command(program, "server")
		node.Env = strings.Split("SWITCHYARD_"+strings.Join(env, "\nSWITCHYARD_"), "\n")
		node.Stderr, node.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := node.Start(); err != nil {
			return nil, err
		}
		c.nodes = append(c.nodes, node)
	}
	if c.Client, err = switchyard.Dial(c.address); err != nil {
		return nil, err
	}
	return c, await.Poll(ctx, time.Minute, 200*time.Millisecond, func() error {
		_, _, err := c.run("queue", "list")
		return err
	})
}

// stop ends the nodes and deletes their data.
func (c *cluster) stop() {
	c.Close()
	for _, node := range c.nodes {
		_ = node.Process.Kill()
		_ = node.Wait() // It was killed.
	}
	_ = os.RemoveAll(c.dir)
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
	cmd := exec.Command(c.program, append(args, "-o", "json", "--address", c.address)...)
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
