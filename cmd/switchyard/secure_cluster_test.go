package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/cluster/doctor"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
	"github.com/switchyard-dev/switchyard/server"
)

// exiting runs a command that must end with a code, and returns its output.
func exiting(t *testing.T, code int, args ...string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	require.Equal(t, code, run(args, strings.NewReader(""), &stdout, &stderr), "%v\n%s%s", args, &stdout, &stderr)
	return stdout.String()
}

func decoded[T any](t *testing.T, text string) (v T) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(text), &v), text)
	return v
}

func startNode(t *testing.T, file string, environ ...string) (stop func()) {
	t.Helper()
	config, err := server.LoadConfig(file, append(environ, "SWITCHYARD_CLUSTER_ALIGN_CHANGES=0s"))
	require.NoError(t, err)
	s, err := server.New(config, nil)
	require.NoError(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()
	stop = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(stop)
	return stop
}

// untar returns the files of an archive by their names.
func untar(t *testing.T, from io.Reader) (headers map[string]*tar.Header, contents map[string]string) {
	headers, contents = map[string]*tar.Header{}, map[string]string{}
	for r := tar.NewReader(from); ; {
		h, err := r.Next()
		if err == io.EOF {
			return headers, contents
		}
		require.NoError(t, err)
		data, err := io.ReadAll(r)
		require.NoError(t, err)
		headers[h.Name], contents[h.Name] = h, string(data)
	}
}

func fileText(t *testing.T, path ...string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	require.NoError(t, err)
	return string(data)
}

// findingsOf returns each finding of `doctor -o json` as "LEVEL CHECK NODE", with its fact.
func findingsOf(t *testing.T, output string) map[string]string {
	all := map[string]string{}
	for _, f := range decoded[struct{ Findings []doctor.Finding }](t, output).Findings {
		all[strings.TrimSpace(fmt.Sprint(f.Level, " ", f.Check, " ", f.Node))] = f.Fact
	}
	return all
}

func TestSecureCluster_worksFromInitToItsSupportFile(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SWITCHYARD_PROFILES_FILE", "home/profiles.yaml")
	base := ports.Range(t, 40)
	address := func(node int) string { return fmt.Sprint("localhost:", base+10*node) }
	type written struct{ Configs []string }
	configs := decoded[written](t, exiting(t, 0, "cluster", "init", "--secure", "--dir", "c", "--address", address(0), "-o", "json")).Configs
	require.Contains(t, findingsOf(t, exiting(t, cli.ExitUnavailable, "doctor", "-o", "json")), "error nodes")

	const password = "collector-password"
	collector := "SWITCHYARD_TRACING_ENDPOINT=http://127.0.0.1:" + fmt.Sprint(base+39) + "/" + password
	stopFirst := startNode(t, configs[0])
	startNode(t, configs[1], "SWITCHYARD_ADMIN_METRICS=true")
	startNode(t, configs[2], collector)
	wait := "--wait=" + await.Limit.String()
	found := findingsOf(t, exiting(t, 0, "doctor", wait, "-o", "json"))
	require.Equal(t, "3 nodes are ready", found["ok nodes"], found)
	require.Contains(t, found, "ok certificates")
	require.Contains(t, found, "warning backup")
	exiting(t, cli.ExitFailed, "doctor", "--strict")
	for _, config := range configs {
		exiting(t, 0, "config", "check", "--strict", config)
	}

	t.Run("clients need TLS and a key", func(t *testing.T) {
		exiting(t, cli.ExitUnavailable, "queue", "list", "--address", address(0))
		exiting(t, cli.ExitRefused, "queue", "list", "--address", address(0), "--ca", "c/ca.pem")
		exiting(t, cli.ExitRefused, "doctor", "--address", address(0), "--ca", "c/ca.pem")
		exiting(t, 0, "health", "--config", configs[0])
	})

	t.Run("the support file has no secrets or payloads", func(t *testing.T) {
		rootKey := strings.TrimSpace(fileText(t, "c/root.key"))
		key := strings.TrimSpace(exiting(t, 0, "access", "key", "add", "ops", "--can", "admin"))
		exiting(t, 0, "add", "mails", "planted-payload", "--header", "h=planted-header", "--key", "planted-key")
		exiting(t, 0, "add", rootKey, "x") // pasted into the wrong field
		exiting(t, 0, "schedule", "put", "mails", "s", "planted-fire", "--every", "1h")
		exiting(t, 0, "doctor", "--support-file", "support.tar.gz")
		exiting(t, cli.ExitRefused, "doctor", "--support-file", "support.tar.gz")

		zipped, err := gzip.NewReader(strings.NewReader(fileText(t, "support.tar.gz")))
		require.NoError(t, err)
		_, files := untar(t, zipped)
		all := fmt.Sprint(files)
		for _, name := range []string{"findings.txt", "cluster.json", "store.json", "node-n1/node.json", "node-n2/metrics.txt", "node-n3/node.json"} {
			require.NotEmpty(t, files["switchyard-support/"+name], name)
		}
		require.Contains(t, all, `queue="mails"`)
		require.Contains(t, all, `"cluster.secret": "REDACTED"`)
		for _, secret := range []string{
			"planted-payload", "planted-header", "planted-key", "planted-fire", password, rootKey[len(rootKey)-20:], key[len(key)-20:],
			decoded[struct{ Secret string }](t, fileText(t, "c/cluster.json")).Secret, strings.Split(fileText(t, "c/n1/node-key.pem"), "\n")[2],
		} {
			require.False(t, strings.Contains(all, secret), secret)
			require.False(t, strings.Contains(all, base64.RawStdEncoding.EncodeToString([]byte(secret))), secret)
		}
	})

	t.Run("certificates are renewed without a restart", func(t *testing.T) {
		renewed := decoded[struct{ Files []string }](t, exiting(t, 0, "cluster", "renew", "--dir", "c", "--days", "1000", "-o", "json"))
		for i, dir := range renewed.Files {
			for _, name := range []string{"node.pem", "node-key.pem"} {
				require.NoError(t, os.Rename(filepath.Join(dir, name), filepath.Join(filepath.Dir(configs[i]), name)))
			}
		}
		require.Greater(t, findingsOf(t, exiting(t, 0, "doctor", wait, "-o", "json"))["ok certificates"], found["ok certificates"])
	})

	t.Run("a node is added later", func(t *testing.T) {
		startNode(t, decoded[written](t, exiting(t, 0, "cluster", "init-node", "--dir", "c", address(3), "-o", "json")).Configs[0])
		await.True(t, "n4 is added", func() bool {
			return run([]string{"shard", "add-member", "s1", "n4"}, strings.NewReader(""), io.Discard, io.Discard) == 0
		})
		require.Equal(t, "4 nodes are ready", findingsOf(t, exiting(t, 0, "doctor", wait, "-o", "json"))["ok nodes"])
	})

	t.Run("a stopped node is a finding", func(t *testing.T) {
		stopFirst()
		await.True(t, "n1 is missed", func() bool {
			var stdout bytes.Buffer
			code := run([]string{"doctor", "-o", "json"}, strings.NewReader(""), &stdout, io.Discard)
			return code == cli.ExitFailed && findingsOf(t, stdout.String())["error nodes n1"] != ""
		})
	})
}

func TestClusterInit_packsEachNodeForThePackage(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SWITCHYARD_PROFILES_FILE", "profiles.yaml")
	t.Setenv("AWS_SESSION_TOKEN", "")
	t.Setenv("AWS_SECRET_ACCESS_KEY", `a"$b`)
	exiting(t, 0, "cluster", "init", "--package", "--dir", "c", "--replica-sets", "2", "--backup-location", "s3://b/p", "a.example.com", "2001:db8::1")
	for host, want := range map[string][]string{
		"a.example.com": {"0.0.0.0:7480", "a.example.com:7482", "s1"},
		"2001:db8::1":   {"[2001:db8::1]:7480", "", "s2"},
	} {
		headers, files := untar(t, strings.NewReader(fileText(t, "c", host+".tar")))
		modes := map[string]string{}
		for name, h := range headers {
			modes[name] = fmt.Sprintf("%s:%s %o", h.Uname, h.Gname, h.Mode)
		}
		require.Equal(t, map[string]string{
			"switchyard.yaml": "root:switchyard 640", "node-key.pem": "root:switchyard 640", "root.key": "root:switchyard 640",
			"node.pem": "root:switchyard 644", "ca.pem": "root:switchyard 644", "backup.env": "root:root 600",
		}, modes)
		require.Contains(t, files["backup.env"], `AWS_SECRET_ACCESS_KEY="a\"\$b"`+"\n")

		require.NoError(t, os.WriteFile("node.yaml", []byte(files["switchyard.yaml"]), 0o600))
		c, err := server.LoadConfig("node.yaml", nil)
		require.NoError(t, err)
		require.Equal(t, want, []string{c.Listen, c.Cluster.GossipAdvertise, c.Cluster.ReplicaSet})
		require.Equal(t, server.BootstrapConfig{ReplicaSets: 2, Members: 1}, c.Cluster.Bootstrap)
		require.Equal(t, []string{"/var/lib/switchyard", "/etc/switchyard/node.pem"}, []string{c.DataDir, c.TLS.Cert})
	}
}
