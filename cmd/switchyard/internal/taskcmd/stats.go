package taskcmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func newTaskStatsCommand(a *cli.App) *cobra.Command {
	req := &v1.ListKindStatsRequest{}
	var last, every time.Duration
	c := &cobra.Command{
		Use:        "stats [QUEUE]",
		SuggestFor: []string{"kinds"},
		Short:      "Show which kinds got slower or fail more",
		Long: `Show how often each kind of task has run and failed, how long it took, and how
long it waited for a worker. Kinds that got slower or fail more come first.

The figures are stored by the hour for 30 days, whether or not tasks are kept.
With --kind or --every, each period gets a row too.`,
		Example: `  switchyard task stats
  switchyard task stats billing --kind invoice --last 30d`,
		Args: cli.OptionalArg("QUEUE"),
		RunE: func(c *cobra.Command, args []string) error {
			byPeriod := every != 0 || req.Kind != ""
			if every == 0 {
				every = usualPeriod(last)
			}
			if !wholeHours(last) || !wholeHours(every) {
				return cli.UsageOf(c, errors.New("--last and --every must be whole hours, from 1h to 30d"))
			}
			req.Namespace = a.Namespace
			req.Hours = int32(last / time.Hour)
			req.StepHours = int32(every / time.Hour)
			if len(args) > 0 {
				req.Queue = args[0]
			}
			if err := a.Require(c.Context(), feature.History, "statistics by kind"); err != nil {
				return err
			}
			resp, err := a.Queues().ListKindStats(c.Context(), req)
			if err != nil {
				return err
			}
			return printStats(a, resp, byPeriod)
		},
	}
	fs := c.Flags()
	fs.StringVar(&req.Kind, "kind", "", "only this `KIND`")
	fs.DurationVar(&last, "last", 7*24*time.Hour, "how far to go back, at most 30d")
	fs.DurationVar(&every, "every", 0, "length of a period (default: 1h for up to two days, otherwise 1d)")
	fs.Int32Var(&req.Limit, "limit", 100, "maximum number of kinds, at most 1000")
	return c
}

func usualPeriod(last time.Duration) time.Duration {
	if last <= 48*time.Hour {
		return time.Hour
	}
	return 24 * time.Hour
}

func wholeHours(d time.Duration) bool {
	return d > 0 && d%time.Hour == 0 && d <= api.KindStatsHours*time.Hour
}

func printStats(a *cli.App, resp *v1.ListKindStatsResponse, byPeriod bool) error {
	if n := resp.GetMoreKinds(); n > 0 {
		defer fmt.Fprintf(a.Stderr, "Left out %s; raise --limit or --every, or name a queue.\n", text.Plural(n, "more kind"))
	}
	if resp.GetMoreQueues() {
		defer fmt.Fprintln(a.Stderr, tooManyQueues)
	}
	if a.JSON() {
		return a.PrintJSON(cli.Map(resp.GetKinds(), viewKind))
	}
	if len(resp.GetKinds()) == 0 {
		fmt.Fprintf(a.Stderr, "No run has ended since %s.\n", cli.TimeText(cli.ViewTime(resp.GetStart())))
		return nil
	}
	t := a.NewTable("QUEUE", "KIND", "RUNS", "FAILED", "DEAD", "MEAN RUN", "LONGEST", "MEAN WAIT", "CHANGE")
	row := func(queue, name string, p *v1.KindPeriod, change string) {
		t.Row(queue, name, text.Count(p.GetRuns()), text.Count(p.GetFailed()), text.Count(p.GetDead()),
			tookText(p.GetMeanRunTime()), tookText(p.GetLongestRunTime()), tookText(p.GetMeanWait()), change)
	}
	for _, k := range resp.GetKinds() {
		row(k.GetQueue(), cell(cmp.Or(k.GetKind(), "(other kinds)"), 60), k.GetTotal(), changeText(k))
		if !byPeriod {
			continue
		}
		for _, p := range k.GetPoints() {
			row(" ", "  "+startText(p), p, " ")
		}
	}
	return t.Flush()
}

func startText(p *v1.KindPeriod) string { return cli.TimeText(cli.ViewTime(p.GetStart())) }

func changeText(k *v1.KindStats) string {
	var changes []string
	if c := k.GetSlower(); c != nil {
		changes = append(changes, fmt.Sprintf("slower since %s: from %s to %s",
			startText(c.GetAfter()), tookText(c.GetBefore().GetMeanRunTime()), tookText(c.GetAfter().GetMeanRunTime())))
	}
	if c := k.GetFailsMore(); c != nil {
		changes = append(changes, fmt.Sprintf("fails more since %s: from %.3g%% to %.3g%%",
			startText(c.GetAfter()), percentFailed(c.GetBefore()), percentFailed(c.GetAfter())))
	}
	return strings.Join(changes, "; ")
}

func percentFailed(p *v1.KindPeriod) float64 {
	return 100 * float64(p.GetFailed()) / float64(max(p.GetRuns(), 1))
}

type kindView struct {
	Queue     string          `json:"queue"`
	Kind      string          `json:"kind"`
	Total     periodView      `json:"total"`
	Points    []periodView    `json:"points"`
	Slower    *kindChangeView `json:"slower,omitempty"`
	FailsMore *kindChangeView `json:"fails_more,omitempty"`
}

type periodView struct {
	Start          *time.Time `json:"start,omitempty"`
	Runs           int64      `json:"runs"`
	Completed      int64      `json:"completed"`
	Failed         int64      `json:"failed"`
	Dead           int64      `json:"dead"`
	MeanRunTime    *float64   `json:"mean_run_time_seconds,omitempty"`
	LongestRunTime *float64   `json:"longest_run_time_seconds,omitempty"`
	MeanWait       *float64   `json:"mean_wait_seconds,omitempty"`
	LongestWait    *float64   `json:"longest_wait_seconds,omitempty"`
}

type kindChangeView struct {
	Before periodView `json:"before"`
	After  periodView `json:"after"`
}

func viewKind(k *v1.KindStats) kindView {
	return kindView{
		Queue: k.GetQueue(), Kind: k.GetKind(), Total: viewPeriod(k.GetTotal()), Points: cli.Map(k.GetPoints(), viewPeriod),
		Slower: viewKindChange(k.GetSlower()), FailsMore: viewKindChange(k.GetFailsMore()),
	}
}

func viewPeriod(p *v1.KindPeriod) periodView {
	return periodView{
		Start: cli.ViewTime(p.GetStart()), Runs: p.GetRuns(), Completed: p.GetCompleted(), Failed: p.GetFailed(), Dead: p.GetDead(),
		MeanRunTime: cli.ViewSeconds(p.GetMeanRunTime()), LongestRunTime: cli.ViewSeconds(p.GetLongestRunTime()),
		MeanWait: cli.ViewSeconds(p.GetMeanWait()), LongestWait: cli.ViewSeconds(p.GetLongestWait()),
	}
}

func viewKindChange(c *v1.KindChange) *kindChangeView {
	if c == nil {
		return nil
	}
	return &kindChangeView{Before: viewPeriod(c.GetBefore()), After: viewPeriod(c.GetAfter())}
}
