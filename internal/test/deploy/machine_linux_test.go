package deploy

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// commandTime bounds a command. The longest is the download of Debian.
const commandTime = 15 * time.Minute

func output(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), commandTime)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
	if err := cmd.Run(); err != nil {
		return stdout.String(), fmt.Errorf("%v: %w\n%s%s", cmd.Args, err, &stdout, &stderr)
	}
	return strings.TrimSpace(stdout.String()), nil
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := output(program, args...)
	require.NoError(t, err)
	return out
}

// bootScript runs in new mount, network, process and cgroup namespaces, so all that it sets up ends with the machine.
const bootScript = `
cd "$1"
mkdir changes work root
mount -t overlay overlay -o "lowerdir=$2,upperdir=changes,workdir=work" root
mount -t proc proc /proc
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /sys/fs/cgroup
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo "$3" >root/etc/hostname
# As Debian's installer does.
echo "127.0.1.1 $3" >>root/etc/hosts
exec systemd-nspawn --quiet --boot --directory root --machine "$3" --register=no --keep-unit \
	--console=passive --link-journal=no --resolv-conf=off --timezone=off --rlimit=NOFILE="$(ulimit -Hn)"
`

type machine struct {
	t *testing.T
	// outer is systemd-nspawn, and init the machine's systemd.
	outer, init string
}

func boot(t *testing.T, debian, name string) *machine {
	var log bytes.Buffer
	cmd := exec.Command("bash", "-ec", bootScript, "boot", t.TempDir(), debian, name)
	cmd.Stdout, cmd.Stderr = &log, &log
	// Go makes the mounts private only for Unshareflags.
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:   syscall.CLONE_NEWPID,
		Unshareflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWCGROUP,
		UseCgroupFD:  true, CgroupFD: int(newCgroup(t).Fd()), Pdeathsig: syscall.SIGKILL,
	}
	require.NoError(t, cmd.Start())
	m := &machine{t: t, outer: strconv.Itoa(cmd.Process.Pid)}
	t.Cleanup(func() {
		if t.Failed() && m.init != "" {
			journal, _ := m.try("journalctl --lines 40 --unit 'switchyard*'")
			t.Logf("%s:\n%s", name, journal)
		}
		_ = cmd.Process.Kill() // and with it, all in its namespace
		if _ = cmd.Wait(); t.Failed() {
			t.Logf("systemd-nspawn for %s:\n%s", name, &log)
		}
	})
	// Before that, commands would see the files of the real machine.
	await.True(t, "systemd runs on "+name, func() bool {
		require.NotContains(t, read(t, filepath.Join("/proc", m.outer, "stat")), ") Z ", "systemd-nspawn has ended")
		children, _ := os.ReadFile(filepath.Join("/proc", m.outer, "task", m.outer, "children"))
		for _, pid := range strings.Fields(string(children)) {
			if program, _ := os.ReadFile(filepath.Join("/proc", pid, "comm")); string(program) == "systemd\n" {
				m.init = pid
			}
		}
		return m.init != ""
	})
	m.await("systemctl is-active multi-user.target")
	return m
}

// newCgroup creates a cgroup below the test's own, for a machine to manage.
func newCgroup(t *testing.T) *os.File {
	mount := run(t, "findmnt", "--noheadings", "--first-only", "--types", "cgroup2", "--output", "TARGET")
	own := regexp.MustCompile(`(?m)^0::(.*)`).FindStringSubmatch(read(t, "/proc/self/cgroup"))
	require.NotNil(t, own)
	dir, err := os.MkdirTemp(filepath.Join(mount, own[1]), "switchyard-deploy-")
	require.NoError(t, err)
	group, err := os.Open(dir)
	require.NoError(t, err)
	t.Cleanup(func() {
		group.Close()
		var groups []string
		assert.NoError(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				groups = append(groups, path)
			}
			return err
		}))
		for _, path := range slices.Backward(groups) {
			await.NoError(t, "the cgroup is removed", func() error { return os.Remove(path) })
		}
	})
	return group
}

func read(t *testing.T, path string) string {
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

// tryAs runs a script in a login shell on the machine.
func (m *machine) tryAs(user, script string) (string, error) {
	return output("nsenter", "--target", m.init, "--all", "/usr/sbin/runuser", "--login", user, "--command", "set -e -o pipefail\n"+script)
}

func (m *machine) try(script string) (string, error) { return m.tryAs("root", script) }

func (m *machine) runAs(user, script string) string {
	m.t.Helper()
	out, err := m.tryAs(user, script)
	require.NoError(m.t, err)
	return out
}

func (m *machine) run(script string) string {
	m.t.Helper()
	return m.runAs("root", script)
}

func (m *machine) await(script string) {
	m.t.Helper()
	await.NoError(m.t, script, func() error { _, err := m.try(script); return err })
}

// ip changes the machine's network from outside, as whoever lays the cables would.
func (m *machine) ip(commands ...string) {
	for _, c := range commands {
		run(m.t, "nsenter", append([]string{"--target", m.outer, "--net", "ip"}, strings.Fields(c)...)...)
	}
}

// put copies a file to the machine.
func (m *machine) put(from, to string) {
	require.NoError(m.t, os.WriteFile(filepath.Join("/proc", m.init, "root", to), []byte(read(m.t, from)), 0o644))
}
