//go:build linux

package kubernetes

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

var enabled = flag.Bool("kubernetes", false, "run helm, kube-apiserver and the chart's pods; needs root")

// hub is the address of the tests on the pods' network.
const hub = "10.77.0.1"

// sandbox is a directory with the program. Its name begins those of the network namespaces.
var sandbox = os.Getenv("KUBERNETES_TEST_SANDBOX")

func TestMain(m *testing.M) {
	if flag.Parse(); !*enabled || sandbox != "" {
		os.Exit(m.Run())
	}
	if err := runInNamespace(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runInNamespace runs the tests again in a network namespace, from which they reach only their pods.
func runInNamespace() error {
	// A pod has no C library.
	if err := os.Setenv("CGO_ENABLED", "0"); err != nil {
		return err
	}
	program, err := harness.Build(harness.Server)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "kube")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	name := filepath.Base(dir)
	defer func() {
		left, _ := filepath.Glob("/run/netns/" + name + "*")
		for _, path := range left {
			_ = exec.Command("ip", "netns", "delete", filepath.Base(path)).Run()
		}
	}()
	for _, args := range [][]string{
		{"install", program, filepath.Join(dir, "switchyard")}, // Pods link to it, so it must be on their file system.
		{"ip", "netns", "add", name},
		{"ip", "-n", name, "link", "set", "lo", "up"},
		{"ip", "-n", name, "link", "add", "pods", "address", "02:00:00:00:00:01", "up", "type", "bridge"},
		{"ip", "-n", name, "address", "add", hub + "/16", "dev", "pods"},
		append([]string{"ip", "netns", "exec", name}, os.Args...),
	} {
		c := exec.Command(args[0], args[1:]...)
		c.Env = append(os.Environ(), "KUBERNETES_TEST_SANDBOX="+dir)
		c.Stdout = os.Stdout
		c.Stderr = os.Stderr
		if err := c.Run(); err != nil {
			return fmt.Errorf("%s: %w", strings.Join(args, " "), err)
		}
	}
	return nil
}

func needFlag(t *testing.T) {
	t.Helper()
	if !*enabled {
		tier.LeaveTo(t, "kubernetes")
	}
}

// try runs a program and returns its standard output. The error has the rest.
func try(stdin string, args ...string) (string, error) {
	var stderr bytes.Buffer
	c := exec.Command(args[0], args[1:]...)
	c.Stdin, c.Stderr = strings.NewReader(stdin), &stderr
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s%s", strings.Join(args, " "), err, out, &stderr)
	}
	return string(out), err
}

func run(t *testing.T, args ...string) string {
	t.Helper()
	out, err := try("", args...)
	require.NoError(t, err)
	return out
}

// eventually leaves room for a slow machine to start an API server or move buckets.
func eventually(t *testing.T, what string, ok func() error) {
	t.Helper()
	require.NoError(t, await.Poll(t.Context(), 2*time.Minute, 200*time.Millisecond, ok), what)
}

// process is a program that runs until the test ends.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

// launch appends the program's output to a file, and shows the end of that if the test fails.
func launch(t *testing.T, c *exec.Cmd, log string) *process {
	t.Helper()
	_, err := os.Stat(log)
	if os.IsNotExist(err) {
		t.Cleanup(func() {
			if text, _ := os.ReadFile(log); t.Failed() {
				t.Logf("%s:\n%s", log, text[max(len(text)-4000, 0):])
			}
		})
	}
	out, err := os.OpenFile(log, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer out.Close()
	c.Stdout, c.Stderr, c.SysProcAttr = out, out, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	require.NoError(t, c.Start())
	p := &process{c, make(chan struct{})}
	go func() {
		_ = c.Wait() // ProcessState has the outcome.
		close(p.exited)
	}()
	t.Cleanup(func() { p.end(syscall.SIGKILL) })
	return p
}

// end sends a signal and returns the exit code.
func (p *process) end(signal syscall.Signal) int {
	_ = p.cmd.Process.Signal(signal) // It may have exited.
	<-p.exited
	return p.cmd.ProcessState.ExitCode()
}
