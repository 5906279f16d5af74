package deploy

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
)

const (
	repository = "../../.."
	// operator is the user at the workstation.
	operator = "admin"
)

var (
	enabled = flag.Bool("deploy", false, "run the commands of docs/deploy.md; see the package's documentation")
	dist    = flag.String("dist", "", "use the deb in this `directory`, instead of building one")
	debian  = flag.String("debian", "", "keep the minimal Debian in this `directory`, and reuse it if it is there")
)

// commands returns the commands of the page.
func commands(t *testing.T) string {
	block := regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindStringSubmatch(read(t, repository+"/docs/deploy.md"))
	require.NotNil(t, block)
	return strings.ReplaceAll(block[1], "_amd64.deb", "_"+runtime.GOARCH+".deb")
}

func TestPage_hasAtMostTenCommands(t *testing.T) {
	lines := strings.Split(commands(t), "\n")
	require.LessOrEqual(t, len(lines), 10)
	for _, line := range lines {
		require.NotRegexp(t, `[;&|]`, regexp.MustCompile(`^for n in \$nodes; do (.*); done$`).ReplaceAllString(line, "$1"), "a line must be one command")
	}
}

func TestPage_leadsToASecureClusterWithNightlyBackups(t *testing.T) {
	if !*enabled {
		tier.LeaveTo(t, "deployment")
	}
	require.Zero(t, os.Geteuid(), "this test needs root")
	for _, program := range []string{"debootstrap", "systemd-nspawn", "ip", "nsenter", "findmnt"} {
		_, err := exec.LookPath(program)
		require.NoError(t, err)
	}
	root, deb := minimalDebian(t), builtDeb(t)

	t.Run("as written", func(t *testing.T) {
		desk, nodes := newSite(t, root, deb, 4)
		desk.runAs(operator, commands(t))
		checkCluster(t, desk, nodes[:3])
		checkLaterSteps(t, desk, nodes[3])
	})
	t.Run("with names", func(t *testing.T) {
		desk, nodes := newSite(t, root, deb, 3)
		desk.runAs(operator, strings.ReplaceAll(commands(t), "10.0.0.", "node"))
		checkCluster(t, desk, nodes)
	})
}

func minimalDebian(t *testing.T) string {
	dir, err := filepath.Abs(*debian)
	require.NoError(t, err)
	if *debian == "" {
		dir = filepath.Join(t.TempDir(), "debian")
	}
	if _, err := os.Stat(dir); err != nil {
		run(t, "debootstrap", "--variant=minbase", "--include=systemd-sysv,dbus,openssh-server,sudo,ca-certificates", "bookworm", dir)
	}
	return dir
}

func builtDeb(t *testing.T) string {
	dir := *dist
	if dir == "" {
		dir = t.TempDir()
		run(t, "make", "-C", repository, "release", "PLATFORMS=linux/"+runtime.GOARCH, "DIST="+dir)
	}
	debs, err := filepath.Glob(filepath.Join(dir, "*_"+runtime.GOARCH+".deb"))
	require.NoError(t, err)
	require.Len(t, debs, 1)
	return debs[0]
}

// newSite sets up what the page takes for granted: a workstation with the deb, whose user can log in to the other machines.
func newSite(t *testing.T, root, deb string, count int) (desk *machine, nodes []*machine) {
	desk = boot(t, root, "desk")
	desk.ip("link set lo up", "link add lan up type bridge", "address add 10.0.0.100/24 dev lan")
	desk.run(fmt.Sprintf("useradd --create-home --shell /bin/bash %[1]s; echo '%[1]s ALL=NOPASSWD: ALL' >/etc/sudoers.d/%[1]s", operator))
	key := desk.runAs(operator, "ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; echo StrictHostKeyChecking accept-new >.ssh/config; cat .ssh/id_ed25519.pub")
	desk.put(deb, filepath.Join("/home", operator, filepath.Base(deb)))
	hosts := "127.0.0.1 localhost\n"
	for i := 1; i <= count; i++ {
		n := boot(t, root, fmt.Sprint("node", i))
		desk.ip(fmt.Sprintf("link add to%d up master lan type veth peer name eth0 netns %s", i, n.outer))
		n.ip("link set lo up", "link set eth0 up", fmt.Sprintf("address add 10.0.0.%d/24 dev eth0", i))
		n.run("mkdir -p .ssh; echo '" + key + "' >.ssh/authorized_keys")
		nodes, hosts = append(nodes, n), hosts+fmt.Sprintf("10.0.0.%d node%[1]d\n", i)
	}
	desk.run("echo '" + hosts + "' >>/etc/hosts")
	for i, n := range nodes {
		// A machine knows its own name only as 127.0.1.1.
		n.run(fmt.Sprintf("echo '%s' | grep -v node%d >>/etc/hosts", hosts, i+1))
	}
	return desk, nodes
}

