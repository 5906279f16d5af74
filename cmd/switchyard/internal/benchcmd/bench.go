package benchcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/internal/measure/loadgen"
)

func NewBenchCommand(a *cli.App) *cobra.Command {
	var opts loadgen.Options
	var progress bool
	c := &cobra.Command{
		Use:   "bench SCENARIO",
		Short: "Benchmark a server",
		Long: `Generate load and measure throughput and latency. All goroutines share one Go
client, which combines their requests; separate clients are slower. The
command creates a temporary queue and deletes it afterwards. Scenarios:

  add      goroutines add single tasks
  batch    goroutines add batches
  drain    a worker completes a backlog of --count tasks
  mixed    goroutines add tasks while a worker completes them
  latency  a worker completes tasks that are added at --rate

Ctrl-C ends a run early and still prints the report.`,
		Example: `  switchyard bench add
  switchyard bench add --concurrency 1          latency of a single caller
  switchyard bench drain --count 1000000
  switchyard bench latency --rate 500 -o json`,
		ValidArgs: scenarioNames(),
		Args:      cli.ExactArgs("SCENARIO"),
		RunE: func(c *cobra.Command, args []string) error {
			opts.Scenario = loadgen.Scenario(args[0])
			for _, name := range []string{"duration", "count", "concurrency", "payload-size", "batch", "rate"} {
				f := c.Flags().Lookup(name)
				if f.Changed && strings.Trim(f.Value.String(), "0s.") == "" {
					return cli.UsageOf(c, fmt.Errorf("--%s must be greater than 0", name))
				}
			}
			if _, err := opts.WithDefaults(); err != nil {
				return cli.UsageOf(c, err)
			}
			return bench(c.Context(), a, opts, progress)
		},
	}
	f := c.Flags()
	f.DurationVar(&opts.Duration, "duration", 0, "how long to add tasks (default 10s; not for drain)")
	f.Int64Var(&opts.Count, "count", 0, "maximum number of tasks to add (default: no limit; drain: 100000)")
	f.IntVarP(&opts.Concurrency, "concurrency", "c", 0, "number of goroutines that add tasks, and of handlers (default 64; batch: 1)")
	f.IntVar(&opts.PayloadBytes, "payload-size", 0, "`SIZE` of a payload, such as 4KiB (default 256)")
	f.IntVar(&opts.Batch, "batch", 0, "tasks per batch (default 1000)")
	f.Float64Var(&opts.Rate, "rate", 0, "latency: tasks per second (default 500)")
	f.StringVar(&opts.Limit, "limit", "", "put the queue under the limit `NAME`, which the run then uses up")
	f.BoolVar(&progress, "progress", false, "show progress even when standard error is not a terminal")
	return c
}

func scenarioNames() []string {
	names := cli.Map(loadgen.Scenarios(), func(s loadgen.Scenario) string { return string(s) })
	return names
}

func bench(parent context.Context, a *cli.App, opts loadgen.Options, progress bool) error {
	ctx, now, stop := cli.Interrupts(parent)
	defer stop()
	client, err := a.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	run, err := loadgen.New(client, opts)
	if err != nil {
		return err
	}
	p := a.StartProgress(progress, 500*time.Millisecond, 500*time.Millisecond, liveLine(run))
	type result struct {
		report *loadgen.Report
		err    error
	}
	done := make(chan result, 1)
	go func() {
		report, err := run.Start(ctx)
		done <- result{report, err}
	}()
	var r result
	select {
	case r = <-done:
		p.End()
	case <-now.Done():
		p.End()
		return cli.Exitf(cli.ExitInterrupted, "stopped immediately; queue %s may still exist", run.Queue())
	}
	if r.report != nil && r.report.Tasks > 0 {
		if err := printReport(a, r.report); err != nil {
			return err
		}
	}
	switch {
	case r.err != nil:
		return r.err
	case r.report.Interrupted:
		return cli.Exitf(cli.ExitInterrupted, "interrupted before the run finished")
	}
	return nil
}

