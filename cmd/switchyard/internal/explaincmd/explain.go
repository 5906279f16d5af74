package explaincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

func NewExplainCommand(a *cli.App) *cobra.Command {
	var key string
	var lateAfter time.Duration
	var change whatIfFlags
	c := &cobra.Command{
		Use:   "explain QUEUE [ID]",
		Short: "Explain why a queue is behind or a task is waiting",
		Long: `For a queue, show whether it is behind and why, how many workers it needs, and
its last hour.

For a task, show why it is waiting, when it will start at the current rates, and
how to make it start sooner.

--workers and --rate simulate a change on the tasks that are waiting now. They
do not change the queue.`,
		Example: `  switchyard explain thumbnails
  switchyard explain thumbnails --workers +10
  switchyard explain thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 --rate 50`,
		Args: cli.OptionalArg("QUEUE", "ID"),
		RunE: func(c *cobra.Command, args []string) error {
			whatIf, err := change.whatIf(c)
			switch {
			case err != nil:
				return cli.UsageOf(c, err)
			case len(args) == 1 && key != "":
				return cli.UsageOf(c, errors.New("--key needs a task ID"))
			case len(args) == 2 && c.Flags().Changed("late-after"):
				return cli.UsageOf(c, errors.New("--late-after applies only to queues"))
			case len(args) == 2:
				return explainTask(c.Context(), a, &v1.ExplainTaskRequest{Namespace: a.Namespace, Queue: args[0], Id: args[1], Key: key, WhatIf: whatIf})
			}
			return a.Call(c.Context(), func(ctx context.Context, conn *cli.Conn) error {
				return explainQueue(ctx, a, conn, &v1.ExplainQueueRequest{Namespace: a.Namespace, Queue: args[0], LateAfter: durationpb.New(lateAfter), WhatIf: whatIf})
			})
		},
	}
	change.add(c)
	addLateAfter(c, &lateAfter)
	cli.KeyFlag(c, &key)
	return c
}

// whatIfFlags are a change that a forecast assumes.
type whatIfFlags struct{ workers, rate string }

func (f *whatIfFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.workers, "workers", "", "simulate `N` workers, +N more or -N fewer")
	c.Flags().StringVar(&f.rate, "rate", "", "simulate a rate limit of `N` tasks per second, or \"none\"")
}

// whatIf returns the change, or nil if none was given.
func (f *whatIfFlags) whatIf(c *cobra.Command) (*v1.WhatIf, error) {
	given := c.Flags().Changed
	if !given("workers") && !given("rate") {
		return nil, nil
	}
	w := &v1.WhatIf{NoRateLimit: input.Is(f.rate, cli.None)}
	if given("workers") {
		n, err := input.Int[int32](f.workers)
		switch {
		case err != nil || n < -api.MaxWhatIfWorkers || n > api.MaxWhatIfWorkers:
			return nil, fmt.Errorf("invalid --workers %q: use a number such as 20, +10 or -5, up to %s", f.workers, text.Count(api.MaxWhatIfWorkers))
		case strings.ContainsAny(strings.TrimSpace(f.workers)[:1], "+-"):
			w.MoreWorkers = n
		default:
			w.Workers = &n
		}
	}
	if given("rate") && !w.NoRateLimit {
		rate, err := cli.ParseRate("rate", f.rate)
		if err != nil {
			return nil, err
		}
		w.RateLimit = &rate
	}
	return w, nil
}

// whatIfText completes "with ...".
func whatIfText(w *v1.WhatIf) string {
	var parts []string
	switch more := w.GetMoreWorkers(); {
	case w.Workers != nil:
		parts = append(parts, text.Plural(w.GetWorkers(), "worker"))
	case more > 0:
		parts = append(parts, text.Plural(more, "more worker"))
	case more < 0:
		parts = append(parts, text.Plural(-more, "fewer worker"))
	}
	if w.NoRateLimit {
		parts = append(parts, "no rate limit")
	} else if w.RateLimit != nil {
		parts = append(parts, "a rate limit of "+text.PerSecond(w.GetRateLimit()))
	}
	if len(parts) == 0 {
		return "no change"
	}
	return strings.Join(parts, " and ")
}