// passedChecks returns the facts of the checks that doctor passes. It may only warn, for example of a busy disk.
func passedChecks(t *testing.T, desk *machine) map[string]string {
	var report struct{ Findings []doctor.Finding }
	require.NoError(t, json.Unmarshal([]byte(desk.runAs(operator, "switchyard doctor --wait 2m -o json")), &report))
	passed := map[string]string{}
	for _, f := range report.Findings {
		if f.Level == doctor.OK {
			passed[f.Check] = f.Fact
		} else {
			t.Logf("%+v", f)
		}
	}
	return passed
}

func checkCluster(t *testing.T, desk *machine, nodes []*machine) {
	passed := passedChecks(t, desk)
	require.Equal(t, "3 nodes are ready", passed["nodes"])
	require.Equal(t, "clients need TLS and credentials", passed["security"])
	require.Contains(t, passed, "backup")
	for _, n := range nodes {
		require.Equal(t, "enabled", n.run("systemctl is-enabled switchyard"))
		require.Equal(t, "backup.env\nca.pem\nnode-key.pem\nnode.pem\npush\nrelays\nroot.key\nswitchyard.yaml", n.run("LC_ALL=C ls /etc/switchyard"))
		require.Equal(t, "ca.pem\nnode.pem", n.run("cd /etc/switchyard; runuser -u nobody -- find . -type d ! -executable -prune -o -type f -readable -printf '%f\\n' | sort"))
		require.Empty(t, n.run("cd /; runuser -u switchyard -- find /etc/switchyard -writable -print -o -type d ! -executable -prune"))
		n.run("runuser -u switchyard switchyard config check /etc/switchyard/switchyard.yaml")
	}
	address := regexp.MustCompile(`https://\S+`).FindString(desk.runAs(operator, "switchyard profile list"))
	_, err := desk.tryAs(operator, "switchyard queue list --ca switchyard-cluster/ca.pem --address "+address)
	require.ErrorContains(t, err, "UNAUTHENTICATED")

	// The timer's service saves a task that a new server then has.
	first := nodes[0]
	require.Equal(t, "enabled\nactive", first.run("systemctl is-enabled switchyard-backup.timer; systemctl is-active switchyard-backup.timer"))
	desk.runAs(operator, "switchyard add mails hello")
	first.run("systemctl start $(systemctl show --value --property Unit switchyard-backup.timer)")
	first.run("switchyard backup verify /var/backups/switchyard")
	first.run("systemd-run --unit trial switchyard dev --memory --listen 127.0.0.1:9000")
	first.await("switchyard --address 127.0.0.1:9000 queue list")
	first.run("switchyard --address 127.0.0.1:9000 restore /var/backups/switchyard")
	require.Equal(t, "hello", first.run("switchyard --address 127.0.0.1:9000 work mails --exit-when-empty -- cat"))
}

// checkLaterSteps runs the commands that `cluster renew` and `cluster init-node` print.
func checkLaterSteps(t *testing.T, desk, spare *machine) {
	printedBy := func(command string) []string {
		steps := regexp.MustCompile(`(?m)^  .*`).FindAllString(desk.runAs(operator, command), -1)
		require.NotEmpty(t, steps)
		return steps
	}
	before := passedChecks(t, desk)["certificates"]
	desk.runAs(operator, strings.Join(printedBy("switchyard cluster renew --days 730"), "\n"))
	require.Greater(t, passedChecks(t, desk)["certificates"], before)

	desk.runAs(operator, "scp switchyard_*.deb root@10.0.0.4:/tmp/switchyard.deb; ssh root@10.0.0.4 apt-get install -y /tmp/switchyard.deb")
	steps := printedBy("switchyard cluster init-node 10.0.0.4")
	desk.runAs(operator, steps[0])
	desk.await("runuser --login " + operator + " --command 'switchyard cluster members' | grep n4 >/dev/null")
	desk.runAs(operator, strings.Join(steps[1:], "\n"))
	spare.await("switchyard health --config /etc/switchyard/switchyard.yaml")

	desk.runAs(operator, "rm -r switchyard-cluster")
	require.Equal(t, "4 nodes are ready", passedChecks(t, desk)["nodes"])
}
