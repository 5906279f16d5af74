package system

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/internal/test/harness"
)

// form is a way to run Switchyard and to reach it.
type form struct {
	layout                      harness.Layout // zero for a single server
	grpc, http, postgres, older bool
	noHistory                   bool
}

func (f form) system(name, settings string) System {
	return System{
		Name: name, Settings: settings, Workers: true, TLS: f.layout.Sets == 0, SharedClient: !f.http, Replicated: f.layout.Members > 1, Older: f.older,
		Start: func(ctx context.Context, env Env) (Server, error) { return startSwitchyard(ctx, env, f) },
	}
}

// switchyardSystems are this project's server as users run it, reached in each way that it offers.
func switchyardSystems() []System {
	three := harness.Layout{Sets: 1, Members: 3}
	return []System{
		form{}.system(Switchyard, "the defaults of server and Go SDK"),
		form{grpc: true}.system(GRPC, "the Go SDK with WithGRPCOnly"),
		form{http: true}.system(HTTP, "HTTP/JSON with a lean keep-alive HTTP/1.1 client; a separate worker polls for up to 32 tasks a handler, "+
			"and one process polls for 500 on each of 4 connections"),
		form{layout: three}.system(Replicas, "one replica set of three nodes on the same cores and disk, with history and otherwise the defaults; each client has all addresses"),
		form{layout: three, noHistory: true}.system(NoHistory, "three nodes that keep no ended tasks"),
		form{layout: three, http: true}.system(ReplicasHTTP, "three nodes; the HTTP clients are spread evenly, and follow no hints"),
		form{layout: harness.Layout{Sets: 1}}.system(OneSet, "a cluster with one replica set of one member"),
		form{layout: harness.Layout{Sets: 4}}.system(FourSets, "four replica sets of one member; each client has all addresses"),
		form{postgres: true}.system(Postgres, "one node with history and otherwise the defaults, on "+postgresSettings),
		form{older: true}.system(Before, "an older server, with the present Go SDK"),
		form{layout: three, older: true}.system(ReplicasBefore, "three older nodes, with the present Go SDK"),
	}
}

// SwitchyardServer is one node or a cluster.
type SwitchyardServer struct {
	form               form
	program, version   string
	env                Env
	cluster            harness.Cluster
	nodes              processes // while they run
	db                 *Database // nil with the embedded engine
	client             *switchyard.Client
	rootKey, clientKey string // empty without Env.APIKey
	dialled            atomic.Int64
}

func startSwitchyard(ctx context.Context, env Env, form form) (Server, error) {
	s := &SwitchyardServer{form: form, program: env.Programs.Switchyard, env: env}
	if form.older {
		s.program = env.Programs.Before
	}
	version, err := output(ctx, s.program, "version")
	if err != nil {
		return nil, err
	}
	s.version = strings.TrimPrefix(version, "switchyard ")
	if form.postgres {
		if s.db, err = startPostgres(ctx, env); err != nil {
			return nil, err
		}
		s.version += " on " + s.db.version
	}
	if err = s.prepare(ctx); err == nil {
		err = s.start(ctx)
	}
	if err != nil {
		_ = s.Stop()
		return nil, err
	}
	return s, nil
}

func (s *SwitchyardServer) prepare(ctx context.Context) (err error) {
	layout := s.form.layout
	if s.db != nil {
		layout.Postgres = s.db.url
	}
	if s.cluster, err = harness.NewCluster(s.program, s.env.Dir, layout); err != nil {
		return err
	}
	durability := "fsync"
	if s.env.Durability == Relaxed && s.db == nil {
		durability = "interval"
	}
	history := "168h" // as in the files of "cluster init"
	if s.form.noHistory {
		history = "0s"
	}
	for _, n := range s.cluster {
		if layout == (harness.Layout{}) { // "dev" has its console at the address for clients, and no admin address.
			n.Args = []string{"dev", "--listen", n.Addr}
			n.Env = nil
		}
		// Unlike in tests, the user's variables count: they are the way to measure other settings.
		n.Under = s.env.Supervise
		n.Env = slices.Concat([]string{"SWITCHYARD_MATCHING_KEEP_COMPLETED=" + history}, os.Environ(), n.Env)
		n.Set("DATA_DIR=switchyard-data", "DURABILITY="+durability, "LOG_LEVEL=warn")
		if cert := s.env.TLS; cert != nil {
			n.Set("TLS_CERT="+cert.Cert, "TLS_KEY="+cert.Key)
		}
		if s.env.Pprof {
			n.Set("PPROF=true")
		}
	}
	if s.env.APIKey {
		if err := s.requireKeys(ctx); err != nil {
			return err
		}
	}
	if layout.Sets == 0 {
		return nil
	}
	return s.joinNetwork()
}

