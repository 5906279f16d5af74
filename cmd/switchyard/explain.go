package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/internal/diagnose/forecast"
)

func newExplainCommand(a *app) *cobra.Command {
	var key string
	var lateAfter time.Duration
	var change whatIfFlags
	c := &cobra.Command{
		Use:   "explain QUEUE [ID]",
		Short: "Say why a queue is behind, or why a task waits",
		Long: `For a queue, say whether it is behind, why and since when, and how many workers
it needs, and draw its last hour.

For a task, say what holds it, when it will start if the present rates continue,
and what would change that.

With --workers or --rate, also say what would happen after that change. The
answer comes from a simulation of the tasks that are waiting now. Nothing is
changed.`,
		Example: `  switchyard explain thumbnails
  switchyard explain thumbnails --workers +10
  switchyard explain thumbnails 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 --rate 50`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) < 2 {
				return exactArgs("QUEUE")(c, args)
			}
			return exactArgs("QUEUE", "ID")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			whatIf, err := change.whatIf(c)
			switch {
			case err != nil:
				return usageOf(c, err)
			case len(args) == 1 && key != "":
				return usageOf(c, errors.New("--key needs the ID of a task"))
			case len(args) == 2 && c.Flags().Changed("late-after"):
				return usageOf(c, errors.New("--late-after is for a queue, not for a task"))
			case len(args) == 2:
				return a.explainTask(c.Context(), &v1.ExplainTaskRequest{Namespace: a.namespace, Queue: args[0], Id: args[1], Key: key, WhatIf: whatIf})
			}
			return a.call(c.Context(), func(ctx context.Context, conn *conn) error {
				return a.explainQueue(ctx, conn, &v1.ExplainQueueRequest{Namespace: a.namespace, Queue: args[0], LateAfter: durationpb.New(lateAfter), WhatIf: whatIf})
			})
		},
	}
	change.add(c)
	addLateAfter(c, &lateAfter)
	keyFlag(c, &key)
	return c
}

// whatIfFlags are a change that a forecast assumes.
type whatIfFlags struct{ workers, rate string }

func (f *whatIfFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.workers, "workers", "", "what if there were `N` workers, or +N more, or -N fewer")
	c.Flags().StringVar(&f.rate, "rate", "", "what if the queue's rate limit were `N` tasks per second, or \"none\"")
}

// whatIf returns the change, or nil if none was given.
func (f *whatIfFlags) whatIf(c *cobra.Command) (*v1.WhatIf, error) {
	given := c.Flags().Changed
	if !given("workers") && !given("rate") {
		return nil, nil
	}
	w := &v1.WhatIf{NoRateLimit: f.rate == none}
	if given("workers") {
		n, err := strconv.ParseInt(f.workers, 10, 32)
		switch {
		case err != nil || max(n, -n) > api.MaxWhatIfWorkers:
			return nil, fmt.Errorf("--workers is %q; it must be like 20, +10 or -5, and at most %s", f.workers, count(api.MaxWhatIfWorkers))
		case f.workers[0] == '+' || f.workers[0] == '-':
			w.MoreWorkers = int32(n)
		default:
			w.Workers = new(int32(n))
		}
	}
	if given("rate") && !w.NoRateLimit {
		rate, err := parseRate("rate", f.rate)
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
		parts = append(parts, plural(w.GetWorkers(), "worker"))
	case more > 0:
		parts = append(parts, plural(more, "more worker"))
	case more < 0:
		parts = append(parts, plural(-more, "worker")+" fewer")
	}
	if w.NoRateLimit {
		parts = append(parts, "no rate limit")
	} else if w.RateLimit != nil {
		parts = append(parts, "a rate limit of "+perSecond(w.GetRateLimit()))
	}
	if len(parts) == 0 {
		return "no change"
	}
	return strings.Join(parts, " and ")
}

