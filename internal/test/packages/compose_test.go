//go:build linux

package packages

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/google/uuid"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// project is what `docker-compose config` makes of a file.
type project struct {
	Services map[string]struct {
		Image, Hostname string
		Command         []string
		Environment     map[string]string
		Secrets         []struct{ Source, Target string }
		Volumes         []struct{ Source, Target string }
	}
	Secrets map[string]struct{ File string }
}

// stack does the engine's part for a project: containers, volumes, secrets and a network with names, but no published ports.
type stack struct {
	project
	t       *testing.T
	image   *image
	host    *box // on the network, with the root key
	hosts   string
	volumes map[string][]string
	running map[string]*box
}

// up runs setup.sh in a copy of deploy/compose, and starts the services of a file.
func up(t *testing.T, file string) *stack {
	need(t, "docker-compose")
	s := &stack{t: t, image: unpackImage(t), host: emptyBox(t, unpackArchive(t)), volumes: map[string][]string{}, running: map[string]*box{}}
	dir := t.TempDir()
	run(t, "cp", repository+"/deploy/compose/setup.sh", repository+"/deploy/compose/"+file, dir)
	s.host.run(dir + "/setup.sh")
	key := read(t, dir+"/secrets/root.key")
	s.host.run(dir + "/setup.sh")
	require.Equal(t, key, read(t, dir+"/secrets/root.key"), "a second setup has replaced the key")
	require.Equal(t, "700", run(t, "stat", "-c", "%a", dir+"/secrets"))
	s.host.env = append(s.host.env, "SWITCHYARD_API_KEY="+key)
	require.NoError(t, json.Unmarshal([]byte(run(t, "docker-compose", "-f", dir+"/"+file, "config", "--format", "json")), &s.project))

	s.host.shell("ip link add br0 type bridge; ip address add 10.0.0.1/24 dev br0; ip link set br0 up")
	hosts := "127.0.0.1 localhost\n"
	for name := range s.Services {
		hosts += s.ip(name) + " " + name + "\n"
	}
	s.hosts = dir + "/hosts"
	require.NoError(t, os.WriteFile(s.hosts, []byte(hosts), 0o644))
	for name := range s.Services {
		s.start(name)
	}
	for _, c := range s.running {
		s.image.awaitHealth(c)
	}
	return s
}

func (s *stack) ip(name string) string {
	return fmt.Sprint("10.0.0.", 2+slices.Index(slices.Sorted(maps.Keys(s.Services)), name))
}

// start creates a new container for a service. Its volumes are those of the previous one.
func (s *stack) start(name string) {
	t, service := s.t, s.Services[name]
	require.Contains(t, run(t, "tar", "-xOf", artifact(t, ".docker.tar"), "manifest.json"), `"`+service.Image+`"`)
	var env []string
	for variable, value := range service.Environment {
		env = append(env, variable+"="+value)
	}
	mounts := []string{s.hosts, "/etc/hosts", "ro"}
	for _, secret := range service.Secrets {
		mounts = append(mounts, s.Secrets[secret.Source].File, "/run/secrets/"+path.Base(cmp.Or(secret.Target, secret.Source)), "ro")
	}
	for _, v := range service.Volumes {
		if s.volumes[v.Source] == nil {
			s.volumes[v.Source] = s.image.volume(t, v.Target)
		}
		mounts = append(mounts, s.volumes[v.Source]...)
	}
	c := s.image.container(t, service.Command, env, mounts)
	link := "veth" + c.pid()
	configure := func(b *box, script string) {
		must(t, exec.Command("nsenter", "--target", b.pid(), "--net", "--uts", "sh", "-ec", script))
	}
	configure(s.host, fmt.Sprintf("ip link add %[1]s type veth peer eth0 netns %[2]s; ip link set %[1]s master br0 up; ip neigh flush all", link, c.pid()))
	configure(c, fmt.Sprintf("hostname %s; ip address add %s/24 dev eth0; ip link set eth0 up", cmp.Or(service.Hostname, link), s.ip(name)))
	c.start()
	s.running[name] = c
}

// client runs the command outside the containers, against one of them.
func (s *stack) client(name string, args ...string) string {
	s.t.Helper()
	return s.host.run(append([]string{"switchyard", "--address", s.ip(name) + ":7480", "--admin-address", s.ip(name) + ":7485"}, args...)...)
}

func (s *stack) refusesStrangers(name string) {
	_, err := output(s.host.command("env", "-u", "SWITCHYARD_API_KEY", "switchyard", "--address", s.ip(name)+":7480", "queue", "list"))
	assert.ErrorContains(s.t, err, "exit status 4")
}

func TestCompose_oneNodeKeepsItsTasksInANewContainer(t *testing.T) {
	const name = "switchyard"
	s := up(t, "compose.yaml")
	s.refusesStrangers(name)
	s.client(name, "add", "jobs", "kept")
	s.client(name, "shard", "info")
	assert.Zero(t, s.running[name].stop(syscall.SIGTERM))
	s.start(name)
	s.image.awaitHealth(s.running[name])
	assert.Equal(t, "kept", s.client(name, "work", "jobs", "--exit-when-empty", "--", "cat"))
}

func TestCompose_threeNodesFormAClusterThatSurvivesTheLossOfOne(t *testing.T) {
	s := up(t, "cluster.yaml")
	require.Len(t, s.running, 3)
	s.refusesStrangers("n2")
	s.host.await("sh", "-c", "switchyard --admin-address "+s.ip("n1")+":7485 shard info | grep -i green")
	s.client("n1", "add", "jobs", "kept")
	s.running["n1"].stop(syscall.SIGKILL)
	s.host.await("switchyard", "--address", s.ip("n2")+":7480", "add", "jobs", "--id", uuid.Must(uuid.NewV7()).String(), "later")
	s.start("n1")
	s.image.awaitHealth(s.running["n1"])
	assert.ElementsMatch(t, []string{"kept", "later"}, strings.Fields(s.client("n1", "work", "jobs", "--exit-when-empty", "--", "sh", "-c", `echo "$(cat)"`)))
}
