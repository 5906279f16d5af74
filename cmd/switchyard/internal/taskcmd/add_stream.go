package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api/reason"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/bulkadd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

type addSummaryView struct {
	Queue        string  `json:"queue"`
	Added        int64   `json:"added"`
	AlreadyAdded int64   `json:"already_added"`
	Merged       int64   `json:"merged,omitempty"`
	Refused      int64   `json:"refused"`
	Unknown      int64   `json:"unknown"`
	NotAdded     int64   `json:"not_added"`
	Complete     bool    `json:"complete"`
	Seconds      float64 `json:"seconds"`
	Rate         float64 `json:"rate"`
	// Warnings has each warning of the server once.
	Warnings []string `json:"warnings,omitempty"`
	// With --wait.
	Tasks []awaitedView `json:"tasks,omitzero"`
}

// A taskReader returns the task that an item stands for.
type taskReader func(item []byte, now time.Time) (switchyard.Task, error)

// addStream adds a task for each item of src. Each batch gets a reader of its own.
func addStream(parent context.Context, a *cli.App, queue string, newReader func() taskReader, src bulkadd.Source, f *addFlags, withTrace switchyard.DialOption) error {
	ctx, now, stop := cli.Interrupts(parent)
	defer stop()
	client, err := a.Connect(ctx, withTrace, switchyard.WithFailOnOutage(), switchyard.WithAddBatching(switchyard.AddBatching{MaxTasks: f.batch, MaxRequests: f.inFlight}))
	if err != nil {
		return err
	}
	defer client.Close()

	added := &addedTasks{Source: src, queue: queue, byItem: map[int64]switchyard.TaskRef{}}
	if f.wait.wanted {
		src = added
	}
	adder := &bulkadd.Adder{BatchItems: f.batch, InFlight: f.inFlight}
	// After one Ctrl-C, batches in flight still finish, so that the count of added tasks is exact.
	adder.Send = func(_ context.Context, items []bulkadd.Item) ([]bulkadd.Outcome, error) {
		outcomes, err := addItems(items, newReader(), func(tasks []switchyard.Task) ([]bulkadd.Outcome, error) {
			call, cancel := context.WithTimeout(now, a.Timeout)
			defer cancel()
			return addBatch(call, client, queue, tasks)
		})
		if f.wait.wanted {
			added.note(items, outcomes)
		}
		return outcomes, err
	}
	start := time.Now()
	p := a.StartProgress(f.progress, time.Second, 200*time.Millisecond, func() string {
		s := adder.Summary()
		return fmt.Sprintf("added %s to %s, %s", text.Plural(s.Added, "task"), queue, text.PerSecond(float64(s.Added)/time.Since(start).Seconds()))
	})
	var mu sync.Mutex
	refused, noun := 0, "item"
	if f.jsonl {
		noun = "line"
	}
	errs := p.Beside(a.Stderr)
	adder.OnRefused = func(item bulkadd.Item, err error) {
		mu.Lock()
		defer mu.Unlock()
		if refused++; refused <= maxRefusedShown {
			_, msg := a.Explain(err)
			fmt.Fprintf(errs, "switchyard: %s %d was rejected: %s\n", noun, item.Number, msg)
		}
	}
	var warnings []string
	adder.OnWarning = func(item bulkadd.Item, warning string) {
		mu.Lock()
		defer mu.Unlock()
		if len(warnings) < maxRefusedShown && !slices.Contains(warnings, warning) {
			warnings = append(warnings, warning)
			printWarning(errs, fmt.Sprintf("%s %d, and perhaps others: %s", noun, item.Number, warning))
		}
	}
	err = adder.Run(ctx, src)
	took := time.Since(start)
	p.End()

	code, msg := a.Explain(err)
	s := adder.Summary()
	if code == cli.ExitUsage || code == cli.ExitNotFound || code == cli.ExitRefused {
		s.Unknown = 0 // the server rejected them
	}
	v := addSummaryView{
		Queue: queue, Added: s.Added, AlreadyAdded: s.AlreadyAdded, Merged: s.Merged, Refused: s.Refused, Unknown: s.Unknown,
		NotAdded: s.Read - s.Added - s.AlreadyAdded - s.Merged - s.Refused - s.Unknown,
		Complete: err == nil, Seconds: took.Seconds(), Rate: float64(s.Added) / took.Seconds(), Warnings: warnings,
	}
	if !a.JSON() {
		out := a.Stdout
		if f.wait.wanted {
			out = a.Stderr // Standard output belongs to the results.
		}
		if _, err := fmt.Fprintln(out, v.line(took)); err != nil {
			return err
		}
	}
	var waitErr error
	if refs := added.refs(); len(refs) > 0 && err == nil {
		v.Tasks, waitErr = f.wait.await(ctx, a, refs, f.progress)
	}
	if a.JSON() {
		waitErr = cmp.Or(a.PrintJSON(v), waitErr)
	}
	if f.jsonl && !f.newIDs && s.AlreadyAdded > 0 {
		fmt.Fprintf(a.Stderr, "warning: %s nothing, because the queue remembers an ID until 10 minutes after its add, even if the task is gone; "+
			"to add such lines as new tasks, use --new-ids\n", text.Counted(s.AlreadyAdded, "line added", "lines added"))
	}
	_, unreadable := errors.AsType[input.EncodingError](err)
	switch {
	case errors.Is(err, context.Canceled):
		return cli.Exitf(cli.ExitInterrupted, "interrupted: the rest of the input was not added")
	case unreadable && !f.jsonl:
		return cli.Exitf(cli.ExitUsage, "standard input: %s, or pass the bytes through with --raw", msg)
	case unreadable, errors.Is(err, errJSONArray):
		return cli.Exitf(cli.ExitUsage, "standard input: %s", msg)
	case err != nil:
		return cli.Exitf(code, "stopped before the end of the input: %s", msg)
	case s.Refused > 0 && waitErr == nil:
		return cli.Exitf(cli.ExitPartly, "%s rejected", text.Counted(s.Refused, "task was", "tasks were"))
	}
	return waitErr
}

