package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// secureNode is a server that wants a client certificate and a key. Its directory has the files of two authorities, in "old"
// and "new", and those that are in use.
type secureNode struct {
	*harness.Node
	s *scene
}

func (s *scene) secureNode() secureNode {
	n := secureNode{harness.Prepare(s.T, shared.Program, "dev", "--exit-with-parent", "--memory"), s}
	for _, dir := range []string{"old", "new"} {
		n.run("cert", "ca", "--dir", dir)
		n.run("cert", "node", "--dir", dir, "node", "127.0.0.1")
		n.run("cert", "client", "--dir", dir, "client")
	}
	n.install("old")
	n.Set("TLS_CA=node-ca.pem", "TLS_CERT=node.pem", "TLS_KEY=node-key.pem")
	for name, file := range map[string]string{"CA": "ca.pem", "CLIENT_CERT": "client.pem", "CLIENT_KEY": "client-key.pem"} {
		n.ClientEnv = append(n.ClientEnv, "SWITCHYARD_"+name+"="+filepath.Join(n.Dir, file))
	}
	require.NoError(s, n.RequireKey(s.Context()))
	require.NoError(s, n.Start(s.Context()))
	return n
}

func (n secureNode) run(args ...string) string {
	out, err := n.Run(n.s.Context(), args...)
	require.NoError(n.s, err)
	return strings.TrimSpace(out)
}

func (n secureNode) read(file string) string {
	data, err := os.ReadFile(filepath.Join(n.Dir, file))
	require.NoError(n.s, err)
	return string(data)
}

func (n secureNode) write(file, text string) {
	require.NoError(n.s, os.WriteFile(filepath.Join(n.Dir, file), []byte(text), 0o600))
}

func (n secureNode) install(authority string) {
	n.write("node-ca.pem", n.read(authority+"/ca.pem"))
	for _, file := range []string{"ca.pem", "node.pem", "node-key.pem", "client.pem", "client-key.pem"} {
		n.write(file, n.read(authority+"/"+file))
	}
}

func TestCredentials_areReplacedWhileProgramsRun(t *testing.T) {
	each(t, func(s *scene) {
		n := s.secureNode()
		oldKey := n.run("access", "key", "add", "old", "--can", "admin")
		newKey := n.run("access", "key", "add", "new", "--can", "admin")
		n.write("key", oldKey+"\n")
		g := s.gateway(n.Addr)
		with := settings{address: g.address, env: append([]string{"SWITCHYARD_API_KEY=", "SWITCHYARD_API_KEY_FILE=" + filepath.Join(n.Dir, "key")}, n.ClientEnv...)}
		producer := s.adapter(with)
		s.worker(with)
		runsATask := func() {
			s.Helper()
			require.Equal(s, "completed", producer.do("await", producer.add(echo(1))).State)
		}
		runsATask()

		warnings := map[string]int{}
		outlasts := func(file, text, warning string) {
			s.Helper()
			before := n.read(file)
			n.write(file, text)
			warnings[warning]++
			await.True(s, "the producer has warned of "+file, func() bool {
				g.reset()
				producer.add(echo(1))
				return strings.Count(producer.Log(), warning) >= warnings[warning]
			})
			g.reset()
			runsATask()
			require.Equal(s, warnings[warning], strings.Count(producer.Log(), warning), producer.Log())
			n.write(file, before)
		}
		outlasts("ca.pem", n.read("new/ca.pem")+n.read("old/ca.pem")[:200], "cannot use the new certificates")
		outlasts("client.pem", n.read("new/client.pem"), "cannot use the new certificates")
		outlasts("key", "", "cannot use the new API key")
		outlasts("key", newKey[:len(newKey)/2], "refuses the new API key")

		n.install("new")
		n.write("key", newKey+"\n")
		n.run("access", "key", "revoke", strings.Split(oldKey, "_")[1])
		await.True(s, "the old key is refused", func() bool {
			cmd := n.Command(s.Context(), "queue", "list")
			cmd.Env = append(cmd.Env, "SWITCHYARD_API_KEY="+oldKey)
			return cmd.Run() != nil
		})
		g.reset()
		runsATask()
	}, choosesConnections)
}
