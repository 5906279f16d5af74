//go:build linux

package packages

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
)

// machine boots systemd on a throwaway copy of this machine, with the release in /dist.
func machine(t *testing.T) *box {
	group := newCgroup(t)
	m := newBox(t, syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWCGROUP, UseCgroupFD: true, CgroupFD: int(group.Fd())},
		abs(t, "testdata/machine.sh"), t.TempDir(), abs(t, *dist))
	m.start()
	// Until then, commands would run on the real machine's files.
	await.True(t, "systemd is PID 1", func() bool { return read(t, "/proc/"+m.pid()+"/comm") == "systemd\n" })
	m.await("systemctl", "is-active", "basic.target")
	t.Cleanup(func() {
		if t.Failed() {
			log, _ := output(m.command("cat", "/run/services.log"))
			t.Logf("output of the services:\n%s", log)
		}
	})
	return m
}

// newCgroup creates a cgroup below the test's own, for a systemd to manage.
func newCgroup(t *testing.T) *os.File {
	mount := run(t, "findmnt", "--noheadings", "--first-only", "--types", "cgroup2", "--output", "TARGET")
	own := regexp.MustCompile(`(?m)^0::(.*)`).FindStringSubmatch(read(t, "/proc/self/cgroup"))
	require.NotNil(t, own)
	dir, err := os.MkdirTemp(filepath.Join(mount, own[1]), "switchyard-test-")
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

// onMachine is the path of an artifact there.
func onMachine(t *testing.T, suffix string) string {
	return "/dist/" + filepath.Base(artifact(t, suffix))
}

func machineWithDeb(t *testing.T) *box {
	need(t, "dpkg", "systemctl", "systemd-analyze")
	m := machine(t)
	m.run("dpkg", "-i", onMachine(t, ".deb"))
	return m
}

func (b *box) startService() {
	b.run("systemctl", "enable", "--now", "switchyard")
	b.await("switchyard", "health")
}

func (b *box) property(unit, name string) string {
	return b.run("systemctl", "show", "--value", "--property", name, unit)
}

func TestDeb_startsNothingAndRunsTheQuickStart(t *testing.T) {
	m := machineWithDeb(t)
	assert.Contains(t, artifact(t, ".deb"), "_"+strings.ReplaceAll(m.run("dpkg-query", "-Wf", "${Version}", "switchyard"), "~", "-")+"_")
	for _, unit := range []string{"switchyard.service", "switchyard-backup.timer", "switchyard-relay@shop.service", "switchyard-push@mail.service"} {
		assert.Equal(t, "inactive", m.property(unit, "ActiveState"))
		assert.Equal(t, "disabled", m.property(unit, "UnitFileState"))
	}
	m.run("bash", "-ec", ". /usr/share/bash-completion/completions/switchyard; complete -p switchyard")
	quickStart(t, m)
}

func TestUnits_areValidAndHardened(t *testing.T) {
	m := machineWithDeb(t)
	assert.Empty(t, m.shell("systemd-analyze verify /usr/lib/systemd/system/switchyard* 2>&1"))
	for _, unit := range []string{"switchyard.service", "switchyard-backup.service", "switchyard-relay@shop.service", "switchyard-push@mail.service"} {
		report := m.run("systemd-analyze", "security", "--threshold=29", unit)
		t.Log(report[strings.LastIndex(report, "\n")+1:])
	}
}

// Gossip, TLS and name lookups need system calls and sockets that a single node does not.
func TestService_mayDoWhatANodeOfAClusterDoes(t *testing.T) {
	m := machineWithDeb(t)
	m.shell(`ip link add eth0 type veth peer eth1; ip address add 10.0.0.1/24 dev eth0; ip link set eth0 up; ip link set eth1 up
		hostname n1; echo '10.0.0.1 n1' >>/etc/hosts
		cd /etc/switchyard
		switchyard cert ca; switchyard cert node n1 n1; chgrp switchyard *.pem; chmod g+r *.pem
		cat >>switchyard.yaml <<END
access: {audit_file: /var/log/switchyard/audit.log}
cluster:
  id: test
  listen: 0.0.0.0:7481
  gossip: 0.0.0.0:7482
  seeds: ["n1:7482"]
  secret: only-for-this-test
  tls: {cert: /etc/switchyard/n1.pem, key: /etc/switchyard/n1-key.pem, ca: /etc/switchyard/ca.pem}
  bootstrap: {replica_sets: 1, members: 1}
END`)
	m.startService()
	pid := m.property("switchyard", "MainPID")
	status := m.run("cat", "/proc/"+pid+"/status")
	assert.Contains(t, status, "Seccomp:\t2")
	assert.Contains(t, status, "Uid:\t"+m.run("id", "-u", "switchyard"))

	m.run("switchyard", "add", "jobs", "hello")
	assert.Equal(t, "hello", m.run("switchyard", "work", "jobs", "--exit-when-empty", "--", "cat"))
	m.shell("switchyard queue pause jobs; test -s /var/log/switchyard/audit.log")
	m.shell("echo 'auto_create_queues: false' >>/etc/switchyard/switchyard.yaml; systemctl reload switchyard")
	m.await("sh", "-c", "! switchyard add new-$$ hello")
	assert.Equal(t, pid, m.property("switchyard", "MainPID"))

	m.run("systemctl", "kill", "--signal=KILL", "switchyard")
	await.True(t, "systemd has restarted it", func() bool { return m.property("switchyard", "NRestarts") == "1" })
	m.await("switchyard", "health")
	m.run("systemctl", "stop", "switchyard")
	assert.Equal(t, "success", m.property("switchyard", "Result"))
}

func TestBackupService_createsAndPrunesWithItsSettings(t *testing.T) {
	m := machineWithDeb(t)
	m.startService()
	m.run("switchyard", "add", "jobs", "hello")
	key := m.run("switchyard", "access", "bootstrap")
	m.shell("printf 'KEEP_LAST=2\\nSWITCHYARD_API_KEY=%s\\n' " + key + " >>/etc/switchyard/backup.env")
	m.run("systemctl", "enable", "--now", "switchyard-backup.timer")
	assert.NotEmpty(t, m.property("switchyard-backup.timer", "NextElapseUSecRealtime"))
	for range 3 {
		m.run("systemctl", "start", "switchyard-backup")
	}
	m.run("switchyard", "backup", "verify", "/var/backups/switchyard")
	assert.Equal(t, 2, strings.Count(m.run("switchyard", "backup", "list", "/var/backups/switchyard", "-o", "json"), `"id"`))
}

func TestPackages_keepDataAndConfigurationThroughUpgradeAndRemoval(t *testing.T) {
	const config = "/etc/switchyard/switchyard.yaml"
	for suffix, c := range map[string]struct{ install, upgrade, remove, reinstall, purge string }{
		".deb": {
			install:   "dpkg -i $P",
			upgrade:   "dpkg-deb -R $P /tmp/new; sed -i 's/^Version: .*/Version: 999/' /tmp/new/DEBIAN/control; dpkg-deb -Znone -b /tmp/new; dpkg -i /tmp/new.deb",
			remove:    "dpkg --remove switchyard",
			reinstall: "dpkg -i $P",
			purge:     "dpkg --purge switchyard",
		},
		".rpm": { // rpm knows nothing of the Debian packages that meet its dependencies
			install:   "rpm -i --nodeps $P",
			upgrade:   "rpm --reinstall --nodeps $P",
			remove:    "rpm -e switchyard",
			reinstall: "rpm -i --nodeps $P; mv " + config + ".rpmsave " + config,
			purge:     "rpm -e switchyard",
		},
	} {
		t.Run(suffix[1:], func(t *testing.T) {
			need(t, "dpkg", "rpm", "systemctl")
			m := machine(t)
			m.env = append(m.env, "P="+onMachine(t, suffix), "HOME=/root")
			m.shell(c.install)
			assert.Equal(t, "640 root:switchyard\n600 root:root\n700 switchyard:switchyard\n700 switchyard:switchyard",
				m.run("stat", "-c", "%a %U:%G", config, "/etc/switchyard/backup.env", "/var/lib/switchyard", "/var/backups/switchyard"))
			m.shell("echo '# edited' >>" + config + "; touch /var/backups/switchyard/kept")
			m.startService()
			m.run("switchyard", "add", "jobs", "kept")

			pid := m.property("switchyard", "MainPID")
			m.shell(c.upgrade)
			assert.Equal(t, pid, m.property("switchyard", "MainPID"), "the upgrade has stopped the node")
			assert.Equal(t, "enabled", m.property("switchyard", "UnitFileState"))
			assert.Contains(t, m.run("cat", config), "# edited")

			m.shell(c.remove)
			m.shell("test ! -e /usr/bin/switchyard -a ! -e /proc/" + pid + " -a ! -L /etc/systemd/system/multi-user.target.wants/switchyard.service")
			m.shell(c.reinstall)
			assert.Contains(t, m.run("cat", config), "# edited")

			m.shell(c.purge)
			m.shell(c.install)
			m.startService()
			assert.Equal(t, "kept", m.run("switchyard", "work", "jobs", "--exit-when-empty", "--", "cat"))
			m.run("test", "-e", "/var/backups/switchyard/kept")
		})
	}
}

func TestRPM_hasTheFilesAndOwnsNoSystemDirectory(t *testing.T) {
	need(t, "rpm")
	path := artifact(t, ".rpm")
	run(t, "rpm", "--checksig", "--nosignature", path)
	var files []string
	for line := range strings.Lines(run(t, "rpm", "-qp", "--queryformat", `[%{FILEMODES:perms} %{FILENAMES} (%{FILEFLAGS:fflags})\n]`, path)) {
		if !strings.Contains(line, " /usr/share/doc/switchyard") {
			files = append(files, strings.TrimSpace(line))
		}
	}
	assert.ElementsMatch(t, []string{
		"drwxr-xr-x /etc/switchyard ()",
		"drwx------ /etc/switchyard/push ()",
		"drwx------ /etc/switchyard/relays ()",
		"-rw------- /etc/switchyard/backup.env (cn)", // configuration, not to be replaced
		"-rw-r----- /etc/switchyard/switchyard.yaml (cn)",
		"-rwxr-xr-x /usr/bin/switchyard ()",
		"-rw-r--r-- /usr/lib/systemd/system/switchyard-backup.service ()",
		"-rw-r--r-- /usr/lib/systemd/system/switchyard-backup.timer ()",
		"-rw-r--r-- /usr/lib/systemd/system/switchyard-push@.service ()",
		"-rw-r--r-- /usr/lib/systemd/system/switchyard-relay@.service ()",
		"-rw-r--r-- /usr/lib/systemd/system/switchyard.service ()",
		"-rw-r--r-- /usr/share/bash-completion/completions/switchyard ()",
		"-rw-r--r-- /usr/share/fish/vendor_completions.d/switchyard.fish ()",
		"-rw-r--r-- /usr/share/zsh/site-functions/_switchyard ()",
	}, files)
}
