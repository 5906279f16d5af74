package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
)

// switchyardSystems are this project's server as users run it, reached in each way that it offers.
func switchyardSystems() []System {
	form := func(name, settings string) System {
		return System{
			Name: name, Settings: settings, Workers: true, TLS: name != Replicas, SharedClient: name != HTTP, SlowStart: name == Replicas,
			Start: func(ctx context.Context, env Env) (Server, error) { return startSwitchyard(ctx, env, name) },
		}
	}
	return []System{
		form(Switchyard, "the defaults of server and Go SDK"),
		form(GRPC, "the Go SDK with WithGRPCOnly"),
		form(HTTP, "HTTP/JSON with a lean keep-alive HTTP/1.1 client; a separate worker polls for up to 32 tasks, "+
			"and one process polls for 500 on each of 4 connections"),
		form(Replicas, "one replica set of three nodes on the same cores and disk, with the defaults; clients are spread over the nodes"),
		form(Postgres, "one node with the defaults, on "+postgresSettings),
		form(Before, "an older server, with the present Go SDK"),
	}
}

// SwitchyardServer is one node or three.
type SwitchyardServer struct {
	form, program, version string
	env                    Env
	nodes                  []*process
	db                     *Database // nil with the embedded engine
	addrs                  []string
	client                 *switchyard.Client
	dialled                atomic.Int64
}