// liveLine shows the rates since it was last called.
func liveLine(run *loadgen.Run) func() string {
	last, lastAdded, lastCompleted := time.Now(), int64(0), int64(0)
	return func() string {
		t, added, completed := time.Now(), run.Added(), run.Completed()
		seconds := t.Sub(last).Seconds()
		msg := fmt.Sprintf("%s: added %s (%s)", run.Phase(), text.Count(added), text.PerSecond(float64(added-lastAdded)/seconds))
		if completed > 0 {
			msg += fmt.Sprintf(", completed %s (%s)", text.Count(completed), text.PerSecond(float64(completed-lastCompleted)/seconds))
		}
		if q := run.Latency(); q.Count > 0 {
			msg += fmt.Sprintf(", p50 %s, p99 %s", text.Duration(q.P50), text.Duration(q.P99))
		}
		last, lastAdded, lastCompleted = t, added, completed
		return msg
	}
}

type quantilesView struct {
	Count int64   `json:"count"`
	Mean  float64 `json:"mean_seconds"`
	P50   float64 `json:"p50_seconds"`
	P90   float64 `json:"p90_seconds"`
	P99   float64 `json:"p99_seconds"`
	P999  float64 `json:"p999_seconds"`
	Max   float64 `json:"max_seconds"`
}

type reportView struct {
	Scenario     string         `json:"scenario"`
	Concurrency  int            `json:"concurrency"`
	PayloadBytes int            `json:"payload_bytes"`
	Batch        int            `json:"batch,omitempty"`
	TargetRate   float64        `json:"target_rate,omitempty"`
	Tasks        int64          `json:"tasks"`
	Seconds      float64        `json:"seconds"`
	Rate         float64        `json:"rate"`
	Added        int64          `json:"added"`
	Completed    int64          `json:"completed"`
	Redelivered  int64          `json:"redelivered"`
	Interrupted  bool           `json:"interrupted"`
	Add          *quantilesView `json:"add_latency,omitempty"`
	Delivery     *quantilesView `json:"delivery_latency,omitempty"`
}

func viewQuantiles(q loadgen.Quantiles) *quantilesView {
	if q.Count == 0 {
		return nil
	}
	return &quantilesView{
		Count: q.Count, Mean: q.Mean.Seconds(), P50: q.P50.Seconds(), P90: q.P90.Seconds(),
		P99: q.P99.Seconds(), P999: q.P999.Seconds(), Max: q.Max.Seconds(),
	}
}

func printReport(a *cli.App, r *loadgen.Report) error {
	o := r.Options
	if a.JSON() {
		v := reportView{
			Scenario: string(o.Scenario), Concurrency: o.Concurrency, PayloadBytes: o.PayloadBytes,
			Tasks: r.Tasks, Seconds: r.Seconds, Rate: r.Rate(), Added: r.Added, Completed: r.Completed,
			Redelivered: r.Redelivered, Interrupted: r.Interrupted, Add: viewQuantiles(r.Add), Delivery: viewQuantiles(r.Delivery),
		}
		switch o.Scenario {
		case loadgen.Batch, loadgen.Drain:
			v.Batch = o.Batch
		case loadgen.Latency:
			v.TargetRate = o.Rate
		}
		return a.PrintJSON(v)
	}
	what := "completed"
	if o.Scenario == loadgen.Add || o.Scenario == loadgen.Batch {
		what = "added"
	}
	fmt.Fprintf(a.Stdout, "%s: %s %s in %s, %s (concurrency %d, %d-byte payloads)\n", o.Scenario, text.Plural(r.Tasks, "task"), what,
		text.Duration(time.Duration(r.Seconds*float64(time.Second))), text.PerSecond(r.Rate()), o.Concurrency, o.PayloadBytes)
	if r.Redelivered > 0 {
		fmt.Fprintf(a.Stdout, "%s delivered more than once\n", text.Plural(r.Redelivered, "task"))
	}
	if r.Add.Count == 0 && r.Delivery.Count == 0 {
		return nil
	}
	t := a.NewTable("LATENCY", "MEAN", "P50", "P90", "P99", "P99.9", "MAX")
	row := func(name string, q loadgen.Quantiles) {
		if q.Count > 0 {
			t.Row(name, text.Duration(q.Mean), text.Duration(q.P50), text.Duration(q.P90), text.Duration(q.P99), text.Duration(q.P999), text.Duration(q.Max))
		}
	}
	name := "add"
	if o.Scenario == loadgen.Batch {
		name = fmt.Sprintf("add of %d", o.Batch)
	}
	row(name, r.Add)
	row("add to handler", r.Delivery)
	return t.Flush()
}
