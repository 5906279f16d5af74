package scenario

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/switchyard-dev/switchyard/bench/internal/load"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// Options size the rows.
type Options struct {
	Duration   time.Duration // of what is measured
	WarmUp     time.Duration
	Drain      int // most tasks of a backlog that is drained
	Waiting    int // tasks of the row memory
	Queues     int
	MoreQueues int
	Idle       time.Duration // how long a server with many queues is watched
	Restart    int           // tasks of the large backlog; the small one has a tenth
	Limit      time.Duration // for making queues or a backlog
	Pin        time.Duration // how long a transaction pins the horizon

	Backlog      int // tasks of the rows backlog and backlog-full
	LargeBacklog int
}

// Defaults are the sizes that the published tables are made with.
func Defaults() Options {
	return Options{
		Duration: 2 * time.Second, WarmUp: 250 * time.Millisecond, Drain: 500_000, Waiting: 100_000,
		Queues: 200_000, MoreQueues: 1_000_000, Idle: 30 * time.Second, Restart: 5_000_000, Limit: 10 * time.Minute,
		Pin: 10 * time.Minute, Backlog: 1_000_000, LargeBacklog: 10_000_000,
	}
}

// Figure names something that is measured, with its unit.
type Figure string

// The figures. Times are in microseconds.
const (
	Size         Figure = "size" // tasks, queues or seconds of a pin that the other figures are of
	Rate         Figure = "per_second"
	Offered      Figure = "offered_per_second"
	P50          Figure = "p50_us"
	P99          Figure = "p99_us"
	ServerCPU    Figure = "server_cpu_us" // per task
	BusiestCPU   Figure = "busiest_node_cpu_us"
	DiskBytes    Figure = "disk_bytes"    // per task, on all nodes
	NetworkBytes Figure = "network_bytes" // per task, between nodes
	ClientCPU    Figure = "client_cpu_us"
	TasksPerSync Figure = "tasks_per_sync"
	ResidentMB   Figure = "resident_mb"
	IdleCPU      Figure = "idle_cpu_percent" // of one core
	ListPage     Figure = "list_page_us"
	ConsolePage  Figure = "console_page_us"
	RestartSmall Figure = "restart_small_us"
	RestartLarge Figure = "restart_large_us"
	Duplicates   Figure = "duplicates"
	PeakMB       Figure = "peak_mb"
	RestartedMB  Figure = "restarted_peak_mb"
	TablesMB     Figure = "tables_mb"
	LiveMB       Figure = "live_mb"
	BudgetMB     Figure = "budget_mb" // the memory that a node's settings allow
	Cores        Figure = "cores"     // that all nodes keep busy
	BusiestCores Figure = "busiest_node_cores"
	Elections    Figure = "elections"
	Longest      Figure = "longest_us"
	Unserved     Figure = "unserved" // tasks that reached no handler in time
)

// The phases of the row pinned. Each has a Rate, TablesMB and LiveMB.
const (
	Usual   = "usual"
	Pinned  = "pinned"
	Slowest = "slowest" // tenth of the pin; it has only a Rate
	After   = "after"
)

// In names the figure of one phase, or of one node.
func (f Figure) In(phase string) Figure { return Figure(phase+":") + f }

// Kind returns the figure without its phase.
func (f Figure) Kind() Figure { return f[strings.LastIndexByte(string(f), ':')+1:] }

// Result is what one row measured on one system. With an Error, its figures do not count.
type Result struct {
	Figures map[Figure]float64 `json:"figures,omitempty"`
	Note    string             `json:"note,omitempty"`
	Error   string             `json:"error,omitempty"`
}

type run struct {
	Result
	Instruments
	o      Options
	server system.Server
	q      system.Queue
	l      *load.Ledger
	row    Row
	phase  string // empty outside inPhase
}

// Run does the row's work on a new queue of the server. With reuse, the queue is deleted afterwards.
func (row Row) Run(ctx context.Context, server system.Server, queue string, o Options, with Instruments, reuse bool) Result {
	// A system that hangs must not cost the others their time.
	limit := 30*time.Second + 10*o.Duration
	if !row.Compares() || row.Fresh {
		limit += o.Limit + 4*o.Idle
	}
	if row.Large {
		limit += o.WarmUp + 2*o.Pin
	}
	if row.backlog != nil {
		limit += o.Limit * time.Duration(row.backlog(o)/1_000_000)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("not finished within %v", limit))
	defer cancel()
	q, err := row.open(ctx, server, queue)
	if err != nil {
		return Result{Error: cmp.Or(context.Cause(ctx), err).Error()}
	}
	r := &run{Result: Result{Figures: map[Figure]float64{}}, Instruments: with, row: row, o: o, server: server, q: q, l: load.NewLedger(cmp.Or(row.payload, load.PayloadSize))}
	done := make(chan error, 1)
	go func() {
		err := row.run(ctx, r)
		if err == nil && reuse {
			err = q.Close(ctx)
		}
		done <- err
	}()
	select {
	case err = <-done:
	case <-ctx.Done(): // not every client library heeds its context
	}
	if ctx.Err() != nil {
		return Result{Error: context.Cause(ctx).Error()}
	}
	if err != nil {
		r.Error = fmt.Sprintf("%.500s", err)
	}
	if n := r.l.Duplicates(); n > 0 {
		r.Figures[Duplicates] = float64(n)
	}
	return r.Result
}

func (r *run) recordLatencies(took []time.Duration) {
	slices.Sort(took)
	if len(took) > 0 {
		r.Figures[P50], r.Figures[P99] = micros(took[len(took)/2]), micros(took[len(took)*99/100])
	}
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// check checks that each task that was made has been handled or waits in the queue.
// All were acknowledged, or the row has failed before.
func (r *run) check(ctx context.Context) error {
	// Some systems count a moment later.
	for end := time.Now().Add(10 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		remaining, err := r.q.Remaining(ctx)
		if err != nil {
			return fmt.Errorf("count what remains: %w", err)
		}
		if err = r.l.Check(r.l.Made(), remaining); err == nil || time.Now().After(end) {
			return err
		}
	}
}
