package benchcmd

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	simulate "github.com/switchyard-dev/switchyard/internal/measure/simulate/balance"
)

func NewSimulateCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "simulate",
		Short: "Simulate load balancing and queues in virtual time",
		Example: `  switchyard simulate balance --world deploy
  switchyard simulate queue --study two`,
	}
	return cli.AsGroup(c, newSimulateBalanceCommand(a), newSimulateQueueCommand(a))
}

// simulation holds the flags of "simulate balance".
type simulation struct {
	world    string
	policies []string
	seeds    int
	page     string
	pictures string

	clients, servers, workers, queue int
	mean, duration                   time.Duration
	sigma, load                      float64
}

func newSimulateBalanceCommand(a *cli.App) *cobra.Command {
	var s simulation
	var worlds, policies strings.Builder
	for _, w := range simulate.Worlds() {
		fmt.Fprintf(&worlds, "  %-10s %s\n", w.Name, w.About)
	}
	for _, p := range simulate.Policies() {
		fmt.Fprintf(&policies, "  %-28s %s\n", p.Name, p.About)
	}
	c := &cobra.Command{
		Use:   "balance",
		Short: "Compare load balancing policies",
		Long: `Simulate clients that send requests to servers with different load balancing
policies. The same seeds give the same results. Worlds:

` + worlds.String() + `
Policies:

` + policies.String() + `
docs/libraries/balancing.md explains the policies and when to use them.`,
		Example: `  switchyard simulate balance
  switchyard simulate balance --world quarter --policy aperture,aperture_fixed
  switchyard simulate balance --clients 200 --servers 100 --load 0.8 --html page.html`,
		Args: cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			w, chosen, err := s.choose(c)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			return simulateBalance(a, c, w, chosen, s)
		},
	}
	f := c.Flags()
	f.StringVar(&s.world, "world", "tail", "`NAME` of the world")
	f.StringSliceVar(&s.policies, "policy", nil, "`NAMES` of policies (default: all)")
	f.IntVar(&s.seeds, "seeds", 1, "number of runs to average, 1 to 100")
	f.StringVar(&s.page, "html", "", "write a page with plots to this `FILE`")
	f.StringVar(&s.pictures, "svg", "", "write each plot as WORLD-PLOT.svg to this `DIR`")
	f.IntVar(&s.clients, "clients", 0, "number of clients (default: the world's)")
	f.IntVar(&s.servers, "servers", 0, "number of servers (default: the world's)")
	f.IntVar(&s.workers, "workers", 0, "requests that a server processes concurrently")
	f.IntVar(&s.queue, "queue", 0, "requests that a server queues before it rejects more")
	f.DurationVar(&s.mean, "mean", 0, "mean service time")
	f.Float64Var(&s.sigma, "sigma", 0, "spread of the service times: 0 is constant, 0.7 typical, 1.5 extreme")
	f.Float64Var(&s.load, "load", 0, "load as a share of the total capacity")
	f.DurationVar(&s.duration, "duration", 0, "length of a run in virtual time")
	return c
}

// maxSimulated bounds the requests of one run, which are held in memory while
// they are under way and take about a microsecond each.
const maxSimulated = 100_000_000

// choose returns the world, with what the flags change in it, and the policies to compare.
func (s simulation) choose(c *cobra.Command) (simulate.World, []simulate.Policy, error) {
	worlds, err := pick("world", []string{s.world}, simulate.Worlds(), func(w simulate.World) string { return w.Name })
	if err != nil {
		return simulate.World{}, nil, err
	}
	w := worlds[0]
	// Only flags that were given count. 0 is a valid value for some of them.
	set := c.Flags().Changed
	// The shares of a world belong to its own clients. Any other number of clients has equal shares.
	if set("clients") {
		w.Clients, w.Shares = s.clients, nil
	}
	for flag, pair := range map[string][2]*int{"servers": {&w.Servers, &s.servers}, "workers": {&w.Workers, &s.workers}, "queue": {&w.Queue, &s.queue}} {
		if set(flag) {
			*pair[0] = *pair[1]
		}
	}
	if set("mean") {
		w.Mean = s.mean
	}
	if set("sigma") {
		w.Sigma = s.sigma
	}
	if set("load") {
		w.Load = s.load
	}
	if set("duration") {
		w.Duration = s.duration
	}
	if err := w.Check(); err != nil {
		return w, nil, err
	}
	if w.Requests() > maxSimulated {
		return w, nil, fmt.Errorf("this world makes %s requests; at most %s can be simulated: shorten --duration", text.Count(int64(w.Requests())), text.Count(int64(maxSimulated)))
	}
	if s.seeds < 1 || s.seeds > 100 {
		return w, nil, fmt.Errorf("--seeds must be between 1 and 100, not %d", s.seeds)
	}
	policies, err := pick("policy", s.policies, simulate.Policies(), func(p simulate.Policy) string { return p.Name })
	return w, policies, err
}