func (a *app) explainTask(ctx context.Context, req *v1.ExplainTaskRequest) error {
	return a.call(ctx, func(ctx context.Context, conn *conn) error {
		e, err := conn.tasks.ExplainTask(ctx, req)
		if err != nil {
			return err
		}
		for _, r := range e.GetReasons() {
			for _, m := range r.GetRemedies() {
				m.Command = a.adoptCommand(m.GetCommand())
			}
		}
		if a.json() {
			return a.printJSON(viewTaskExplanation(req.GetId(), e))
		}
		t := a.newTable()
		t.field("Task", req.GetId())
		t.field("State", stateName(e.GetState()))
		switch {
		case e.GetStart() != nil:
			t.field("Starts", estimateText(e.GetStart()))
		case e.GetState() == v1.TaskState_TASK_STATE_LEASED:
			t.field("Starts", "a worker has it already")
			// The task may have ended meanwhile. An error only costs these lines.
			resp, _ := conn.tasks.GetTask(ctx, &v1.GetTaskRequest{Namespace: req.GetNamespace(), Queue: req.GetQueue(), Id: req.GetId(), Key: req.GetKey()})
			worker, lease := leaseTexts(resp.GetTask(), time.Now())
			t.field("Worker", worker)
			t.field("Lease", lease)
		}
		if e.GetWhatIfStart() != nil {
			t.field("What if", "with "+whatIfText(req.GetWhatIf())+": "+estimateText(e.GetWhatIfStart()))
		}
		t.field("Based on", basisText(e.GetBasis()))
		if e.GetState() == v1.TaskState_TASK_STATE_MOVED {
			defer a.hintMoved(ctx, conn, req.GetQueue(), req.GetId())
		}
		return errors.Join(t.flush(), a.printWaitReasons(e))
	})
}

// leaseTexts says who holds a task and since when, and what happens when its lease ends. Both are empty unless it is leased.
func leaseTexts(task *v1.Task, now time.Time) (worker, lease string) {
	if task.GetState() != v1.TaskState_TASK_STATE_LEASED {
		return "", ""
	}
	worker = cmp.Or(printable(task.GetWorkerIdentity(), 255), "one without a name")
	for _, at := range task.GetAttempts() {
		if at.GetOutcome() == v1.Attempt_OUTCOME_RUNNING && at.GetStartedAt() != nil {
			worker += ", since " + viewTimeText(viewTime(at.GetStartedAt()))
		}
	}
	then := "the attempt then counts as failed, and the task is delivered again"
	if limit := task.GetMaxAttempts(); limit > 0 && task.GetAttempt() >= limit {
		then = "the task is then dead, because this is its last attempt"
	}
	end := task.GetLeaseDeadline().AsTime()
	return worker, fmt.Sprintf("expires at %s (in %s) unless the worker extends it; %s", viewTimeText(&end), max(end.Sub(now), 0).Round(time.Second), then)
}

func (a *app) printWaitReasons(e *v1.ExplainTaskResponse) error {
	var out strings.Builder
	for i, r := range e.GetReasons() {
		lead := "Also, "
		if i == 0 && (e.GetState() == v1.TaskState_TASK_STATE_DEAD || e.GetState() == v1.TaskState_TASK_STATE_EXPIRED) {
			lead = "It will not run because "
		} else if i == 0 && e.GetState() == v1.TaskState_TASK_STATE_LEASED && r.GetCause() == v1.WaitCause_WAIT_CAUSE_FAILURES {
			lead = "It may be stuck: "
		} else if i == 0 {
			lead = "It waits because "
		}
		fmt.Fprintf(&out, "\n%s%s.\n", lead, printable(r.GetText(), unlimited))
		for _, m := range r.GetRemedies() {
			outcome := "it starts " + estimateText(m.GetStart())
			if because := m.GetStart().GetNeverBecause(); because != v1.WaitCause_WAIT_CAUSE_UNSPECIFIED {
				outcome = "it still waits, because " + neverText(because)
			}
			fmt.Fprintf(&out, "  If you %s, %s.\n", printable(m.GetText(), unlimited), outcome)
			if m.GetCommand() != "" {
				fmt.Fprintf(&out, "    %s\n", printable(m.GetCommand(), unlimited))
			}
			if forecast.RaisesLimit(m.GetCommand()) {
				fmt.Fprintf(&out, "  The limit %s.\n", forecast.LimitCaution)
			}
		}
	}
	_, err := fmt.Fprint(a.stdout, out.String())
	return err
}

