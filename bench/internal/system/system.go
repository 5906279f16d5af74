package system

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Durability says when an acknowledged task is on disk.
type Durability string

const (
	// Fsync: before it is acknowledged.
	Fsync Durability = "fsync"
	// Relaxed: some time later, in the system's usual way.
	Relaxed Durability = "relaxed"
)

// System is one of the systems under comparison.
type System struct {
	Name string
	// Peer is false for the floor and for all forms of Switchyard.
	Peer bool
	// What it has: workers, TLS, and a client that goroutines can share.
	Workers, TLS, SharedClient bool
	// Replicated is set for three nodes that each have every task.
	Replicated bool
	// Older is set if it needs Programs.Before.
	Older bool
	// SlowStart keeps a server for the next row, which gets an empty queue.
	SlowStart bool
	// Settings tells what differs from the defaults, for the results file.
	Settings string
	// Start starts a server with fresh data and waits until it serves.
	Start func(ctx context.Context, env Env) (Server, error)
}

// Server is a running server.
type Server interface {
	// Version of the server, and of the client library where that matters.
	Version() string
	// Queue makes an empty queue. Each of its adders and workers has a client
	// and a connection of its own, unless shared is set: then they share what
	// the goroutines of one process would.
	Queue(ctx context.Context, name string, shared bool) (Queue, error)
	// Usage returns what the server's processes use.
	Usage() Usage
	// Stop kills the server.
	Stop() error
}

// Queue is one queue of a server.
type Queue interface {
	// Adder returns a way to add tasks for use by one goroutine.
	Adder(ctx context.Context) (Adder, error)
	// Work starts so many workers that call handle, possibly at the same time,
	// and complete each task after handle returned. Unless the queue is shared,
	// perClient of them have one client, if the system's clients allow that.
	Work(ctx context.Context, workers, perClient int, handle func(payload []byte)) (Workers, error)
	// Remaining returns how many tasks are not completed.
	Remaining(ctx context.Context) (int64, error)
	// Close gives up the queue and what is in it.
	Close(ctx context.Context) error
}

// Adder adds tasks. An add is over when the server acknowledged it.
type Adder interface {
	Add(ctx context.Context, payload []byte) error
	// AddBatch adds many tasks in the fastest way that the system has for one
	// caller.
	AddBatch(ctx context.Context, payloads [][]byte) error
	Close() error
}

// Workers is a running set of workers.
type Workers interface {
	// Completed returns how many tasks were completed. Where a completion is
	// confirmed by the server, it counts from then on.
	Completed(ctx context.Context) (int64, error)
	// Stop ends the workers; what they hold goes back to the queue.
	Stop(ctx context.Context) error
}

// Env is what a server is started with.
type Env struct {
	// Dir is an empty directory on the disk that is measured.
	Dir        string
	Durability Durability
	// TLS, when set, is what the server must be reached with.
	TLS *Certificate
	// APIKey makes Switchyard require a key of its clients.
	APIKey bool
	// Supervise, when set, is put before the server's command, to slow its syncs.
	Supervise []string
	Programs  Programs
	Network   *Network
	// Pprof makes Switchyard serve profiles.
	Pprof bool
}

// Programs says where the servers are that do not come from the path.
type Programs struct {
	// Dir is where build.sh and install.sh have put theirs.
	Dir string
	// Switchyard is the server to measure, and Before an older one.
	Switchyard, Before string
}

const startTimeout = time.Minute

// The systems that reports refer to.
const (
	Switchyard = "switchyard"
	GRPC       = "switchyard-grpc"
	HTTP       = "switchyard-http"
	Replicas   = "switchyard-3"
	Postgres   = "switchyard-postgres"
	Before     = "switchyard-before"
	Floor      = "floor"
	Asynq      = "asynq"
	Beanstalkd = "beanstalkd"
	RabbitMQ   = "rabbitmq"
	River      = "river"

	ReplicasHTTP   = "switchyard-3-http"
	ReplicasBefore = "switchyard-3-before"
	NoHistory      = "switchyard-3-no-history"
	OneSet         = "switchyard-1-set"
	FourSets       = "switchyard-4-sets"
	NATS3          = "nats-3"
	NATS3Leader    = "nats-3-leader"
	RabbitMQ3      = "rabbitmq-3"
)

// All returns the systems in the order of the tables.
func All() []System {
	return append(switchyardSystems(), floorSystem, redisSystem, valkeySystem, beanstalkdSystem, natsSystem, rabbitSystem, riverSystem, natsCluster, natsAtLeader, rabbitCluster)
}

// Names returns the names of All.
func Names() (names []string) {
	for _, s := range All() {
		names = append(names, s.Name)
	}
	return names
}

// Get returns the system of that name.
func Get(name string) (System, error) {
	for _, s := range All() {
		if s.Name == name {
			return s, nil
		}
	}
	return System{}, fmt.Errorf("no system %q; there are: %s", name, strings.Join(Names(), ", "))
}

// clientsFor returns how many clients serve so many workers of a peer. Within one
// process, eight do better than one.
func clientsFor(workers, perClient int, shared bool) int {
	if shared {
		return min(sharedClients, workers)
	}
	return workers / perClient
}

const sharedClients = 8

// share returns the part of total that the i-th of n gets.
func share(total, n, i int) int { return (total + n - 1 - i) / n }
