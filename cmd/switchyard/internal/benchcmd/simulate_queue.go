package benchcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	queues "github.com/switchyard-dev/switchyard/internal/measure/simulate/queue"
)

// queueSimulation holds the flags of "simulate queue".
type queueSimulation struct {
	studies, policies   []string
	seed                uint64
	page, pictures      string
	progress            bool
	nodes, queues       int
	batch, lost         int
	partitions, loaded  int
	tasks, pollers      int
	clients             int
	work, span, dayTime time.Duration
	low, high           float64
}

func newSimulateQueueCommand(a *cli.App) *cobra.Command {
	var s queueSimulation
	var studies, policies strings.Builder
	for _, x := range queues.Studies() {
		fmt.Fprintf(&studies, "  %-8s %s\n", x.Name, x.About)
	}
	for _, p := range queues.Policies() {
		fmt.Fprintf(&policies, "  %-14s %s\n", p.Name, p.About)
	}
	c := &cobra.Command{
		Use:   "queue",
		Short: "Simulate the queues of a large cluster",
		Long: `Simulate the queues of a large cluster, with the same code that runs in a node.
The same seed gives the same results. Studies:

` + studies.String() + `
Policies that choose a partition for each poll:

` + policies.String() + `
docs/partitions.md explains how partitions work.`,
		Example: `  switchyard simulate queue --html page.html
  switchyard simulate queue --study spread --nodes 50 --queues 2000 --batch 16
  switchyard simulate queue --study two --pollers 200 --work 1s`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			chosen, err := s.choose(c)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			return simulateQueue(c.Context(), a, chosen, s)
		},
	}
	f := c.Flags()
	f.StringSliceVar(&s.studies, "study", nil, "`NAMES` of studies (default: all)")
	f.StringSliceVar(&s.policies, "policy", nil, "`NAMES` of poll policies (default: the study's)")
	f.Uint64Var(&s.seed, "seed", 1, "random seed")
	f.StringVar(&s.page, "html", "", "write a page with plots to this `FILE`")
	f.StringVar(&s.pictures, "svg", "", "write each plot as STUDY-PLOT.svg to this `DIR`")
	f.BoolVar(&s.progress, "progress", false, "show progress even when standard error is not a terminal")
	f.IntVar(&s.nodes, "nodes", 0, "spread: number of matching nodes (default: the study's)")
	f.IntVar(&s.queues, "queues", 0, "spread: number of queues")
	f.IntVar(&s.batch, "batch", 0, "spread: size of the batches of spread routing")
	f.IntVar(&s.lost, "lost", 0, "spread: nodes that fail at the same time")
	f.IntVar(&s.partitions, "partitions", 0, "partitions of the queue, or of the busiest queue")
	f.IntVar(&s.loaded, "loaded", 0, "draining: partitions that hold the backlog")
	f.IntVar(&s.tasks, "tasks", 0, "draining: tasks in the backlog")
	f.IntVar(&s.pollers, "pollers", 0, "draining: concurrent polls")
	f.IntVar(&s.clients, "clients", 0, "draining: client processes that share the polls")
	f.DurationVar(&s.work, "work", 0, "draining: mean processing time of a task")
	f.DurationVar(&s.span, "span", 0, "draining: time over which the backlog was added")
	f.DurationVar(&s.dayTime, "duration", 0, "day: length of the day")
	f.Float64Var(&s.low, "low", 0, "day: lowest load in tasks per second")
	f.Float64Var(&s.high, "high", 0, "day: highest load in tasks per second")
	return c
}

// choose returns the studies, with what the flags change in them.
func (s queueSimulation) choose(c *cobra.Command) ([]queues.Study, error) {
	chosen, err := pick("study", s.studies, queues.Studies(), func(x queues.Study) string { return x.Name })
	if err != nil {
		return nil, err
	}
	// Each kind of study has flags of its own. One that no chosen study uses is an error, because the user
	// would take the result for the answer to another question.
	used := map[string]bool{}
	for i := range chosen {
		set := func(flag string, change func()) {
			if c.Flags().Changed(flag) {
				used[flag] = true
				change()
			}
		}
		switch x := &chosen[i]; {
		case x.Spread != nil:
			set("nodes", func() { x.Spread.Nodes = s.nodes })
			set("queues", func() { x.Spread.Queues = s.queues })
			set("batch", func() { x.Spread.Batch = s.batch })
			set("lost", func() { x.Spread.Lost = s.lost })
			set("partitions", func() { x.Spread.Largest = s.partitions })
			if x.Spread.Lost >= x.Spread.Nodes && !c.Flags().Changed("lost") {
				x.Spread.Lost = 1
			}
		case x.Drain != nil:
			// A study in which all partitions have tasks stays one when their number changes.
			all := x.Drain.Loaded == x.Drain.Partitions
			set("partitions", func() { x.Drain.Partitions = s.partitions })
			if all {
				x.Drain.Loaded = x.Drain.Partitions
			}
			set("loaded", func() { x.Drain.Loaded = s.loaded })
			set("tasks", func() { x.Drain.Tasks = s.tasks })
			set("pollers", func() { x.Drain.Pollers = s.pollers; x.Drain.Clients = min(x.Drain.Clients, s.pollers) })
			set("clients", func() { x.Drain.Clients = s.clients })
			set("work", func() { x.Drain.Work = s.work })
			set("span", func() { x.Drain.Span = s.span })
			set("policy", func() { x.Drain.Policies = s.policies })
		case x.Day != nil:
			set("duration", func() { x.Day.Length = s.dayTime })
			set("low", func() { x.Day.Low = s.low })
			set("high", func() { x.Day.High = s.high })
		}
		if err := chosen[i].Check(); err != nil {
			return nil, fmt.Errorf("study %s: %w", chosen[i].Name, err)
		}
	}
	for _, flag := range []string{"nodes", "queues", "batch", "lost", "partitions", "loaded", "tasks", "pollers", "clients", "work", "span", "policy", "duration", "low", "high"} {
		if c.Flags().Changed(flag) && !used[flag] {
			return nil, fmt.Errorf("--%s has no effect on the selected studies: %s", flag, strings.Join(s.studies, ", "))
		}
	}
	return chosen, nil
}

