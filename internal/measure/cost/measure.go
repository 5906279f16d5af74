package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/procfs"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const runTimeout = 2 * time.Minute

// measure runs a scenario once, on a new server. The start and the preparation do not count towards CPU time or bytes.
func (p programs) measure(ctx context.Context, s scenario, scratch string) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	name, nodes := s.load()
	cluster, err := harness.NewCluster(p.server, scratch, harness.Layout{Members: nodes})
	if err != nil {
		return sample{}, err
	}
	defer func() {
		for _, n := range cluster { // before they complain of each other's end
			fmt.Fprint(os.Stderr, n.Log())
		}
		for _, n := range cluster {
			n.Close()
			_ = os.RemoveAll(n.Dir)
		}
	}()
	cluster.Set("LOG_LEVEL=error")
	if s.has(history) {
		cluster.Set("MATCHING_KEEP_COMPLETED=168h")
	}
	if err := cluster.Start(ctx); err != nil {
		return sample{}, err
	}
	if nodes > 1 {
		time.Sleep(2 * time.Second) // Partitions may change owners for cluster.align_changes after the last node has joined.
	}
	var addrs []string
	for _, n := range cluster {
		addrs = append(addrs, n.Addr)
	}
	load := harness.Command(ctx, p.load, strings.Join(addrs, ","), name, strconv.Itoa(s.tasks), strconv.Itoa(s.payloadBytes()))
	load.Stderr = os.Stderr
	input, err := load.StdinPipe()
	if err != nil {
		return sample{}, err
	}
	output, err := load.StdoutPipe()
	if err != nil {
		return sample{}, err
	}
	client, err := harness.Spawn(load, os.DevNull)
	if err != nil {
		return sample{}, err
	}
	defer client.Kill()

	lines := bufio.NewScanner(output)
	before, err := readAtPause(lines, cluster, client)
	if err != nil {
		return sample{}, err
	}
	if _, err := io.WriteString(input, "\n"); err != nil {
		return sample{}, err
	}
	after, err := readAtPause(lines, cluster, client)
	for _, i := range []int{serverCPU, clientCPU, serverWritten} {
		after[i] = (after[i] - before[i]) / float64(s.tasks)
	}
	return after, err
}

// readAtPause waits for the load program's next pause, and returns the totals of the server and the load program.
func readAtPause(lines *bufio.Scanner, cluster harness.Cluster, client *harness.Process) (s sample, err error) {
	if !lines.Scan() {
		return s, errors.New("the load program ended early")
	}
	for _, n := range cluster {
		if err := addUsage(n.Pid(), &s[serverCPU], &s[serverMemory]); err != nil {
			return s, err
		}
		if err := addWritten(n.Pid(), &s[serverWritten]); err != nil {
			return s, err
		}
	}
	err = addUsage(client.Pid(), &s[clientCPU], &s[clientMemory])
	return s, err
}

// addWritten counts what a process has given to the disk, even if that is still in the page cache.
func addWritten(pid int, kilobytes *float64) error {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return err
	}
	counts, err := process.IO()
	*kilobytes += float64(counts.WriteBytes) / 1e3
	return err
}

func addUsage(pid int, micros, megabytes *float64) error {
	process, err := procfs.NewProc(pid)
	if err != nil {
		return fmt.Errorf("reading /proc, which only Linux has: %w", err)
	}
	stat, err := process.Stat()
	if err != nil {
		return err
	}
	status, err := process.NewStatus()
	if err != nil {
		return err
	}
	*micros += stat.CPUTime() * 1e6
	// How much of the program's file is resident depends on the page cache: by 10 MB between equal builds.
	*megabytes += float64(status.VmHWM-status.RssFile) / 1e6
	return nil
}
