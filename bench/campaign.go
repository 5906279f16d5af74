package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/switchyard-dev/switchyard/bench/internal/report"
	"github.com/switchyard-dev/switchyard/bench/internal/scenario"
	"github.com/switchyard-dev/switchyard/bench/internal/slowsync"
	"github.com/switchyard-dev/switchyard/bench/internal/system"
)

// syncDelay is how much slower a sync is in the rows that slow it.
const syncDelay = time.Millisecond

// networkDelay is how much longer a message between nodes takes in the row that slows it.
const networkDelay = time.Millisecond

// campaign makes one measurement after the other and gathers the results.
type campaign struct {
	*flags
	file *report.File
	live *liveServer // kept from the step before, or nil
}

// open reads the results that are to be updated, or begins new ones.
func (c *campaign) open() (err error) {
	if c.update {
		c.file, err = report.Read(c.out)
		if err == nil && c.file.Settings == nil {
			err = fmt.Errorf("%s is not a file of results", c.out)
		}
		return err
	}
	if _, err := os.Stat(c.out); err == nil {
		return fmt.Errorf("%s exists: remove it, or replace some of its rows with --update", c.out)
	}
	c.file = &report.File{Started: time.Now(), ClusterOnly: c.cluster, Options: c.options, Settings: map[string]string{}}
	if c.file.Machine, err = report.DescribeMachine(c.dir); err != nil {
		return err
	}
	if c.file.Disk, err = report.MeasureDisk(c.dir); err != nil {
		return fmt.Errorf("measure the disk: %w", err)
	}
	if c.out == "" {
		return nil
	}
	return os.MkdirAll(filepath.Dir(c.out), 0o755)
}

// run goes through the steps, and saves after each. One that fails is noted in the results.
func (c *campaign) run(ctx context.Context, steps []step) error {
	if err := c.open(); err != nil {
		return err
	}
	defer c.stop()
	began, failed := time.Now(), 0
	for i, s := range steps {
		if c.budget > 0 && time.Since(began) > c.budget {
			fmt.Fprintf(os.Stderr, "The budget is used up. Not measured:\n%s", leftOut(steps[i:]))
			break
		}
		fmt.Fprintf(os.Stderr, "%3d/%d %4.0fs  %-12s %-19s ", i+1, len(steps), time.Since(began).Seconds(), s.row.Name, s.sys.Name)
		m := c.measureUndisturbed(ctx, s, i)
		if ctx.Err() != nil {
			return errors.New("interrupted")
		}
		fmt.Fprintln(os.Stderr, progress(m.Result))
		if m.Error != "" {
			failed++
		}
		if m.Error != "" || !s.sys.SlowStart {
			c.stop()
		}
		c.file.Add(m, began)
		c.file.Settings[s.sys.Name] = s.sys.Settings
		if c.out != "" {
			if err := c.file.Write(c.out); err != nil {
				return err
			}
		}
	}
	c.file.Tables(os.Stdout)
	if failed > 0 {
		return fmt.Errorf("%d measurements failed", failed)
	}
	return nil
}

// measureUndisturbed repeats a comparison while the host disturbs it, and returns the least disturbed. The figures play no part in that.
func (c *campaign) measureUndisturbed(ctx context.Context, s step, number int) report.Measurement {
	best := c.measure(ctx, s, fmt.Sprint("bench-", number))
	for try := 1; try < c.tries && s.row.Short() && best.Disturbed() && best.Error == ""; try++ {
		fmt.Fprintf(os.Stderr, "(%.0f %% stolen) ", best.Stolen)
		if !s.sys.SlowStart {
			c.stop()
		}
		if m := c.measure(ctx, s, fmt.Sprint("bench-", number, "-", try)); m.Error != "" || m.Stolen < best.Stolen {
			best = m
		}
	}
	return best
}

func (c *campaign) measure(ctx context.Context, s step, queue string) report.Measurement {
	m := report.Measurement{Row: s.row.Name, System: s.sys.Name, At: time.Now(), Load: report.LoadAverage()}
	if c.live != nil && (c.live.setup != setupOf(s) || s.row.Fresh) {
		c.stop()
	}
	if c.live == nil {
		if err := c.start(ctx, s); err != nil {
			m.Error = "start: " + err.Error()
			return m
		}
	}
	runtime.GC() // what the last system's clients left is not this one's cost
	m.Version = c.live.server.Version()
	if s.row.Large {
		var stop func()
		ctx, stop = whileDiskHasRoom(ctx, c.dir, c.keepFree)
		defer stop()
	}
	stolen := report.WatchHost()
	begin, recorded := c.recorder(ctx, s)
	with := scenario.Instruments{Syncs: c.live.syncs, Dir: c.dir, Network: &c.live.network, Begin: begin}
	m.Result = s.row.Run(ctx, c.live.server, queue, c.options, with, s.sys.SlowStart)
	m.Stolen = stolen()
	if err := recorded(); err != nil && m.Error == "" {
		m.Error = "profile: " + err.Error()
	}
	return m
}

