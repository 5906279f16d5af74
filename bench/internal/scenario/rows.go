package scenario

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// The sizes of the rows, which their titles state.
const (
	adders      = 64
	producers   = 8
	workers     = 64
	batchSize   = 1000
	payload8K   = 8 << 10
	handlerRate = 500 // adds per second
	openLoad    = 0.8 // of the capacity

	importers     = 4 // connections that add the batches of a backlog
	fleetWorkers  = 8
	fleetHandlers = 16 // of each worker
)

// Row is one kind of work, a line of the tables.
type Row struct {
	Name, Title string
	// Figures are those that the row is about. The first ranks the systems.
	Figures []Figure
	// Connections is set in the rows that differ in nothing else.
	Connections int
	// How the server must be started. Fresh forbids one that has been used.
	SlowSync, SlowNetwork, TLS, APIKey, Relaxed, Fresh bool
	// Workers is set if tasks are completed.
	Workers bool
	// Large is set in the rows that take long and may fill the disk.
	Large bool

	shared    bool
	workload  system.Workload
	fleet     bool              // It has fleetWorkers workers.
	backlog   func(Options) int // the tasks that its time limit must allow for
	perClient int               // handlers of a worker, if more than one
	queues    int               // if more than one
	payload   int               // bytes, if not the usual
	only      []string          // the systems that it is for; nil means all
	run       func(context.Context, *run) error
}

// Rows returns all rows in the order of the tables.
func Rows() []Row {
	rate, latency := []Figure{Rate}, []Figure{P50, P99}
	queues := []Figure{Rate, ResidentMB, IdleCPU, ListPage, ConsolePage}
	embedded, postgres := []string{system.Switchyard, system.Before}, []string{system.Postgres}
	three := []string{system.Replicas, system.NoHistory, system.ReplicasBefore}
	withNATS := []string{system.Replicas, system.ReplicasBefore, system.NATS3, system.NATS3Leader}
	cores := []Figure{Cores}
	phases := []Figure{Rate.In(Batches), Rate.In(Drain)}
	backlogSize := func(o Options) int { return o.Backlog }
	return []Row{
		{Name: "add-1", Title: "one caller, p50 / p99", Figures: latency, Connections: 1, run: closedLoop(1)},
		{Name: "add-8", Title: "8 connections", Figures: rate, Connections: 8, run: closedLoop(8)},
		{Name: "add-64", Title: "64 connections", Figures: rate, Connections: adders, run: closedLoop(adders)},
		{Name: "add-1000", Title: "1,000 connections", Figures: rate, Connections: 1000, run: closedLoop(1000)},
		{Name: "slow", Title: "64, syncs 1 ms slower", Figures: rate, SlowSync: true, run: closedLoop(adders)},
		{Name: "delay", Title: "64, 1 ms between nodes", Figures: rate, SlowNetwork: true, run: closedLoop(adders)},
		{Name: "add-8k", Title: "64, 8 KB", Figures: rate, payload: payload8K, run: closedLoop(adders)},
		{Name: "add-large", Title: "64, 25 KB", Figures: rate, payload: 25_000, run: closedLoop(adders)},
		{Name: "add-queues", Title: "64, a queue each", Figures: rate, queues: adders, run: closedLoop(adders)},
		{Name: "tls", Title: "64, TLS", Figures: rate, TLS: true, run: closedLoop(adders)},
		{Name: "tls-key", Title: "64, TLS and an API key", Figures: rate, TLS: true, APIKey: true,
			only: slices.Concat(withNATS, []string{system.ReplicasHTTP}), run: closedLoop(adders)},
		{Name: "tls-delay", Title: "64, TLS, an API key and 1 ms between nodes", Figures: rate, TLS: true, APIKey: true, SlowNetwork: true,
			only: []string{system.Replicas, system.ReplicasBefore, system.ReplicasHTTP}, run: closedLoop(adders)},
		{Name: "add-unique", Title: "64, unique", Figures: rate, workload: system.Unique, only: withNATS, run: closedLoop(adders)},
		{Name: "add-full", Title: "64, full tasks", Figures: rate, workload: system.Full, only: three, run: closedLoop(adders)},
		{Name: "relaxed", Title: "64, synced later", Figures: rate, Relaxed: true, run: closedLoop(adders)},
		{Name: "open-loop", Title: "p99 at 80 % load", Figures: []Figure{P99}, run: openLoop},
		{Name: "together", Title: "8 producers, 64 workers", Figures: rate, Workers: true, run: together(producers)},
		{Name: "workers", Title: "8 producers, 8 workers of 8", Figures: rate, Workers: true, perClient: 8, run: together(producers)},
		{Name: "fleet", Title: "64 producers, 8 workers of 16", Figures: rate, Workers: true, fleet: true, only: three, run: together(adders)},
		{Name: "fleet-full", Title: "64 producers, 8 workers of 16, full tasks", Figures: rate, Workers: true, fleet: true, workload: system.Kept,
			only: three, run: together(adders)},
		{Name: "steady-20", Title: "20 full tasks a second", Figures: cores, Workers: true, fleet: true, workload: system.Full, only: three, run: steady(20)},
		{Name: "steady-200", Title: "200 full tasks a second", Figures: cores, Workers: true, fleet: true, workload: system.Full, only: three, run: steady(200)},
		{Name: "steady-2000", Title: "2,000 full tasks a second", Figures: cores, Workers: true, fleet: true, workload: system.Full, only: three, run: steady(2000)},
		{Name: "handler", Title: "add to handler, p50 / p99", Figures: latency, Workers: true, run: addToHandler},
		{Name: "batch", Title: "batches of 1,000", Figures: rate, run: batchAdd},
		{Name: "drain", Title: "drain, 64 workers", Figures: rate, Workers: true, run: drain},
		{Name: "drain-8k", Title: "drain, 64 workers, 8 KB", Figures: rate, Workers: true, payload: payload8K, run: drain},
		{Name: "drain-full", Title: "drain, full tasks", Figures: rate, Workers: true, workload: system.Full, only: three, run: drain},
		{Name: "drain-full-8k", Title: "drain, full tasks of 8 KB", Figures: rate, Workers: true, workload: system.Full, payload: payload8K,
			only: three, run: drain},
		{Name: "drain-shared", Title: "drain, one shared client", Figures: rate, Workers: true, shared: true, run: drain},
		{Name: "add-shared", Title: "64 callers, one shared client", Figures: rate, shared: true, run: closedLoop(adders)},
		{Name: "idle", Title: "idle and empty", Figures: []Figure{IdleCPU}, Fresh: true, run: idle},
		{Name: "memory", Title: "memory with waiting tasks", Figures: []Figure{ResidentMB}, Fresh: true, run: memory},
		{Name: "queues", Title: "many queues", Figures: queues, only: embedded,
			run: func(ctx context.Context, r *run) error { return manyQueues(ctx, r, r.o.Queues) }},
		{Name: "more-queues", Title: "more queues", Figures: queues, only: embedded,
			run: func(ctx context.Context, r *run) error { return manyQueues(ctx, r, r.o.MoreQueues) }},
		{Name: "restart", Title: "restart to first add", Figures: []Figure{RestartLarge, RestartSmall}, only: embedded, run: restart},
		{Name: "backlog", Title: "a backlog", Figures: phases, Workers: true, Large: true, fleet: true, backlog: backlogSize, only: three, run: backlog},
		{Name: "backlog-full", Title: "a backlog of full tasks", Figures: phases, Workers: true, Large: true, fleet: true, workload: system.Full,
			backlog: backlogSize, only: three, run: backlog},
		{Name: "large-backlog", Title: "a large backlog of full tasks", Figures: phases, Workers: true, Large: true, fleet: true, workload: system.Full,
			backlog: func(o Options) int { return o.LargeBacklog }, only: three, run: largeBacklog},
		{Name: "peak-memory", Title: "a node's peak memory", Figures: []Figure{PeakMB, RestartedMB}, Large: true, only: postgres, run: peakMemory},
		{Name: "pinned", Title: "a pinned horizon", Figures: []Figure{Rate.In(Pinned)}, Workers: true, Large: true, only: postgres, run: pinned},
	}
}

