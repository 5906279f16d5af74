package harness

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// Program returns the switchyard program of the working tree.
func Program(t testing.TB) string {
	t.Helper()
	program, err := Build(Server)
	must(t, err)
	return program
}

// Prepare returns a node in a temporary directory, and does not start it.
func Prepare(t testing.TB, program string, args ...string) *Node {
	t.Helper()
	n, err := NewNode(program, t.TempDir(), args...)
	must(t, err)
	closeAtEnd(t, n)
	return n
}

// StartDev runs the working tree's `switchyard dev` with further arguments.
func StartDev(t testing.TB, args ...string) *Node {
	t.Helper()
	n := Prepare(t, Program(t), append([]string{"dev"}, args...)...)
	must(t, n.Start(t.Context()))
	return n
}

// StartCluster runs a cluster of the working tree's program, with settings as for Node.Set.
func StartCluster(t testing.TB, l Layout, settings ...string) Cluster {
	t.Helper()
	c, err := NewCluster(Program(t), t.TempDir(), l)
	must(t, err)
	for _, n := range c {
		closeAtEnd(t, n)
	}
	c.Set(settings...)
	must(t, c.Start(t.Context()))
	return c
}

// StartProcess is Spawn for a test.
func StartProcess(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := Spawn(cmd, filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() {
		p.Kill()
		showIfFailed(t, p)
	})
	return p
}

func closeAtEnd(t testing.TB, n *Node) {
	t.Cleanup(func() {
		n.Close()
		showIfFailed(t, n.Process)
	})
}

func showIfFailed(t testing.TB, p *Process) {
	if t.Failed() && p != nil {
		t.Logf("last words of %s:\n%s", title(p.cmd), p.Tail())
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