func simulateQueue(ctx context.Context, a *cli.App, studies []queues.Study, s queueSimulation) error {
	var results []*queues.Result
	for _, study := range studies {
		var percent atomic.Int64
		p := a.StartProgress(s.progress, time.Second, 500*time.Millisecond, func() string {
			return fmt.Sprintf("%s: %d%%", study.Name, percent.Load())
		})
		r, err := queues.Run(ctx, study, s.seed, func(done float64) { percent.Store(int64(100 * done)) })
		p.End()
		if err != nil {
			if errors.Is(err, context.Canceled) {
				return err
			}
			return fmt.Errorf("study %s: %w", study.Name, err)
		}
		results = append(results, r)
	}
	if s.page != "" {
		if err := writeFile(s.page, func(out io.Writer) error { return queues.WritePage(out, results, s.seed) }); err != nil {
			return err
		}
	}
	if s.pictures != "" {
		for _, r := range results {
			for _, p := range queues.Plots(r) {
				if err := os.WriteFile(filepath.Join(s.pictures, p.Name+".svg"), []byte(p.SVG), 0o644); err != nil {
					return err
				}
			}
		}
	}
	if a.JSON() {
		return a.PrintJSON(cli.Map(results, viewQueueSimulation))
	}
	for i, r := range results {
		if i > 0 {
			fmt.Fprintln(a.Stdout)
		}
		fmt.Fprintf(a.Stdout, "%s: %s\n%s\n", r.Study.Name, r.Study.About, queues.Describe(r.Study))
		for _, x := range queues.Tables(r) {
			fmt.Fprintln(a.Stdout)
			t := a.NewTable(x.Header...)
			for _, row := range x.Rows {
				t.Row(row...)
			}
			if err := t.Flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

type queueSimulationView struct {
	Study  string       `json:"study"`
	Spread []spreadView `json:"spread,omitempty"`
	Drain  []drainView  `json:"drain,omitempty"`
	Day    *dayView     `json:"day,omitempty"`
}

type spreadView struct {
	Routing     string       `json:"routing"`
	Batch       int          `json:"batch"`
	Partitions  int          `json:"partitions"`
	Least       int          `json:"least_per_node"`
	Most        int          `json:"most_per_node"`
	MostLargest int          `json:"most_of_largest_queue"`
	Busiest     float64      `json:"busiest"`
	Changes     []changeView `json:"changes"`
}

type changeView struct {
	Change      string  `json:"change"`
	Moved       int     `json:"moved"`
	Forced      int     `json:"forced"`
	LoadMoved   float64 `json:"load_moved"`
	Busiest     float64 `json:"busiest"`
	MostLargest int     `json:"most_of_largest_queue"`
}

type drainView struct {
	Policy string  `json:"policy"`
	Tasks  int     `json:"tasks"`
	Done   int     `json:"done"`
	Took   float64 `json:"took_seconds,omitempty"`
	Ideal  float64 `json:"ideal_seconds"`
	Slower float64 `json:"over_ideal"`
	Apart  float64 `json:"ages_apart_seconds"`
}

type dayView struct {
	Added    int64   `json:"added"`
	Done     int64   `json:"done"`
	Changes  int     `json:"changes"`
	Most     int32   `json:"most_partitions"`
	Last     int32   `json:"last_partitions"`
	Behind   float64 `json:"overloaded_seconds"`
	Stranded int64   `json:"stranded"`
}

func viewQueueSimulation(r *queues.Result) queueSimulationView {
	v := queueSimulationView{Study: r.Study.Name}
	for _, s := range r.Spread {
		x := spreadView{Routing: s.Routing, Batch: s.Batch, Partitions: s.Partitions, Least: slices.Min(s.PerNode), Most: slices.Max(s.PerNode),
			MostLargest: slices.Max(s.Largest), Busiest: s.Busiest()}
		for _, c := range s.Changes {
			x.Changes = append(x.Changes, changeView{c.Name, c.Moved, c.Forced, c.Load, c.Busiest, c.Most})
		}
		v.Spread = append(v.Spread, x)
	}
	for _, d := range r.Drain {
		v.Drain = append(v.Drain, drainView{d.Policy, d.Tasks, d.Done, d.Took.Seconds(), d.Ideal.Seconds(), d.Slower(), d.Apart.Seconds()})
	}
	if d := r.Day; d != nil {
		v.Day = &dayView{d.Added, d.Done, d.Changes, d.MostWrite, d.LastRead, d.Behind.Seconds(), d.Stranded}
	}
	return v
}