// Names returns the names of Rows.
func Names() (names []string) {
	for _, r := range Rows() {
		names = append(names, r.Name)
	}
	return names
}

// Get returns the row of that name.
func Get(name string) (Row, error) {
	for _, r := range Rows() {
		if r.Name == name {
			return r, nil
		}
	}
	return Row{}, fmt.Errorf("no row %q; there are: %s", name, strings.Join(Names(), ", "))
}

// Compares reports whether the row is for other systems than Switchyard too.
func (row Row) Compares() bool { return row.only == nil || slices.Contains(row.only, system.NATS3) }

// Short reports whether the row takes so little time that a disturbed measurement can be repeated.
func (row Row) Short() bool {
	return row.Compares() || (slices.Contains(row.only, system.Replicas) && !row.Large)
}

// Fits reports whether a system can do the row's work.
func (row Row) Fits(s system.System) bool {
	switch {
	case row.only != nil:
		return slices.Contains(row.only, s.Name)
	case row.queues > 0:
		return !s.Peer && s.Workers
	case s.Name == system.OneSet || s.Name == system.FourSets:
		return false
	case row.SlowNetwork:
		return s.Replicated
	case row.Relaxed:
		return s.Name != system.Postgres // it has no such mode
	case row.Workers:
		return s.Workers
	case row.shared:
		return s.SharedClient
	case row.TLS:
		return s.TLS
	case row.Fresh || row.payload > 0:
		return s.Workers // the floor keeps no tasks
	}
	return true
}
