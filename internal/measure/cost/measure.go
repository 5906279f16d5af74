package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"time"

	"github.com/prometheus/procfs"
)

const runTimeout = 2 * time.Minute

// measure runs a scenario once, on a new server. The start and the preparation do not count towards CPU time.
func (p programs) measure(ctx context.Context, s scenario, scratch string) (sample, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	addresses, err := freeAddresses()
	if err != nil {
		return sample{}, err
	}
	data := filepath.Join(scratch, "data")
	defer os.RemoveAll(data)
	server := exec.CommandContext(ctx, p.server, "server")
	server.Env = []string{
		"SWITCHYARD_DATA_DIR=" + data, "SWITCHYARD_LISTEN=" + addresses[0], "SWITCHYARD_ADMIN_LISTEN=" + addresses[1],
		"SWITCHYARD_LOG_LEVEL=error",
	}
	// The SDK repeats its first calls until the server is there.
	load := exec.CommandContext(ctx, p.load, addresses[0], s.name, strconv.Itoa(s.tasks))
	input, err := load.StdinPipe()
	if err != nil {
		return sample{}, err
	}
	output, err := load.StdoutPipe()
	if err != nil {
		return sample{}, err
	}
	processes := [2]*exec.Cmd{server, load}
	for _, cmd := range processes {
		cmd.Stderr = os.Stderr
		if err := cmd.Start(); err != nil {
			return sample{}, err
		}
		defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	}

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
func readAtPause(lines *bufio.Scanner, processes [2]*exec.Cmd) (s sample, err error) {
	if !lines.Scan() {
		return s, errors.New("the load program ended early")
	}
	for i, cmd := range processes {
		process, err := procfs.NewProc(cmd.Process.Pid)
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

func freeAddresses() (addresses [2]string, err error) {
	for i := range addresses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return addresses, err
		}
		defer l.Close()
		addresses[i] = l.Addr().String()
	}
	return addresses, nil
}
