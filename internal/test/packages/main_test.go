//go:build linux

package packages

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const repository = "../../.."

var (
	enabled = flag.Bool("packages", false, "build a release and test it; see the package's documentation")
	dist    = flag.String("dist", "", "test the release in this `directory`, instead of building one")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if *enabled && *dist == "" {
		dir, err := os.MkdirTemp("", "switchyard-dist-")
		if err == nil {
			defer os.RemoveAll(dir)
			*dist = dir
			_, err = output(release(dir))
		}
		if err != nil {
			panic(err)
		}
	}
	m.Run()
}

// release is the command that builds a release for this machine.
func release(dir string) *exec.Cmd {
	return exec.Command("make", "-C", repository, "release", "PLATFORMS=linux/"+runtime.GOARCH, "DIST="+dir)
}

// need skips a test without -packages. With it, a missing program is a failure.
func need(t *testing.T, programs ...string) {
	if !*enabled {
		tier.LeaveTo(t, "packages")
	}
	require.Zero(t, os.Geteuid(), "these tests need root")
	for _, program := range append(programs, "ip", "nsenter", "unshare") {
		_, err := exec.LookPath(program)
		require.NoError(t, err)
	}
}

// artifact returns the path of this machine's file of the release with the given suffix.
func artifact(t *testing.T, suffix string) string {
	found, _ := filepath.Glob(filepath.Join(*dist, "switchyard_*_linux_"+runtime.GOARCH+suffix))
	require.Len(t, found, 1, suffix)
	return abs(t, found[0])
}

// unpackArchive returns a directory with the contents of the archive.
func unpackArchive(t *testing.T) string {
	dir := t.TempDir()
	run(t, "tar", "-xf", artifact(t, ".tar.gz"), "-C", dir, "--strip-components=1")
	return dir
}

func abs(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	require.NoError(t, err)
	return path
}

func read(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

// output returns a command's standard output. The error has all that it printed.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), err
}

func must(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := output(cmd)
	require.NoError(t, err)
	return out
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	return must(t, exec.Command(program, args...))
}

// buffer can be read while a process writes to it.
type buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func (b *buffer) await(t *testing.T, text string) {
	t.Helper()
	await.NoError(t, "the output has "+text, func() error {
		if out := b.String(); !strings.Contains(out, text) {
			return fmt.Errorf("it is: %s", out)
		}
		return nil
	})
}

// quickStart runs the README's three commands: a server, an add and a worker.
func quickStart(t *testing.T, b *box) {
	block := regexp.MustCompile("(?s)```sh\n(switchyard dev.*?)\n```").FindStringSubmatch(read(t, repository+"/README.md"))
	require.NotNil(t, block, "the README has no quick start")
	var commands [][]string
	for line := range strings.Lines(block[1]) {
		line, _, _ = strings.Cut(line, "#")
		commands = append(commands, strings.Fields(line))
	}
	require.Len(t, commands, 3)
	server, add, worker := commands[0], commands[1], commands[2]
	b.background(server...).await(t, "Switchyard is running.")
	b.run(add...)
	b.background(worker...).await(t, add[len(add)-1])
	await.True(t, "the task is completed", func() bool { return b.run("switchyard", "task", "list", add[2], "-o", "json") == "[]" })

	commit := run(t, "git", "rev-parse", "HEAD")[:12]
	require.Regexp(t, `^switchyard \S+ \(`+commit+`(, modified)?\) go.*, feature level \d+$`, b.run("switchyard", "version"))
}