func startSwitchyard(ctx context.Context, env Env, form string) (Server, error) {
	s := &SwitchyardServer{form: form, program: env.Programs.Switchyard, env: env}
	if form == Before {
		s.program = env.Programs.Before
	}
	version, err := output(ctx, s.program, "version")
	if err != nil {
		return nil, err
	}
	s.version = strings.TrimPrefix(version, "switchyard ")
	if form == Postgres {
		if s.db, err = startPostgres(ctx, env); err != nil {
			return nil, err
		}
		s.version += " on " + s.db.version
	}
	if err := s.start(ctx); err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

func (s *SwitchyardServer) start(ctx context.Context) error {
	durability := "fsync"
	if s.env.Durability == Relaxed {
		durability = "interval"
	}
	nodes := 1
	if s.form == Replicas {
		nodes = 3
	}
	ports, err := freePorts(3 * nodes)
	if err != nil {
		return err
	}
	addressFile := func(i int) string { return filepath.Join(s.env.Dir, fmt.Sprint("address-", i)) }
	for i := range nodes {
		if err := os.RemoveAll(addressFile(i)); err != nil {
			return err
		}
		data, addr := filepath.Join(s.env.Dir, fmt.Sprint("node-", i)), loopback(ports[3*i])
		args := []string{"dev", "--data", data, "--listen", addr, "--durability", durability}
		var settings []string
		if s.db != nil {
			args = []string{"server", "--postgres-url", s.db.url}
			settings = []string{"LISTEN=" + addr, "ADMIN_LISTEN=127.0.0.1:0", "LOG_LEVEL=warn"}
		} else if nodes > 1 {
			args = []string{"server"}
			settings = []string{
				"DATA_DIR=" + data, "LISTEN=" + addr, "ADMIN_LISTEN=127.0.0.1:0", "DURABILITY=" + durability, "LOG_LEVEL=warn",
				fmt.Sprint("NODE_NAME=n", i), "CLUSTER_ID=bench", "CLUSTER_BOOTSTRAP_REPLICA_SETS=1", "CLUSTER_BOOTSTRAP_MEMBERS=3",
				"CLUSTER_LISTEN=" + loopback(ports[3*i+1]), "CLUSTER_GOSSIP=" + loopback(ports[3*i+2]),
				"CLUSTER_SEEDS=" + loopback(ports[2]) + "," + loopback(ports[5]) + "," + loopback(ports[8]),
			}
		}
		if cert := s.env.TLS; cert != nil {
			settings = append(settings, "TLS_CERT="+cert.Cert, "TLS_KEY="+cert.Key)
		}
		for j := range settings {
			settings[j] = "SWITCHYARD_" + settings[j]
		}
		p, err := startProcess(s.env, nil, settings, append(append([]string{s.program}, args...), "--address-file", addressFile(i))...)
		if err != nil {
			return err
		}
		s.nodes, s.addrs = append(s.nodes, p), append(s.addrs, addr)
	}
	for i, p := range s.nodes {
		err := p.waitFor(ctx, func(ctx context.Context) error {
			if _, err := os.Stat(addressFile(i)); err != nil {
				return err
			}
			return s.get(ctx, s.addrs[i], "/readyz")
		})
		if err != nil {
			return err
		}
	}
	if nodes > 1 {
		time.Sleep(2 * time.Second) // partitions change owners for cluster.align_changes after the last node has joined
	}
	s.client, err = s.NewClient()
	return err
}

// address returns the nodes' addresses in turn.
func (s *SwitchyardServer) address() string { return s.addrs[int(s.dialled.Add(1))%len(s.addrs)] }

// NewClient returns another client, which the caller must close.
func (s *SwitchyardServer) NewClient() (*switchyard.Client, error) {
	// Separate processes would have different names too.
	options := []switchyard.DialOption{switchyard.WithIdentity(fmt.Sprint("bench-", s.dialled.Load()))}
	if s.form == GRPC {
		options = append(options, switchyard.WithGRPCOnly())
	}
	if s.env.TLS != nil {
		options = append(options, switchyard.WithTLS(s.env.TLS.client()))
	}
	return switchyard.Dial(s.address(), options...)
}

// Version implements Server.
func (s *SwitchyardServer) Version() string { return s.version }

// Usage implements Server. It includes the database.
func (s *SwitchyardServer) Usage() Usage {
	if s.db != nil {
		return usageOf(append([]*process{s.db.process}, s.nodes...)...)
	}
	return usageOf(s.nodes...)
}

// PeakMB returns the most resident memory that the first node has had since it started.
func (s *SwitchyardServer) PeakMB() float64 {
	return float64(procNumber(s.nodes[0].cmd.Process.Pid, "status", "VmHWM:")) * 1024 / 1e6
}

// Database returns the PostgreSQL under the server, or nil.
func (s *SwitchyardServer) Database() *Database { return s.db }

// Stop implements Server.
func (s *SwitchyardServer) Stop() error {
	err := s.Kill()
	if s.db != nil {
		err = errors.Join(err, s.db.Stop())
	}
	return err
}

// Kill kills the nodes, and leaves the database running.
func (s *SwitchyardServer) Kill() (err error) {
	if s.client != nil {
		err = s.client.Close()
	}
	for _, p := range s.nodes {
		err = errors.Join(err, p.kill())
	}
	s.client, s.nodes, s.addrs = nil, nil, nil
	return err
}

// Resume starts a killed server on the data that it has left.
func (s *SwitchyardServer) Resume(ctx context.Context) error { return s.start(ctx) }

// Client returns the client that a shared queue uses.
func (s *SwitchyardServer) Client() *switchyard.Client { return s.client }

// Get reads a page to its end.
func (s *SwitchyardServer) Get(ctx context.Context, path string) error {
	return s.get(ctx, s.addrs[0], path)
}

func (s *SwitchyardServer) get(ctx context.Context, addr, path string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := dialHTTP(ctx, addr, s.env.TLS)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.do("GET", path, nil)
	return err
}

// Queue implements Server.
func (s *SwitchyardServer) Queue(ctx context.Context, name string, shared bool) (Queue, error) {
	_, err := s.client.Queues().Create(ctx, name, switchyard.QueueConfig{})
	q := &switchyardQueue{server: s, name: name, shared: shared}
	if s.form == HTTP {
		return httpQueue{q}, err
	}
	return q, err
}
