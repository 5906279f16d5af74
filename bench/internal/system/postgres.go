package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

const (
	postgresSettings = "PostgreSQL with shared_buffers 1 GB and max_wal_size 8 GB"
	sharedConns      = 80
)

// Database is a running PostgreSQL. It is started in the same way for River and for Switchyard.
type Database struct {
	*process
	version, url string
	pool         *pgxpool.Pool
}

// postgresBinary finds a PostgreSQL program, which Debian keeps out of the path.
func postgresBinary(name string) (string, error) {
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/" + name)
	if err == nil && len(found) > 0 {
		return found[len(found)-1], nil
	}
	return exec.LookPath(name)
}

func startPostgres(ctx context.Context, env Env) (*Database, error) {
	postgres, err := postgresBinary("postgres")
	if err != nil {
		return nil, err
	}
	initdb, err := postgresBinary("initdb")
	if err != nil {
		return nil, err
	}
	version, err := output(ctx, postgres, "--version")
	if err != nil {
		return nil, err
	}
	var who *user.User // PostgreSQL refuses to run as root
	if os.Geteuid() == 0 {
		if who, err = user.Lookup("postgres"); err != nil {
			return nil, err
		}
		credential, err := credentialOf(who)
		if err != nil {
			return nil, err
		}
		if err := os.Chown(env.Dir, int(credential.Uid), int(credential.Gid)); err != nil {
			return nil, err
		}
	}
	data := filepath.Join(env.Dir, "data")
	initEnv := env
	initEnv.Supervise = nil
	p, err := startProcess(initEnv, who, nil, initdb, "-D", data, "-U", "bench", "-A", "trust", "-E", "UTF8", "--locale=C", "--no-sync")
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	if code, err := p.Wait(startTimeout); code != 0 {
		return nil, errors.Join(err, fmt.Errorf("initdb has failed: %s", p.Tail()))
	}
	ports, err := freePorts(1)
	if err != nil {
		return nil, err
	}
	commit := "off"
	if env.Durability == Fsync {
		commit = "on"
	}
	args := []string{postgres, "-D", data, "-p", strconv.Itoa(ports[0]), "-h", "127.0.0.1"}
	for _, set := range []string{"unix_socket_directories=", "shared_buffers=1GB", "max_wal_size=8GB", "max_connections=1200",
		"checkpoint_timeout=30min", "wal_buffers=64MB", "synchronous_commit=" + commit, "logging_collector=off"} {
		args = append(args, "-c", set)
	}
	p, err = startProcess(env, who, nil, args...)
	if err != nil {
		return nil, err
	}
	d := &Database{process: p, version: shortPostgresVersion(version)}
	d.url = fmt.Sprintf("postgres://bench@%s/postgres?sslmode=disable", loopback(ports[0]))
	err = p.waitFor(ctx, func(ctx context.Context) (err error) {
		d.pool, err = d.newPool(ctx, sharedConns)
		return err
	})
	if err != nil {
		_ = d.Stop()
		return nil, err
	}
	return d, nil
}

// shortPostgresVersion makes "PostgreSQL 15.14" of "postgres (PostgreSQL) 15.14 (Debian …)".
func shortPostgresVersion(line string) string {
	f := strings.Fields(line)
	if len(f) < 3 {
		return line
	}
	return "PostgreSQL " + f[2]
}

// newPool returns a pool that has one connection, and opens more when callers wait.
func (d *Database) newPool(ctx context.Context, most int) (*pgxpool.Pool, error) {
	pool, err := pgxpool.New(context.WithoutCancel(ctx), d.url+"&pool_max_conns="+strconv.Itoa(most))
	if err != nil {
		return nil, err
	}
	if err := pool.Ping(ctx); err != nil {
		pool.Close()
		return nil, err
	}
	return pool, nil
}

// Stop ends the server at once, but lets it free its shared memory.
func (d *Database) Stop() error {
	if d.pool != nil {
		d.pool.Close()
	}
	_, err := d.Process.Stop(syscall.SIGQUIT, 30*time.Second)
	return err
}

// Pin opens a transaction with an ID, which keeps vacuum from removing any row
// that is deleted later. Releasing fails if the transaction has not lasted.
func (d *Database) Pin(ctx context.Context) (release func() error, err error) {
	c, err := pgx.Connect(ctx, d.url)
	if err != nil {
		return nil, err
	}
	if _, err := c.Exec(ctx, "BEGIN; SELECT txid_current()"); err != nil {
		return nil, errors.Join(err, c.Close(ctx))
	}
	return func() error {
		_, err := c.Exec(ctx, "ROLLBACK")
		return errors.Join(err, c.Close(ctx))
	}, nil
}

// TablesMB returns what Switchyard's tables take on disk, with their indexes and TOAST.
func (d *Database) TablesMB(ctx context.Context) (mb float64, err error) {
	err = d.pool.QueryRow(ctx, `SELECT sum(pg_total_relation_size(oid)) / 1e6 FROM pg_class
		WHERE relnamespace = 'switchyard'::regnamespace AND relkind = 'r'`).Scan(&mb)
	return mb, err
}

// LiveMB returns how much data Switchyard has in its tables. It reads them through, dead rows included.
func (d *Database) LiveMB(ctx context.Context) (mb float64, err error) {
	err = d.pool.QueryRow(ctx, `SELECT ((SELECT coalesce(sum(octet_length(data)), 0) FROM switchyard.chunks) +
		(SELECT coalesce(sum(octet_length(body)), 0) FROM switchyard.journal)) / 1e6`).Scan(&mb)
	return mb, err
}
