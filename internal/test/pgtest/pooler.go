package pgtest

import (
	"fmt"
	"os"
)

// A Pooler is PgBouncer in transaction mode, in front of all databases of a server.
type Pooler struct {
	home
	server *Server
}

// Pooler starts a pooler; dir is as for Start.
func (s *Server) Pooler(dir string) (*Pooler, error) {
	h, err := newHome(dir)
	if err != nil {
		return nil, err
	}
	p := &Pooler{h, s}
	if err := p.create(s); err != nil {
		p.Close()
		return nil, err
	}
	s.closers = append(s.closers, p.Close)
	return p, nil
}

// With server_round_robin, a client that relies on its session soon meets another one.
const poolerSettings = `[databases]
* = host=127.0.0.1 port=%s
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %s
unix_socket_dir =
auth_type = scram-sha-256
auth_file = users
pool_mode = transaction
max_client_conn = 500
server_round_robin = 1
server_login_retry = 1
`

func (p *Pooler) create(s *Server) error {
	if err := p.write("pgbouncer.ini", fmt.Sprintf(poolerSettings, s.port(), p.port())); err != nil {
		return err
	}
	return p.Restart()
}

// URL is the server's URL, through the pooler.
func (p *Pooler) URL() string { return address(Role, p.server.password, p.addr, Role) }

// Kill ends the pooler and all its connections.
func (p *Pooler) Kill() error { return p.end(os.Kill) }

// Restart kills the pooler if it runs, starts it, and waits until the server answers through it.
func (p *Pooler) Restart() error {
	if err := p.Kill(); err != nil {
		return err
	}
	if err := p.write("users", fmt.Sprintf("%q %q\n", Role, p.server.password)); err != nil {
		return err
	}
	return p.serve(p.URL(), "pgbouncer", "pgbouncer.ini")
}

// Await waits until the server answers through the pooler, which refuses clients for a while after a failed login.
func (p *Pooler) Await() error { return p.await(p.URL(), "select true") }

// Close ends the pooler and removes its directory.
func (p *Pooler) Close() {
	_ = p.Kill()
	p.remove()
}
