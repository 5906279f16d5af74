package system

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// process is a server process with its output in a log file.
type process struct{ *harness.Process }

// startProcess starts a command, supervised when env says so. It gets a process
// group of its own and does not outlive this process.
func startProcess(env Env, who *user.User, environ []string, command ...string) (*process, error) {
	command = append(append([]string(nil), env.Supervise...), command...)
	cmd := harness.Command(context.Background(), command[0], command[1:]...)
	cmd.Dir = env.Dir
	cmd.Env = append(cmd.Env, environ...)
	if who != nil {
		credential, err := credentialOf(who)
		if err != nil {
			return nil, err
		}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential}
	}
	p, err := harness.Spawn(cmd, filepath.Join(env.Dir, "server.log"))
	return &process{p}, err
}

func credentialOf(who *user.User) (*syscall.Credential, error) {
	uid, err := strconv.ParseUint(who.Uid, 10, 32)
	if err != nil {
		return nil, err
	}
	gid, err := strconv.ParseUint(who.Gid, 10, 32)
	if err != nil {
		return nil, err
	}
	return &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}, nil
}

// waitFor calls probe until it succeeds, the process ends or the time is over.
func (p *process) waitFor(ctx context.Context, probe func(context.Context) error) error {
	return p.Await(ctx, startTimeout, probe)
}

// kill ends the process and its group at once, since their data is not needed.
func (p *process) kill() error {
	if !p.Running() {
		return fmt.Errorf("the server had ended (%v): %s", p.State(), p.Tail())
	}
	p.Kill()
	return nil
}

// Usage is that of the process and its descendants.
func (p *process) Usage() Usage { return usageOf(p) }

// processes are the nodes of a cluster.
type processes []*process

// Usage is that of all nodes.
func (all processes) Usage() Usage { return usageOf(all...) }

func (all processes) kill() (err error) {
	for _, p := range all {
		err = errors.Join(err, p.kill())
	}
	return err
}

// freePorts returns n unused loopback ports.
func freePorts(n int) ([]int, error) {
	ports := make([]int, n)
	for i := range ports {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		ports[i] = l.Addr().(*net.TCPAddr).Port
	}
	return ports, nil
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// dial connects, with TLS if there is a certificate. The connection is closed when
// ctx ends, so that no call on it waits for ever.
func dial(ctx context.Context, addr string, cert *Certificate) (net.Conn, error) {
	var d net.Dialer
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	if cert != nil {
		return tls.Client(c, cert.client()), nil
	}
	return c, nil
}

// output runs a command and returns its trimmed first output line.
func output(ctx context.Context, command ...string) (string, error) {
	b, err := exec.CommandContext(ctx, command[0], command[1:]...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", command[0], err, bytes.TrimSpace(b))
	}
	line, _, _ := bytes.Cut(bytes.TrimSpace(b), []byte("\n"))
	return string(line), nil
}