// addItems adds the items that can be read, and returns an outcome for each item. The tasks of one call of add can arrive in any
// order, so a task that waits for one of them begins a new call.
func addItems(items []bulkadd.Item, read taskReader, add func([]switchyard.Task) ([]bulkadd.Outcome, error)) ([]bulkadd.Outcome, error) {
	outcomes := make([]bulkadd.Outcome, len(items))
	tasks, places, ids := make([]switchyard.Task, 0, len(items)), make([]int, 0, len(items)), map[string]bool{}
	pending := func(ref switchyard.TaskRef) bool { return ref.ID != "" && ids[strings.ToLower(ref.ID)] }
	flush := func() error {
		added, err := add(tasks)
		if len(added) != len(tasks) {
			outcomes = nil
			return err
		}
		for i, place := range places {
			outcomes[place] = added[i]
		}
		tasks, places = tasks[:0], places[:0]
		clear(ids)
		return err
	}
	now := time.Now()
	for i, item := range items {
		t, err := read(item.Data, now)
		if outcomes[i].Err = err; err != nil {
			continue
		}
		if pending(t.Batch) || slices.ContainsFunc(t.After, pending) {
			if err := flush(); err != nil {
				for ; i < len(outcomes); i++ {
					outcomes[i].Err = err
				}
				return outcomes, err
			}
		}
		if tasks, places = append(tasks, t), append(places, i); t.ID != "" {
			ids[strings.ToLower(t.ID)] = true
		}
	}
	err := flush()
	return outcomes, err
}

// addBatch returns an outcome for each task, or none if the result is unknown.
func addBatch(ctx context.Context, client *switchyard.Client, queue string, tasks []switchyard.Task) ([]bulkadd.Outcome, error) {
	results, err := client.AddMany(ctx, queue, tasks)
	var partly *switchyard.BatchError
	switch {
	case reason.Of(err) == reason.QuotaExceeded, reason.Of(err) == reason.QueueFull:
		// The client has used up its retries, and later batches would fail too.
	case err == nil, errors.As(err, &partly):
		err = nil
	default:
		return nil, err
	}
	outcomes := make([]bulkadd.Outcome, len(results))
	for i, r := range results {
		outcomes[i] = bulkadd.Outcome{ID: r.ID, Key: tasks[i].Key, AlreadyAdded: r.AlreadyAdded, Merged: r.Merged, Warning: r.Warning, Err: r.Err}
		if r.ID == "" && r.Err == nil {
			outcomes[i].Err = err
		}
	}
	return outcomes, err
}

func (v *addSummaryView) line(took time.Duration) string {
	msg := fmt.Sprintf("added %s to %s in %s (%s)", text.Plural(v.Added, "task"), v.Queue, text.Duration(took), text.PerSecond(v.Rate))
	for _, more := range []struct {
		n    int64
		what string
	}{
		{v.AlreadyAdded, "already added"}, {v.Merged, "merged"}, {v.Refused, "rejected"},
		{v.Unknown, "sent but not acknowledged, so possibly added"}, {v.NotAdded, "read but not added"},
	} {
		if more.n > 0 {
			msg += fmt.Sprintf("; %s %s", text.Count(more.n), more.what)
		}
	}
	return msg
}
