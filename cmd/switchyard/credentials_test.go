package main

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/internal/test/tier"
	"github.com/switchyard-dev/switchyard/server"
)

// nodeChanges is the output of the commands that change nodes.
type nodeChanges struct {
	Files    []string
	Settings map[string]any
	Restart  bool
	Address  string
}

func changesOf(t *testing.T, args ...string) nodeChanges {
	t.Helper()
	return decoded[nodeChanges](t, exiting(t, 0, append(args, "--dir", "c", "-o", "json")...))
}

// install copies the files to their nodes.
func (c nodeChanges) install(t *testing.T) {
	for _, dir := range c.Files {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		for _, e := range entries {
			require.NoError(t, os.Rename(filepath.Join(dir, e.Name()), filepath.Join("c", filepath.Base(dir), e.Name())))
		}
	}
}

// environ returns the settings as variables.
func (c nodeChanges) environ() (all []string) {
	for name, value := range c.Settings {
		text := strings.ReplaceAll(strings.Trim(fmt.Sprint(value), "[]"), " ", ",")
		all = append(all, "SWITCHYARD_"+strings.ToUpper(strings.ReplaceAll(name, ".", "_"))+"="+text)
	}
	return all
}

func TestClusterRotate_replacesEveryCredentialOfARunningCluster(t *testing.T) {
	tier.Declare(t, tier.CI, tier.NoRace)
	t.Chdir(t.TempDir())
	t.Setenv("SWITCHYARD_PROFILES_FILE", "profiles.yaml")
	base := ports.Range(t, 40)
	configs := decoded[struct{ Configs []string }](t, exiting(t, 0, "cluster", "init", "--secure", "--dir", "c", "--address", fmt.Sprint("127.0.0.1:", base), "-o", "json")).Configs
	var stops []func()
	for _, config := range configs {
		stops = append(stops, startNode(t, config))
	}
	wait := "--wait=" + await.Limit.String()
	exiting(t, 0, "doctor", wait)
	oldCA, oldKey := fileText(t, "c/ca.pem"), fileText(t, "c/root.key")
	require.NoError(t, os.WriteFile("old-ca.pem", []byte(oldCA), 0o600))
	add := func(code, port int, ca, key string) {
		t.Helper()
		t.Setenv("SWITCHYARD_API_KEY", strings.TrimSpace(key))
		exiting(t, code, "add", "mails", "x", "--address", fmt.Sprint("127.0.0.1:", port), "--ca", ca)
	}

	var secret nodeChanges
	for _, step := range []string{"add", "use", "finish"} {
		// Clients are a step behind, which must be enough.
		ca, key := fileText(t, "c/ca.pem"), fileText(t, "c/root.key")
		require.NoError(t, os.WriteFile("client-ca.pem", []byte(ca), 0o600))
		changes := []nodeChanges{changesOf(t, "cluster", "rotate", "ca", step), changesOf(t, "cluster", "rotate", "root-key", step)}
		secret = changesOf(t, "cluster", "rotate", "secret", step)
		for i, config := range configs {
			exiting(t, 0, "health", "--config", config, "--can-stop", wait)
			stops[i]()
			for _, c := range changes {
				nodeChanges{Files: c.Files[min(i, len(c.Files)):min(i+1, len(c.Files))]}.install(t)
			}
			stops[i] = startNode(t, config, secret.environ()...)
			exiting(t, 0, "health", "--config", config, wait)
			add(0, base+10*i, "client-ca.pem", key)
		}
	}
	newKey := fileText(t, "c/root.key")
	add(cli.ExitRefused, base, "c/ca.pem", oldKey)
	add(cli.ExitUnavailable, base, "old-ca.pem", newKey)

	t.Run("and then moves a node", func(t *testing.T) {
		exiting(t, 0, "health", "--config", configs[1], "--can-stop", wait)
		stops[1]()
		moved := changesOf(t, "cluster", "move-node", "n2", fmt.Sprint("127.0.0.1:", base+30))
		moved.install(t)
		startNode(t, configs[1], append(secret.environ(), moved.environ()...)...)
		found := findingsOf(t, exiting(t, 0, "doctor", wait, "--address", moved.Address, "--ca", "c/ca.pem", "-o", "json"))
		require.Equal(t, "3 nodes are ready", found["ok nodes"])
		add(0, base+30, "c/ca.pem", newKey)
	})
}

func TestClusterRotate_takesItsStepsInOrderAndMayRepeatOne(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SWITCHYARD_PROFILES_FILE", "profiles.yaml")
	exiting(t, 0, "cluster", "init", "--secure", "--dir", "c")
	exiting(t, cli.ExitUsage, "cluster", "rotate", "key", "add", "--dir", "c")
	exiting(t, cli.ExitUsage, "cluster", "rotate", "ca", "next", "--dir", "c")
	exiting(t, cli.ExitRefused, "cluster", "rotate", "ca", "use", "--dir", "c")
	for _, credential := range []string{"ca", "secret", "root-key"} {
		first := changesOf(t, "cluster", "rotate", credential, "add")
		saved := fileText(t, "c/cluster.json")
		require.Equal(t, first.Settings, changesOf(t, "cluster", "rotate", credential, "add").Settings)
		exiting(t, cli.ExitRefused, "cluster", "rotate", credential, "finish", "--dir", "c")
		require.Equal(t, saved, fileText(t, "c/cluster.json"))
	}

	// A node that is added meanwhile accepts both of each.
	exiting(t, 0, "cluster", "init-node", "127.0.0.1:7580", "--dir", "c")
	config, err := server.LoadConfig("c/n4/switchyard.yaml", nil)
	require.NoError(t, err)
	require.Len(t, config.Cluster.OtherSecrets, 1)
	require.Len(t, strings.Fields(fileText(t, "c/n4/root.key")), 2)
	require.Equal(t, 2, strings.Count(fileText(t, "c/n4/ca.pem"), "BEGIN CERTIFICATE"))
}

func TestClusterMoveNode_isRememberedForLaterCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SWITCHYARD_PROFILES_FILE", "profiles.yaml")
	exiting(t, 0, "cluster", "init", "--secure", "--dir", "c", "192.0.2.1", "n2.example.com:8000", "192.0.2.3")
	exiting(t, cli.ExitNotFound, "cluster", "move-node", "n9", "192.0.2.9", "--dir", "c")
	for _, bad := range []string{"192.0.2.1:7482", "127.0.0.1", "192.0.2.999"} {
		exiting(t, cli.ExitUsage, "cluster", "move-node", "n2", bad, "--dir", "c")
	}
	moved := changesOf(t, "cluster", "move-node", "n2", "192.0.2.12")
	require.Equal(t, "192.0.2.12:8001", moved.Settings["cluster.listen"])
	require.Equal(t, "", moved.Settings["cluster.advertise"])
	require.NotContains(t, moved.Settings, "cluster.secret")
	for _, dir := range []string{moved.Files[0], changesOf(t, "cluster", "renew").Files[1]} {
		pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "node.pem"), filepath.Join(dir, "node-key.pem"))
		require.NoError(t, err)
		require.NoError(t, pair.Leaf.VerifyHostname("192.0.2.12"))
		require.Error(t, pair.Leaf.VerifyHostname("n2.example.com"))
	}
}