func (s *SwitchyardServer) joinNetwork() error {
	if len(s.cluster) == 1 { // the harness has made a single server of it
		ports, err := freePorts(2)
		if err != nil {
			return err
		}
		s.cluster.Set("NODE_NAME=n1", "CLUSTER_ID=bench", "CLUSTER_LISTEN="+loopback(ports[0]), "CLUSTER_GOSSIP="+loopback(ports[1]),
			"CLUSTER_SEEDS="+loopback(ports[1]), "CLUSTER_BOOTSTRAP_REPLICA_SETS=1", "CLUSTER_BOOTSTRAP_MEMBERS=1")
	}
	for _, n := range s.cluster {
		addr, err := s.env.Network.join(setting(n, "CLUSTER_LISTEN"))
		if err != nil {
			return err
		}
		n.Set("CLUSTER_ADVERTISE=" + addr)
	}
	return nil
}

// setting returns the last value that Set has given to a name.
func setting(n *harness.Node, name string) (value string) {
	for _, variable := range n.Env {
		if v, ok := strings.CutPrefix(variable, "SWITCHYARD_"+name+"="); ok {
			value = v
		}
	}
	return value
}

func (s *SwitchyardServer) start(ctx context.Context) (err error) {
	if err := s.cluster.Start(ctx); err != nil {
		return err
	}
	for _, n := range s.cluster {
		s.nodes = append(s.nodes, &process{n.Process})
	}
	if len(s.nodes) > 1 {
		time.Sleep(2 * time.Second) // partitions change owners for cluster.align_changes after the last node has joined
	}
	if s.env.APIKey {
		if err := s.addClientKey(ctx); err != nil {
			return err
		}
	}
	s.client, err = s.dial(s.rootKey)
	return err
}

// address returns the nodes' addresses in turn.
func (s *SwitchyardServer) address() string {
	return s.cluster[int(s.dialled.Add(1))%len(s.cluster)].Addr
}

// NewClient returns another client, which the caller must close.
func (s *SwitchyardServer) NewClient() (*switchyard.Client, error) { return s.dial(s.clientKey) }

func (s *SwitchyardServer) dial(key string) (*switchyard.Client, error) {
	// Separate processes would have different names too.
	options := []switchyard.DialOption{switchyard.WithIdentity(fmt.Sprint("bench-", s.dialled.Add(1)))}
	if s.form.grpc {
		options = append(options, switchyard.WithGRPCOnly())
	}
	if s.env.TLS != nil {
		options = append(options, switchyard.WithTLS(s.env.TLS.client()))
	}
	if key != "" {
		options = append(options, switchyard.WithAPIKey(key))
	}
	var addrs []string
	for _, n := range s.cluster {
		addrs = append(addrs, n.Addr)
	}
	return switchyard.Dial(strings.Join(addrs, ","), options...)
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

// Database returns the PostgreSQL under the server, or nil.
func (s *SwitchyardServer) Database() *Database { return s.db }

// Stop implements Server.
func (s *SwitchyardServer) Stop() error {
	err := s.Kill()
	s.cluster.Close()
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
	err = errors.Join(err, s.nodes.kill())
	s.client, s.nodes = nil, nil
	return err
}

// Resume starts a killed server on the data that it has left.
func (s *SwitchyardServer) Resume(ctx context.Context) error { return s.start(ctx) }

// Client returns the client that a shared queue uses.
func (s *SwitchyardServer) Client() *switchyard.Client { return s.client }

// Get reads a page to its end.
func (s *SwitchyardServer) Get(ctx context.Context, path string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := dialHTTP(ctx, s.cluster[0].Addr, s.env.TLS, s.rootKey)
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
	if s.form.http {
		return httpQueue{q}, err
	}
	return q, err
}

// QueueFor implements WorkloadServer.
func (s *SwitchyardServer) QueueFor(ctx context.Context, name string, w Workload) (Queue, error) {
	if s.form.http {
		return nil, errors.New("the HTTP client has only bare tasks")
	}
	_, err := s.client.Queues().Create(ctx, name, w.queueConfig())
	return &switchyardQueue{server: s, name: name, workload: w}, err
}