// printForecast shows when a queue will have caught up, with and without a change.
func (a *app) printForecast(f *v1.QueueForecast, change *v1.WhatIf) error {
	limits := map[v1.WaitCause]string{
		v1.WaitCause_WAIT_CAUSE_RATE_LIMIT:          "the rate limit",
		v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT: "the rate limits of fairness keys",
		v1.WaitCause_WAIT_CAUSE_CONCURRENCY:         "the concurrency limit",
		v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY:     "the concurrency of keys",
		v1.WaitCause_WAIT_CAUSE_TIME:                "delays and retries",
		v1.WaitCause_WAIT_CAUSE_GROUP:               "a dead task",
		v1.WaitCause_WAIT_CAUSE_DEPENDENCY:          "tasks that wait for others",
		v1.WaitCause_WAIT_CAUSE_WORKERS_BUSY:        "the workers",
		v1.WaitCause_WAIT_CAUSE_BACKLOG:             "several things at once",
		v1.WaitCause_WAIT_CAUSE_SILENT_WORKERS:      "tasks that silent workers hold",
		v1.WaitCause_WAIT_CAUSE_FAILURES:            "attempts that fail, hang or are put back",
	}
	fmt.Fprintln(a.stdout)
	t := a.newTable("WHAT IF", "WORKERS", "CAUGHT UP", "LIMITED BY")
	row := func(name string, o *v1.QueueForecast_Outcome) {
		// A row without its last cell would not count for the width of the one before.
		t.row(name, count(o.GetWorkers()), estimateText(o.GetCaughtUp()), cmp.Or(limits[o.GetLimitedBy()], "-"))
	}
	row("no change", f.GetPresent())
	row(whatIfText(change), f.GetChanged())
	err := t.flush()
	if basis := basisText(f.GetBasis()); basis != "" {
		fmt.Fprintf(a.stdout, "Based on %s.\n", basis)
	}
	return err
}

// estimateText completes "it starts ...".
func estimateText(e *v1.Estimate) string {
	if because := e.GetNeverBecause(); because != v1.WaitCause_WAIT_CAUSE_UNSPECIFIED {
		return "never, because " + neverText(because)
	}
	// More digits would claim an accuracy that a forecast does not have.
	wait := e.GetWait().AsDuration()
	text := wait.Round(time.Second).String()
	if wait >= 10*time.Minute {
		text = strings.TrimSuffix(wait.Round(time.Minute).String(), "0s")
	}
	switch {
	case wait < time.Second && e.GetAtLeast():
		return "at a time that is not known yet"
	case wait < time.Second:
		return "within a second"
	case e.GetAtLeast():
		return "in " + text + " at the earliest"
	}
	return "in about " + text
}

// neverText completes "never, because ...".
func neverText(c v1.WaitCause) string {
	text, ok := map[v1.WaitCause]string{
		v1.WaitCause_WAIT_CAUSE_PAUSED:              "the queue is paused",
		v1.WaitCause_WAIT_CAUSE_RATE_LIMIT:          "the rate limit is 0",
		v1.WaitCause_WAIT_CAUSE_FAIRNESS_RATE_LIMIT: "the rate limit of a fairness key is 0",
		v1.WaitCause_WAIT_CAUSE_CONCURRENCY:         "the concurrency limit is 0",
		v1.WaitCause_WAIT_CAUSE_KEY_CONCURRENCY:     "the concurrency limit of a key is 0",
		v1.WaitCause_WAIT_CAUSE_GROUP:               "the first task of a group is dead",
		v1.WaitCause_WAIT_CAUSE_DEPENDENCY:          "a task that it depends on cannot start",
		v1.WaitCause_WAIT_CAUSE_BACKLOG:             "tasks arrive faster than they can start",
		v1.WaitCause_WAIT_CAUSE_NO_WORKER:           "there is no worker",
		v1.WaitCause_WAIT_CAUSE_NO_WORKER_OF_KIND:   "no worker handles its kind",
		v1.WaitCause_WAIT_CAUSE_DEAD:                "it is dead",
		v1.WaitCause_WAIT_CAUSE_EXPIRES:             "it expires first",
	}[c]
	if !ok {
		return "of " + waitCauseName(c)
	}
	return text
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
	text := plural(b.GetWorkers(), "worker") + " with room for " + plural(b.GetCapacity(), "task")
	if b.GetRunTime() == nil {
		text += "; no task has ended yet"
	} else {
		text += ", " + roughly(b.GetRunTime().AsDuration()) + " per task"
	}
	if b.GetAddRate() > 0 {
		text += ", " + perSecond(b.GetAddRate()) + " added"
	}
	return text
}