func explainTask(ctx context.Context, a *cli.App, req *v1.ExplainTaskRequest) error {
	return a.Call(ctx, func(ctx context.Context, conn *cli.Conn) error {
		e, err := conn.Tasks.ExplainTask(ctx, req)
		if err != nil {
			return err
		}
		for _, r := range e.GetReasons() {
			for _, m := range r.GetRemedies() {
				m.Command = a.AdoptCommand(m.GetCommand())
			}
		}
		if a.JSON() {
			return a.PrintJSON(viewTaskExplanation(req.GetId(), e))
		}
		t := a.NewTable()
		t.Field("Task", req.GetId())
		t.Field("State", cli.StateName(e.GetState()))
		switch {
		case e.GetStart() != nil:
			t.Field("Starts", estimateText(e.GetStart()))
		case e.GetState() == v1.TaskState_TASK_STATE_LEASED:
			t.Field("Starts", "already running")
			// The task may have ended meanwhile. An error only costs these lines.
			resp, _ := conn.Tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Id: req.GetId(), Key: req.GetKey()})
			worker, lease := leaseTexts(resp.GetTask(), a.Now())
			t.Field("Worker", worker)
			t.Field("Lease", lease)
		}
		if e.GetWhatIfStart() != nil {
			t.Field("What if", "with "+whatIfText(req.GetWhatIf())+": "+estimateText(e.GetWhatIfStart()))
		}
		t.Field("Based on", basisText(e.GetBasis()))
		if e.GetState() == v1.TaskState_TASK_STATE_MOVED {
			defer hints.Moved(ctx, a, conn, req.GetQueue(), req.GetId())
		}
		return errors.Join(t.Flush(), printWaitReasons(a, e))
	})
}

// leaseTexts says who holds a task and since when, and what happens when its lease ends. Both are empty unless it is leased.
func leaseTexts(task *v1.Task, now time.Time) (worker, lease string) {
	if task.GetState() != v1.TaskState_TASK_STATE_LEASED {
		return "", ""
	}
	worker = cmp.Or(cli.Printable(task.GetWorkerIdentity(), 255), "(unnamed)")
	for _, at := range task.GetAttempts() {
		if at.GetOutcome() == v1.Attempt_OUTCOME_RUNNING && at.GetStartedAt() != nil {
			worker += ", since " + cli.TimeText(cli.ViewTime(at.GetStartedAt()))
		}
	}
	then := "the attempt then fails and the task is retried"
	if limit := task.GetMaxAttempts(); limit > 0 && task.GetAttempt() >= limit {
		then = "the task then dies, because this is its last attempt"
	}
	end := task.GetLeaseDeadline().AsTime()
	return worker, fmt.Sprintf("expires at %s (in %s) unless the worker extends it; %s", cli.TimeText(&end), max(end.Sub(now), 0).Round(time.Second), then)
}

func printWaitReasons(a *cli.App, e *v1.ExplainTaskResponse) error {
	var out strings.Builder
	lead := "It is waiting because "
	switch e.GetState() {
	case v1.TaskState_TASK_STATE_DEAD, v1.TaskState_TASK_STATE_EXPIRED:
		lead = "It will not run because "
	case v1.TaskState_TASK_STATE_LEASED:
		lead = "It may be stuck: "
	}
	for _, r := range e.GetReasons() {
		fmt.Fprintf(&out, "\n%s%s.\n", lead, cli.Printable(r.GetText(), cli.Unlimited))
		lead = "Also, "
		for _, m := range r.GetRemedies() {
			fmt.Fprintf(&out, "  %s\n", remedyText(m))
			if m.GetCommand() != "" {
				fmt.Fprintf(&out, "    %s\n", cli.Printable(m.GetCommand(), cli.Unlimited))
			}
		}
	}
	_, err := fmt.Fprint(a.Stdout, out.String())
	return err
}

// remedyText describes a remedy, with its effect on the start of a task and its risk if these are known.
func remedyText(m *v1.WaitReason_Remedy) string {
	line := cli.Printable(m.GetText(), cli.Unlimited)
	if line == "" {
		return ""
	}
	switch start := m.GetStart(); {
	case start.GetNeverBecause() == v1.WaitCause_WAIT_CAUSE_DEAD && m.GetCommand() == "": // The advice is to leave it so.
	case start.GetNeverBecause() != v1.WaitCause_WAIT_CAUSE_UNSPECIFIED:
		line += " (it will still wait, because " + neverText(start.GetNeverBecause()) + ")"
	case start != nil && !unknownStart(start):
		line += " (it would start " + estimateText(start) + ")"
	}
	return strings.TrimSpace(text.Capital(line) + ". " + cli.Printable(m.GetCaution(), cli.Unlimited))
}

// unknownStart reports whether an estimate is only a trivial lower bound.
func unknownStart(e *v1.Estimate) bool { return e.GetAtLeast() && e.GetWait().GetSeconds() == 0 }