// pick returns the items with the wanted names, or all if none is named.
func pick[T any](what string, wanted []string, all []T, nameOf func(T) string) (chosen []T, _ error) {
	if len(wanted) == 0 {
		return all, nil
	}
	names := cli.Map(all, nameOf)
	for _, name := range wanted {
		i := slices.Index(names, input.Respell(name, names...))
		if i < 0 {
			return nil, fmt.Errorf("unknown %s %q; choose from %s", what, name, strings.Join(names, ", "))
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func simulateBalance(a *cli.App, c *cobra.Command, w simulate.World, policies []simulate.Policy, s simulation) error {
	results := make([]*simulate.Result, 0, len(policies))
	about := map[string]string{}
	for _, p := range policies {
		var runs []*simulate.Result
		for seed := range s.seeds {
			if err := c.Context().Err(); err != nil {
				return err
			}
			r, err := simulate.Run(w, p, uint64(seed)+1)
			if err != nil {
				return err
			}
			runs = append(runs, r)
		}
		results = append(results, simulate.Average(runs))
		about[p.Name] = p.About
	}
	if s.page != "" {
		if err := writeFile(s.page, func(out io.Writer) error { return simulate.WritePage(out, w, results, about, s.seeds) }); err != nil {
			return err
		}
	}
	if s.pictures != "" {
		for _, p := range simulate.Plots(w, results) {
			name := filepath.Join(s.pictures, w.Name+"-"+p.Name+".svg")
			if err := os.WriteFile(name, []byte(p.SVG), 0o644); err != nil {
				return err
			}
		}
	}
	if a.JSON() {
		return a.PrintJSON(cli.Map(results, viewSimulation))
	}
	t := a.NewTable(simulate.Header...)
	for _, r := range results {
		t.Row(simulate.Row(r, about[r.Policy])...)
	}
	return t.Flush()
}

type simulationView struct {
	World            string  `json:"world"`
	Policy           string  `json:"policy"`
	Requests         int     `json:"requests"`
	Failures         int     `json:"failures"`
	Attempts         int     `json:"attempts"`
	Retries          int     `json:"retries"`
	Hedges           int     `json:"hedges"`
	P50              float64 `json:"p50_ms"`
	P90              float64 `json:"p90_ms"`
	P99              float64 `json:"p99_ms"`
	P999             float64 `json:"p999_ms"`
	Max              float64 `json:"max_ms"`
	Success          float64 `json:"success"`
	Connections      float64 `json:"connections"`
	Mesh             float64 `json:"mesh"`
	Busiest          float64 `json:"busiest"`
	Idlest           float64 `json:"idlest"`
	AttemptsByServer []int   `json:"attempts_by_server"`
}

func viewSimulation(r *simulate.Result) simulationView {
	ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return simulationView{
		World: r.World, Policy: r.Policy, Requests: r.Requests, Failures: r.Failures, Attempts: r.Attempts,
		Retries: r.Retries, Hedges: r.Hedges,
		P50: ms(r.P50), P90: ms(r.P90), P99: ms(r.P99), P999: ms(r.P999), Max: ms(r.Max),
		Success: r.Success(), Connections: r.Connections, Mesh: r.Mesh, Busiest: r.Busiest, Idlest: r.Idlest,
		AttemptsByServer: r.PerServer,
	}
}

func writeFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	if err := write(f); err != nil {
		_ = f.Close()
		return err
	}
	return f.Close()
}
