package pgtest

import (
	"context"
	"fmt"
	"strings"
	"syscall"

	"github.com/jackc/pgx/v5"
)

// The role without special rights, which owns the database of the same name, and its password.
const (
	Role     = "switchyard"
	Password = "pgtest-secret"
)

// A Server is a PostgreSQL server. Only one goroutine at a time may start, stop or change it.
type Server struct {
	home
	password string   // of Role
	primary  *Server  // of a standby
	closers  []func() // of its standbys and poolers
}

// Start starts a new server, in a directory that it makes in dir, or among the temporary files if dir is empty.
// Settings look like "max_connections=20". ALTER SYSTEM overrides them.
func Start(dir string, settings ...string) (*Server, error) {
	h, err := newHome(dir)
	if err != nil {
		return nil, err
	}
	s := &Server{home: h, password: Password}
	if err := s.create(settings); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Server) create(settings []string) error {
	// Files in the data directory, unlike shared memory, cannot be left behind.
	conf := "listen_addresses = '127.0.0.1'\nunix_socket_directories = ''\ndynamic_shared_memory_type = mmap\n" +
		"wal_retrieve_retry_interval = 100ms\nmax_connections = 300\nwal_keep_size = 1GB\n"
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		conf += fmt.Sprintf("%s = '%s'\n", name, strings.ReplaceAll(value, "'", "''"))
	}
	if err := s.write("password", Password); err != nil {
		return err
	}
	if err := s.run("initdb", "-D", "data", "-U", "postgres", "-A", "scram-sha-256", "--pwfile", "password", "-E", "UTF8", "--no-sync"); err != nil {
		return err
	}
	if err := s.write("data/postgresql.conf", conf); err != nil {
		return err
	}
	if err := s.Restart(); err != nil {
		return err
	}
	if err := Exec(s.adminURL("postgres"), fmt.Sprintf("create role %s login password '%s'", Role, Password)); err != nil {
		return err
	}
	_, err := s.Database(Role)
	return err
}

func address(role, password, hosts, database string) string {
	return fmt.Sprintf("postgres://%s:%s@%s/%s?sslmode=disable", role, password, hosts, database)
}

// URL leads to the server's database as Role. It has a query, so further parameters start with "&".
func (s *Server) URL() string { return address(Role, s.password, s.addr, Role) }

// AdminURL leads to the same database as the superuser.
func (s *Server) AdminURL() string { return s.adminURL(Role) }

func (s *Server) adminURL(database string) string {
	return address("postgres", Password, s.addr, database)
}

// SetPassword changes the password of Role. A pooler learns of it when it restarts.
func (s *Server) SetPassword(password string) error {
	s.password = password
	return Exec(s.AdminURL(), fmt.Sprintf("alter role %s password '%s'", Role, password))
}

// Database creates another database that Role owns, and returns its URL.
func (s *Server) Database(name string) (url string, err error) {
	err = Exec(s.adminURL("postgres"), fmt.Sprintf("create database %s owner %s", pgx.Identifier{name}.Sanitize(), Role))
	return address(Role, s.password, s.addr, name), err
}

// Stop shuts the server down cleanly.
func (s *Server) Stop() error { return s.end(syscall.SIGINT) }

// Kill ends the server as a crash does: its processes exit at once, and the next start recovers from the WAL.
func (s *Server) Kill() error { return s.end(syscall.SIGQUIT) }

// Restart stops the server if it runs, starts it, and waits until it answers.
func (s *Server) Restart() error {
	if err := s.Stop(); err != nil {
		return err
	}
	return s.serve(s.adminURL("postgres"), "postgres", "-D", "data", "-p", s.port())
}

// Close ends the server, its standbys and its poolers, and removes their directories.
func (s *Server) Close() {
	for _, closer := range s.closers {
		closer()
	}
	_ = s.Kill()
	s.remove()
}

// Exec runs statements one by one, on a connection of their own.
func Exec(url string, statements ...string) error {
	return connected(url, func(ctx context.Context, conn *pgx.Conn) error {
		for _, statement := range statements {
			if _, err := conn.Exec(ctx, statement); err != nil {
				return fmt.Errorf("%s: %w", statement, err)
			}
		}
		return nil
	})
}

// Query scans the first row of a query, on a connection of its own.
func Query(url, query string, into ...any) error {
	return connected(url, func(ctx context.Context, conn *pgx.Conn) error {
		return conn.QueryRow(ctx, query, pgx.QueryExecModeSimpleProtocol).Scan(into...)
	})
}

func connected(url string, use func(context.Context, *pgx.Conn) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	return use(ctx, conn)
}