type estimateView struct {
	Wait         *float64 `json:"wait_seconds,omitempty"`
	AtLeast      bool     `json:"at_least,omitempty"`
	NeverBecause string   `json:"never_because,omitempty"`
}

type remedyView struct {
	Text    string        `json:"text"`
	Command string        `json:"command,omitempty"`
	Start   *estimateView `json:"start,omitempty"`
}

type waitReasonView struct {
	Cause    string       `json:"cause"`
	Text     string       `json:"text"`
	TaskID   string       `json:"task_id,omitempty"`
	Remedies []remedyView `json:"remedies,omitempty"`
}

type basisView struct {
	Workers  int32    `json:"workers"`
	Capacity int64    `json:"capacity"`
	RunTime  *float64 `json:"run_time_seconds,omitempty"`
	AddRate  float64  `json:"add_rate"`
}

type taskExplanationView struct {
	ID             string           `json:"id"`
	State          string           `json:"state"`
	Start          *estimateView    `json:"start,omitempty"`
	WhatIfStart    *estimateView    `json:"what_if_start,omitempty"`
	TasksAhead     int64            `json:"tasks_ahead"`
	AheadEstimated bool             `json:"tasks_ahead_estimated,omitempty"`
	Reasons        []waitReasonView `json:"reasons"`
	Basis          *basisView       `json:"basis,omitempty"`
}

type outcomeView struct {
	Workers   int32         `json:"workers"`
	CaughtUp  *estimateView `json:"caught_up"`
	LimitedBy string        `json:"limited_by,omitempty"`
}

type forecastView struct {
	Present outcomeView `json:"present"`
	Changed outcomeView `json:"changed"`
	Basis   *basisView  `json:"basis"`
}

func viewForecast(f *v1.QueueForecast) *forecastView {
	if f == nil {
		return nil
	}
	outcome := func(o *v1.QueueForecast_Outcome) outcomeView {
		return outcomeView{o.GetWorkers(), viewEstimate(o.GetCaughtUp()), waitCauseName(o.GetLimitedBy())}
	}
	return &forecastView{outcome(f.GetPresent()), outcome(f.GetChanged()), viewBasis(f.GetBasis())}
}

func viewEstimate(e *v1.Estimate) *estimateView {
	if e == nil {
		return nil
	}
	return &estimateView{viewSeconds(e.GetWait()), e.GetAtLeast(), waitCauseName(e.GetNeverBecause())}
}

func viewBasis(b *v1.ForecastBasis) *basisView {
	if b == nil {
		return nil
	}
	return &basisView{b.GetWorkers(), b.GetCapacity(), viewSeconds(b.GetRunTime()), b.GetAddRate()}
}

func viewTaskExplanation(id string, e *v1.ExplainTaskResponse) taskExplanationView {
	v := taskExplanationView{
		ID: id, State: stateName(e.GetState()), Start: viewEstimate(e.GetStart()), WhatIfStart: viewEstimate(e.GetWhatIfStart()),
		TasksAhead: e.GetTasksAhead(), AheadEstimated: e.GetTasksAheadEstimated(), Reasons: []waitReasonView{}, Basis: viewBasis(e.GetBasis()),
	}
	for _, r := range e.GetReasons() {
		w := waitReasonView{Cause: waitCauseName(r.GetCause()), Text: r.GetText(), TaskID: r.GetTaskId()}
		for _, m := range r.GetRemedies() {
			w.Remedies = append(w.Remedies, remedyView{m.GetText(), m.GetCommand(), viewEstimate(m.GetStart())})
		}
		v.Reasons = append(v.Reasons, w)
	}
	return v
}