// printForecast shows when a queue will have caught up, with and without a change.
func printForecast(a *cli.App, f *v1.QueueForecast, change *v1.WhatIf) error {
	limits := map[v1.WaitCause]string{
		v1.WaitCause_WAIT_CAUSE_RATE_LIMIT:          "the rate limit",
		v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT: "fairness key rate limits",
		v1.WaitCause_WAIT_CAUSE_CONCURRENCY:         "the concurrency limit",
		v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY:     "key concurrency",
		v1.WaitCause_WAIT_CAUSE_TIME:                "delays and retries",
		v1.WaitCause_WAIT_CAUSE_GROUP:               "a dead task",
		v1.WaitCause_WAIT_CAUSE_DEPENDENCY:          "dependencies",
		v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY:        "worker capacity",
		v1.WaitCause_WAIT_CAUSE_BACKLOG:             "several limits",
		v1.WaitCause_WAIT_CAUSE_SILENT_WORKERS:      "silent workers",
		v1.WaitCause_WAIT_CAUSE_FAILURES:            "failing or hung attempts",
		v1.WaitCause_WAIT_CAUSE_LIMIT:               "its named limit or breaker",
	}
	fmt.Fprintln(a.Stdout)
	t := a.NewTable("WHAT IF", "WORKERS", "CAUGHT UP", "LIMITED BY")
	row := func(name string, o *v1.QueueForecast_Outcome) {
		// A row without its last cell would not count for the width of the one before.
		t.Row(name, text.Count(o.GetWorkers()), estimateText(o.GetCaughtUp()), cmp.Or(limits[o.GetLimitedBy()], "-"))
	}
	row("no change", f.GetPresent())
	row(whatIfText(change), f.GetChanged())
	err := t.Flush()
	if basis := basisText(f.GetBasis()); basis != "" {
		fmt.Fprintf(a.Stdout, "Based on %s.\n", basis)
	}
	return err
}

// estimateText formats an estimate for a field or a column.
func estimateText(e *v1.Estimate) string {
	if because := e.GetNeverBecause(); because != v1.WaitCause_WAIT_CAUSE_UNSPECIFIED {
		return "never, because " + neverText(because)
	}
	// More digits would claim an accuracy that a forecast does not have.
	wait := e.GetWait().AsDuration()
	rounded := wait.Round(time.Second).String()
	if day := 24 * time.Hour; wait >= 10*day {
		rounded = text.Plural(int64(wait.Round(day)/day), "day")
	} else if wait >= 10*time.Minute {
		rounded = strings.TrimSuffix(wait.Round(time.Minute).String(), "0s")
	}
	switch {
	case unknownStart(e):
		return "unknown"
	case wait < time.Second:
		return "within a second"
	case e.GetAtLeast():
		return "in " + rounded + " at the earliest"
	}
	return "in about " + rounded
}

// neverText completes "never, because ...".
func neverText(c v1.WaitCause) string {
	why, ok := map[v1.WaitCause]string{
		v1.WaitCause_WAIT_CAUSE_PAUSED:              "the queue is paused",
		v1.WaitCause_WAIT_CAUSE_RATE_LIMIT:          "the rate limit is 0",
		v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT: "a fairness key's rate limit is 0",
		v1.WaitCause_WAIT_CAUSE_CONCURRENCY:         "the concurrency limit is 0",
		v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY:     "a key's concurrency limit is 0",
		v1.WaitCause_WAIT_CAUSE_GROUP:               "the first task of a group is dead",
		v1.WaitCause_WAIT_CAUSE_DEPENDENCY:          "a dependency cannot start",
		v1.WaitCause_WAIT_CAUSE_BACKLOG:             "tasks arrive faster than they can start",
		v1.WaitCause_WAIT_CAUSE_NO_WORKER:           "no workers are polling",
		v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND:   "no worker handles its kind",
		v1.WaitCause_WAIT_CAUSE_DEAD:                "it is dead",
		v1.WaitCause_WAIT_CAUSE_EXPIRES:             "it expires first",
		v1.WaitCause_WAIT_CAUSE_LIMIT:               "its limit does not exist or has a concurrency of 0",
	}[c]
	if !ok {
		return "of " + waitCauseName(c)
	}
	return why
}

func waitCauseName(c v1.WaitCause) string {
	if c == v1.WaitCause_WAIT_CAUSE_UNSPECIFIED {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(c.String(), "WAIT_CAUSE_"))
}

func basisText(b *v1.ForecastBasis) string {
	if b.GetWorkers() == 0 {
		return ""
	}
	basis := text.Plural(b.GetWorkers(), "worker") + " with capacity for " + text.Plural(b.GetCapacity(), "task")
	if b.GetRunTime() == nil {
		basis += ", run time unknown"
	} else {
		basis += ", " + text.Duration(b.GetRunTime().AsDuration()) + " per task"
	}
	if b.GetAddRate() > 0 {
		basis += ", " + text.PerSecond(b.GetAddRate()) + " added"
	}
	return basis
}
