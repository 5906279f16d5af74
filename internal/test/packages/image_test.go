//go:build linux

package packages

import (
	"crypto/x509"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// image is the unpacked image.
type image struct {
	root   string
	Config struct {
		Entrypoint, Cmd, Env []string
		User, WorkingDir     string
		Healthcheck          struct{ Test []string }
	}
}

func unpackImage(t *testing.T) *image {
	need(t, "skopeo", "umoci")
	dir, archive := t.TempDir(), "docker-archive:"+artifact(t, ".docker.tar")
	img := &image{root: dir + "/bundle/rootfs"}
	require.NoError(t, json.Unmarshal([]byte(run(t, "skopeo", "inspect", "--config", "--raw", archive)), img))
	run(t, "skopeo", "copy", archive, "oci:"+dir+"/oci:test")
	run(t, "umoci", "unpack", "--image", dir+"/oci:test", dir+"/bundle")
	return img
}

// volume returns a new volume for a directory. As with Docker, it begins as a copy of the image's.
func (img *image) volume(t *testing.T, target string) []string {
	dir := t.TempDir() + "/volume"
	run(t, "cp", "-a", img.root+target, dir)
	return []string{dir, target, "rw"}
}

// container runs the image as its configuration says, on a read-only root. mounts are triples of source, target and mode.
func (img *image) container(t *testing.T, command, env, mounts []string) *box {
	c := img.Config
	if command == nil {
		command = c.Cmd
	}
	uid, gid, _ := strings.Cut(c.User, ":")
	unshare, err := exec.LookPath("unshare")
	require.NoError(t, err)
	env = slices.Concat(c.Env, env)
	b := newBox(t, syscall.SysProcAttr{}, slices.Concat([]string{abs(t, "testdata/container.sh"), img.root}, mounts, []string{"--", "env", "-i"}, env,
		[]string{unshare, "--root", img.root, "--wd", c.WorkingDir, "--setuid", uid, "--setgid", gid}, c.Entrypoint, command)...)
	b.env, b.user = env, []string{"--setuid", uid, "--setgid", gid}
	return b
}

// awaitHealth runs the image's health check until it passes.
func (img *image) awaitHealth(c *box) {
	check := img.Config.Healthcheck.Test
	require.Equal(c.t, "CMD", check[0])
	c.await(check[1:]...)
}

func TestImage_runsTheQuickStartAsItsOwnUserOnAReadOnlyRoot(t *testing.T) {
	img := unpackImage(t)
	assert.Equal(t, "65532:65532", img.Config.User)
	assert.True(t, x509.NewCertPool().AppendCertsFromPEM([]byte(read(t, img.root+"/etc/ssl/certs/ca-certificates.crt"))))
	cat := t.TempDir() + "/cat"
	build := exec.Command("go", "build", "-o", cat, "./testdata/cat")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	must(t, build)

	// The container needs a first process. This one keeps out of the quick start's way.
	c := img.container(t, []string{"dev", "--memory", "--listen", "127.0.0.1:9000"}, nil, append(img.volume(t, "/data"), cat, "/bin/cat", "ro"))
	c.start()
	c.log.await(t, "Switchyard is running.")
	_, err := output(c.command(img.Config.Healthcheck.Test[1:]...))
	require.ErrorContains(t, err, "exit status 1", "the health check passes without a node")
	quickStart(t, c)
	img.awaitHealth(c)
	assert.Contains(t, read(t, "/proc/"+c.pid()+"/status"), "Uid:\t65532")
	_, err = output(c.command("switchyard", "cert", "ca", "--dir", "/tmp"))
	assert.ErrorContains(t, err, "read-only file system")
}

func TestImage_servesOthersOnlyWithCredentialsOrConsent(t *testing.T) {
	img := unpackImage(t)
	data := img.volume(t, "/data")
	refused := img.container(t, nil, nil, data)
	refused.start()
	refused.log.await(t, "access.allow_anonymous")

	c := img.container(t, nil, []string{"SWITCHYARD_ACCESS_ALLOW_ANONYMOUS=true"}, data)
	c.start()
	img.awaitHealth(c)
	c.run("switchyard", "add", "jobs", "hello")
	assert.Zero(t, c.stop(syscall.SIGTERM))
}

func TestImage_isTheSameInTheArchiveForRegistries(t *testing.T) {
	need(t, "skopeo")
	found, _ := filepath.Glob(*dist + "/*.oci.tar")
	require.Len(t, found, 1)
	pushed := "oci:" + t.TempDir() + ":test"
	run(t, "skopeo", "copy", "--all", "oci-archive:"+found[0], pushed)
	assert.JSONEq(t, run(t, "skopeo", "inspect", "--config", "--raw", "docker-archive:"+artifact(t, ".docker.tar")),
		run(t, "skopeo", "--override-arch", runtime.GOARCH, "inspect", "--config", "--raw", pushed))
}

func TestWork_asPID1ReapsOrphansAndStopsGracefully(t *testing.T) {
	need(t)
	dir := unpackArchive(t)
	server := emptyBox(t, dir)
	server.background("switchyard", "dev", "--memory").await(t, "Switchyard is running.")
	// Each command leaves an orphan, and prints more than fits in memory. The payload is its last step.
	const script = `sleep 0.05 >/dev/null 2>&1 & head -c 1100000 /dev/zero; echo "parent $PPID"; eval "$(cat)"`
	worker := newBox(t, syscall.SysProcAttr{}, "nsenter", "--net=/proc/"+server.pid()+"/ns/net",
		"sh", "-ec", `mount -t proc proc /proc; TMPDIR=/missing exec "$@"`, "sh", dir+"/switchyard", "work", "jobs", "-c", "8", "--", "sh", "-c", script)
	worker.start()
	const tasks = 40
	for range tasks {
		server.run("switchyard", "add", "jobs", "true")
	}
	await.True(t, "all tasks are completed", func() bool { return server.run("switchyard", "task", "list", "jobs", "-o", "json") == "[]" })
	await.True(t, "only the worker and its guard are left", func() bool {
		processes, _ := filepath.Glob("/proc/" + worker.pid() + "/root/proc/[0-9]*")
		return len(processes) == 2
	})

	server.run("switchyard", "add", "jobs", "echo waiting >&2; sleep 1")
	worker.log.await(t, "waiting")
	assert.Zero(t, worker.stop(syscall.SIGTERM))
	log := strings.ReplaceAll(worker.log.String(), "\x00", "")
	assert.Equal(t, tasks+1, strings.Count(log, "parent 1\n"))
	assert.Contains(t, log, "completed 41 tasks")
	assert.NotContains(t, log, "failed")
	assert.Equal(t, 1, strings.Count(log, "set TMPDIR"))
}
