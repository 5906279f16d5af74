package proxies

import (
	"crypto/tls"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/base/certs"
	"github.com/switchyard-dev/switchyard/internal/test/await"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
	"github.com/switchyard-dev/switchyard/internal/test/ports"
)

// proxy is how to run the configuration that the page has for a program.
type proxy struct {
	program string
	// frame surrounds the configuration, which stands for PAGE. It keeps the program in one process, in its directory and on loopback.
	frame string
	args  []string
	// down is in the error of a call while no node is up, and notFound is an edit that makes it a 404.
	down     string
	notFound edit
}

// edit replaces what a regular expression matches in a configuration.
type edit struct{ pattern, with string }

var (
	nginx = proxy{
		program: "nginx", args: []string{"-p", ".", "-e", "stderr", "-c", "config"},
		frame: `daemon off; master_process off; pid nginx.pid; events {}
			http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .;
			PAGE }`,
		down: "502", notFound: edit{`client_max_body_size`, "error_page 502 = @gone; location @gone { return 404; } $0"},
	}
	haproxy = proxy{
		program: "haproxy", args: []string{"-db", "-f", "config"}, frame: "global\n    maxconn 200\nPAGE",
		down: "503", notFound: edit{`backend grpc\n`, "$0    http-request return status 404 if { nbsrv(grpc) eq 0 }\n"},
	}
	caddy = proxy{
		program: "caddy", args: []string{"run", "--adapter", "caddyfile", "--config", "config"},
		frame: "{\nadmin off\nauto_https off\ndefault_bind 127.0.0.1\n}\nPAGE",
		down:  "503", notFound: edit{`reverse_proxy`, "handle_errors {\nrespond 404\n}\n$0"},
	}
)

// documented returns the configuration of a program in docs/proxies.md.
func documented(t *testing.T, program string) string {
	page, err := os.ReadFile("../../../docs/proxies.md")
	require.NoError(t, err)
	found := regexp.MustCompile("(?s)```" + program + "\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, found, "the page has no configuration for %s", program)
	return string(found[1])
}

// site is a node behind a proxy.
type site struct {
	t     *testing.T
	node  *harness.Node
	front string // the address of the proxy

	// These are empty at a site without TLS and credentials.
	key string
	tls *tls.Config
}

func newSite(t *testing.T, program string) *site {
	s := &site{t: t, node: harness.Prepare(t, program, "server"), front: ports.Address(t)}
	s.node.Set("ADMIN_LISTEN=127.0.0.1:0", "BUCKET_COUNT=4")
	return s
}

func (s *site) write(name string, data []byte) string {
	path := filepath.Join(s.node.Dir, name)
	require.NoError(s.t, os.WriteFile(path, data, 0o600))
	return path
}

// secure gives the site the certificates that the page names, and a key.
func (s *site) secure() *site {
	made, err := certs.NewAuthority("ca", time.Now(), time.Hour)
	require.NoError(s.t, err)
	ca := s.write("ca.pem", made.Cert)
	authority, err := certs.OpenAuthority(ca, s.write("ca-key.pem", made.Key))
	require.NoError(s.t, err)
	for name, host := range map[string]string{"node": "queue.example.com", "proxy": "127.0.0.1"} {
		made, err = authority.Issue(certs.Request{Name: name, Hosts: []string{host}, URI: certs.NodeURI("frontend"), Valid: time.Hour}, time.Now())
		require.NoError(s.t, err)
		s.write(name+".pem", append(made.Cert, made.Key...))
	}
	source, err := certs.Open(certs.Files{CA: ca}, nil)
	require.NoError(s.t, err)
	require.NoError(s.t, s.node.RequireKey(s.t.Context()))
	s.key = s.node.Key
	s.tls = source.Client(tls.VersionTLS12)
	s.node.Set("TLS_CERT=node.pem", "TLS_KEY=node.pem")
	return s
}

func (s *site) startNode() { require.NoError(s.t, s.node.Start(s.t.Context())) }

func (s *site) startProxy(p proxy, edits ...edit) {
	config := documented(s.t, p.program)
	_, port, _ := strings.Cut(s.front, ":")
	for _, e := range append(edits, edit{`10\.0\.0\.\d:7480`, s.node.Addr}, edit{`(?m)(^|0\.0\.0\.0):443`, "${1}:" + port}) {
		pattern := regexp.MustCompile(e.pattern)
		require.Regexp(s.t, pattern, config)
		config = pattern.ReplaceAllString(config, e.with)
	}
	config = strings.NewReplacer("/etc/switchyard", s.node.Dir, "0.0.0.0", "127.0.0.1").Replace(config)
	s.write("config", []byte(strings.Replace(p.frame, "PAGE", config, 1)))
	program, err := exec.LookPath(p.program)
	if err != nil {
		program, err = exec.LookPath("/usr/sbin/" + p.program) // Debian has it only on the path of root.
	}
	require.NoError(s.t, err, "install the Debian package %s", p.program)
	cmd := exec.Command(program, p.args...)
	cmd.Dir = s.node.Dir
	cmd.Env = []string{"HOME=" + s.node.Dir, "PATH=" + os.Getenv("PATH")}
	require.NoError(s.t, harness.StartProcess(s.t, cmd).Await(s.t.Context(), await.Limit, harness.Listening(s.front)))
}

func (s *site) dial(address string, opts ...switchyard.DialOption) *switchyard.Client {
	base := []switchyard.DialOption{switchyard.WithLogger(slog.New(slog.DiscardHandler)), switchyard.WithTimeout(time.Minute)}
	if s.tls != nil {
		base = append(base, switchyard.WithTLS(s.tls), switchyard.WithAPIKey(s.key))
	}
	client, err := switchyard.Dial(address, append(base, opts...)...)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { client.Close() })
	return client
}

// command runs the current program as a client of the proxy.
func (s *site) command(args ...string) command {
	if s.tls != nil {
		args = append([]string{"--ca", "ca.pem"}, args...)
	}
	cmd := harness.Command(s.t.Context(), currentProgram(s.t), args...)
	cmd.Dir = s.node.Dir
	cmd.Env = append(cmd.Env, "SWITCHYARD_ADDRESS="+s.front, "SWITCHYARD_API_KEY="+s.key)
	return command{harness.StartProcess(s.t, cmd), s.t}
}
