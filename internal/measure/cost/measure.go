package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/procfs"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

const runTimeout = 2 * time.Minute

// measure runs a scenario once, on a new server. The start and the preparation do not count towards CPU time.
func (p programs) measure(ctx context.Context, s scenario, scratch string) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	server, err := harness.NewNode(p.server, filepath.Join(scratch, "node"), "server")
	if err != nil {
		return sample{}, err
	}
	defer func() {
		server.Close()
		fmt.Fprint(os.Stderr, server.Log())
		_ = os.RemoveAll(server.Dir)
	}()
	server.Set("ADMIN_LISTEN=127.0.0.1:0", "LOG_LEVEL=error")
	if err := server.Start(ctx); err != nil {
		return sample{}, err
	}
	load := harness.Command(ctx, p.load, server.Addr, s.name, strconv.Itoa(s.tasks))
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
	processes := [2]*harness.Process{server.Process, client}

	lines := bufio.NewScanner(output)
	before, err := readAtPause(lines, processes)
	if err != nil {
		return sample{}, err
	}
	if _, err := io.WriteString(input, "\n"); err != nil {
		return sample{}, err
	}
	after, err := readAtPause(lines, processes)
	for _, i := range []int{serverCPU, clientCPU} {
		after[i] = (after[i] - before[i]) / float64(s.tasks)
	}
	return after, err
}

// readAtPause waits for the load program's next pause, and returns the totals of the server and the load program.
func readAtPause(lines *bufio.Scanner, processes [2]*harness.Process) (s sample, err error) {
	if !lines.Scan() {
		return s, errors.New("the load program ended early")
	}
	for i, p := range processes {
		process, err := procfs.NewProc(p.Pid())
		if err != nil {
			return s, fmt.Errorf("reading /proc, which only Linux has: %w", err)
		}
		stat, err := process.Stat()
		if err != nil {
			return s, err
		}
		status, err := process.NewStatus()
		if err != nil {
			return s, err
		}
		// How much of the program's file is resident depends on the page cache: by 10 MB between equal builds.
		s[serverCPU+i], s[serverMemory+i] = stat.CPUTime()*1e6, float64(status.VmHWM-status.RssFile)/1e6
	}
	return s, nil
}
