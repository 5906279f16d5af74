package guides

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/pgtest"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

func TestExamples_inGo(t *testing.T) {
	check(t, goExamples(t))
}

func TestExamples_inPython(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	check(t, pythonExamples(t))
}

func TestExamples_inTypeScript(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	check(t, typeScriptExamples(t))
}

func check(t *testing.T, examples []example) {
	for _, e := range examples {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			r := &run{example: e, stdout: filepath.Join(t.TempDir(), "stdout")}
			switch e.name {
			case "testing", "essentialstest":
				r.env = []string{"PATH=" + filepath.Dir(harness.Program(t)) + string(os.PathListSeparator) + os.Getenv("PATH")}
				require.NoError(t, r.start(t, e.command...).Wait(), r.printed(t))
				require.Regexp(t, `PASS|1 passed|pass 1`, r.printed(t))
			case "push":
				r.checkEndpoint(t)
			case "transactions":
				tier.Declare(t, tier.CI)
				url := pgtest.New(t).URL()
				require.NoError(t, pgtest.Exec(url, e.first(t, "sql")))
				r.env = []string{"DATABASE_URL=" + url}
				r.checkProgram(t, "--outbox-url", url)
				var users int
				require.NoError(t, pgtest.Query(url, "SELECT count(*) FROM users", &users))
				require.Equal(t, 1, users)
			default:
				r.checkProgram(t)
			}
		})
	}
}

// A run has the processes of one example, which share a file for their standard output.
type run struct {
	example
	env    []string
	stdout string
}

// pythonWorker matches the comment that tells the reader when and how to start the worker.
var pythonWorker = regexp.MustCompile(`# (Start a worker(?: first)?|Run this file, then start a worker): switchyard-py (.*)`)

func (r *run) checkProgram(t *testing.T, serverFlags ...string) {
	node := harness.StartDev(t, append(serverFlags, "--memory")...)
	r.env = append(r.env, "SWITCHYARD_ADDRESS="+node.Addr)
	var worker *exec.Cmd
	startWorker := func(when string) {
		if m := pythonWorker.FindStringSubmatch(r.source); m != nil && strings.HasPrefix(m[1], when) {
			worker = r.start(t, append([]string{r.command[0], "-m", "switchyard_sdk"}, strings.Fields(m[2])...)...)
		}
	}
	startWorker("Start a worker")
	program := r.start(t, r.command...)
	if strings.Contains(r.source, "until Ctrl-C") {
		worker = program
	} else {
		require.NoError(t, program.Wait())
	}
	startWorker("Run this file")
	if r.name == "schedules" {
		await.NoError(t, "the declared schedule", func() error {
			_, err := node.Run(t.Context(), "schedule", "run", "reports", "nightly")
			return err
		})
	}

	want := r.first(t, "text")
	if worker != nil {
		await.NoError(t, "the whole output", func() error {
			if got := r.printed(t); strings.Count(got, "\n") < strings.Count(want, "\n") {
				return fmt.Errorf("so far it is %q", got)
			}
			return nil
		})
		require.NoError(t, worker.Process.Signal(syscall.SIGTERM))
		require.NoError(t, worker.Wait())
	}
	require.Equal(t, want, r.printed(t))
}

// checkEndpoint pushes one task with a wrong secret, and one with two secrets, as during a rotation.
func (r *run) checkEndpoint(t *testing.T) {
	right := "whsec_" + strings.Repeat("good", 8)
	wrong := "whsec_" + strings.Repeat("evil", 8)
	node := harness.StartDev(t, "--memory")
	addr := ports.Address(t)
	_, port, err := net.SplitHostPort(addr)
	require.NoError(t, err)
	r.env = []string{"PORT=" + port, "SWITCHYARD_PUSH_SECRET=" + right}
	r.start(t, r.command...)
	await.NoError(t, "the endpoint", func() error { return harness.Listening(addr)(t.Context()) })

	push := func(queue, secrets string) error {
		node.ClientEnv = []string{"SWITCHYARD_PUSH_SECRET=" + secrets}
		harness.StartProcess(t, node.Command(t.Context(), "work", queue, "--url", "http://"+addr+"/tasks"))
		_, err := node.Run(t.Context(), "add", queue, `{"to": "ann@example.com"}`, "--max-attempts", "1", "--wait", "--wait-timeout", "2m")
		return err
	}
	require.ErrorContains(t, push("refused", wrong), "401 Unauthorized")
	require.NoError(t, push("mail", wrong+" "+right))
	require.Equal(t, r.first(t, "text"), r.printed(t))
}

func (r *run) start(t *testing.T, command ...string) *exec.Cmd {
	t.Helper()
	stdout, err := os.OpenFile(r.stdout, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer stdout.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	cmd := harness.Command(ctx, command[0], command[1:]...)
	cmd.Env = append(append(cmd.Env, "PYTHONUNBUFFERED=1", "PYTHONDONTWRITEBYTECODE=", "FORCE_COLOR=0"), r.env...)
	cmd.Dir = r.dir
	cmd.Stdout = stdout
	cmd.Stderr = t.Output()
	cmd.WaitDelay = time.Minute
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // It was killed, or the test has waited for it.
	})
	require.NoError(t, cmd.Start())
	return cmd
}

func (r *run) printed(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(r.stdout)
	require.NoError(t, err)
	return string(text)
}