// setup is what a server must have in common with a step to serve it.
type setup struct {
	system                                      string
	slowSync, slowNetwork, tls, apiKey, relaxed bool
}

func setupOf(s step) setup {
	return setup{s.sys.Name, s.row.SlowSync, s.row.SlowNetwork, s.row.TLS, s.row.APIKey, s.row.Relaxed}
}

// liveServer is a running server with its directory.
type liveServer struct {
	setup   setup
	dir     string
	server  system.Server
	network system.Network
	syncs   func() int64 // nil unless it is supervised
}

func (c *campaign) start(ctx context.Context, s step) (err error) {
	l := &liveServer{setup: setupOf(s)}
	if l.dir, err = os.MkdirTemp(c.dir, "bench-"+s.sys.Name+"-"); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			l.network.Close()
			os.RemoveAll(l.dir)
		}
	}()
	env := system.Env{Dir: filepath.Join(l.dir, "data"), Durability: system.Fsync, Programs: c.programs, Network: &l.network, Pprof: c.profile != "" || c.trace != ""}
	env.APIKey = s.row.APIKey
	// Some servers run as another user.
	if err := errors.Join(os.Chmod(l.dir, 0o755), os.Mkdir(env.Dir, 0o755)); err != nil {
		return err
	}
	if s.row.SlowNetwork {
		l.network.Delay = networkDelay
	}
	if s.row.Relaxed {
		env.Durability = system.Relaxed
	}
	if s.row.TLS {
		if env.TLS, err = system.NewCertificate(l.dir); err != nil {
			return err
		}
	}
	if s.row.SlowSync {
		var state *slowsync.State
		if env.Supervise, state, err = c.supervisor(ctx, l.dir); err != nil {
			return err
		}
		state.SetDelay(0) // while it starts
		defer state.SetDelay(syncDelay)
		l.syncs = state.Syncs
	}
	if l.server, err = s.sys.Start(ctx, env); err == nil {
		c.live = l
	}
	return err
}

// supervisor returns the command that slows the syncs of the one that follows it,
// and the state that steers it. The first time, it measures what it does to the disk.
func (c *campaign) supervisor(ctx context.Context, dir string) ([]string, *slowsync.State, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	path := filepath.Join(dir, "slowsync.state")
	state, err := slowsync.OpenState(path)
	if err != nil {
		return nil, nil, err
	}
	if c.file.SlowedDisk == nil {
		state.SetDelay(syncDelay)
		disk, err := report.MeasureSupervised(ctx, self, slowsync.SuperviseArg, path, self, "disk", c.dir)
		if err != nil {
			return nil, nil, fmt.Errorf("measure the slowed disk: %w", err)
		}
		c.file.SlowedDisk = &disk
	}
	return []string{self, slowsync.SuperviseArg, path}, state, os.Chmod(path, 0o666)
}

func (c *campaign) stop() {
	if c.live == nil {
		return
	}
	if err := errors.Join(c.live.server.Stop(), os.RemoveAll(c.live.dir), settle(c.dir)); err != nil {
		fmt.Fprintf(os.Stderr, "stop %s: %v\n", c.live.setup.system, err)
	}
	c.live.network.Close()
	c.live = nil
}

// settle syncs the file system, so that the next server does not pay for the deletions.
func settle(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.Syncfs(int(f.Fd()))
}

func progress(r scenario.Result) string {
	if r.Error != "" {
		return "FAILED: " + r.Error
	}
	var b strings.Builder
	for _, f := range []struct {
		figure scenario.Figure
		label  string
	}{
		{scenario.Rate, ""}, {scenario.P50, "p50 "}, {scenario.P99, "p99 "}, {scenario.ServerCPU, "server "}, {scenario.ClientCPU, "client "},
		{scenario.BusiestCPU, "busiest "}, {scenario.DiskBytes, "disk "}, {scenario.NetworkBytes, "network "},
		{scenario.TasksPerSync, "per sync "}, {scenario.ResidentMB, ""}, {scenario.IdleCPU, "idle "}, {scenario.ListPage, "list "},
		{scenario.ConsolePage, "console "}, {scenario.RestartSmall, "small "}, {scenario.RestartLarge, "large "}, {scenario.Duplicates, "duplicates "},
		{scenario.PeakMB, "peak "}, {scenario.RestartedMB, "restarted "}, {scenario.Cores, ""}, {scenario.Elections, "elections "},
	} {
		if v, ok := r.Figures[f.figure]; ok {
			b.WriteString(f.label + report.Format(f.figure, v) + "  ")
		}
	}
	return strings.TrimSpace(b.String() + r.Note)
}

// leftOut lists steps as the flags that measure them.
func leftOut(steps []step) string {
	rows := map[string][]string{}
	for _, s := range steps {
		rows[s.sys.Name] = append(rows[s.sys.Name], s.row.Name)
	}
	var b strings.Builder
	for _, name := range system.Names() {
		if rows[name] != nil {
			fmt.Fprintf(&b, "  --systems %s --rows %s\n", name, strings.Join(rows[name], ","))
		}
	}
	return b.String()
}
