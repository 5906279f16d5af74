package proxies

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

var enabled = flag.Bool("proxies", false, "run nginx, HAProxy, Caddy and the servers of the releases")

// scratch is a directory that lasts as long as the tests.
var scratch string

func TestMain(m *testing.M) {
	var err error
	if scratch, err = os.MkdirTemp("", "proxies-"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	defer os.RemoveAll(scratch)
	m.Run()
}

var build = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "build", "-o", filepath.Join(scratch, "switchyard"), "../../../cmd/switchyard").CombinedOutput()
})

// currentProgram returns the path of the working tree's switchyard program.
func currentProgram(t *testing.T) string {
	if !*enabled {
		t.Skip("needs -proxies")
	}
	out, err := build()
	require.NoError(t, err, "%s", out)
	return filepath.Join(scratch, "switchyard")
}

// process is a program that ends with its test at the latest.
type process struct {
	*exec.Cmd
	t     *testing.T
	log   string
	ended chan struct{}
}

// spawn starts a program in dir, which is its home too.
func spawn(t *testing.T, dir string, env []string, program string, args ...string) *process {
	log, err := os.CreateTemp(dir, "*.log")
	require.NoError(t, err)
	defer log.Close()
	p := &process{exec.Command(program, args...), t, log.Name(), make(chan struct{})}
	p.Dir, p.Stdout, p.Stderr = dir, log, log
	p.Env = append([]string{"HOME=" + dir, "PATH=" + os.Getenv("PATH")}, env...)
	require.NoError(t, p.Start())
	go func() {
		_ = p.Wait()
		close(p.ended)
	}()
	t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		if out := p.output(); t.Failed() {
			t.Logf("%s:\n%s", p, out[max(len(out)-2000, 0):])
		}
	})
	return p
}

func (p *process) stop(signal syscall.Signal) {
	_ = p.Process.Signal(signal) // It may have ended already.
	p.exitCode()
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *process) exitCode() int {
	await.True(p.t, p.Path+" has ended", func() bool { return !p.running() })
	return p.ProcessState.ExitCode()
}

func (p *process) output() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

// until waits for something for which the process has to keep running.
func (p *process) until(what string, ok func() bool) {
	p.t.Helper()
	await.True(p.t, what, func() bool { return ok() || !p.running() })
	require.True(p.t, p.running(), "%s has ended before %s", p.Path, what)
}

func (p *process) awaitOutput(text string) {
	p.t.Helper()
	p.until("it prints "+text, func() bool { return strings.Contains(p.output(), text) })
}

func (p *process) awaitListening(address string) {
	p.t.Helper()
	p.until("it listens", func() bool {
		c, err := net.Dial("tcp", address)
		return err == nil && c.Close() == nil
	})
}
