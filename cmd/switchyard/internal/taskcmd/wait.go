package taskcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/envelope"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/text"
)

// maxAwaited limits the tasks that one command waits for.
const maxAwaited = 100_000

// waitFlags are the flags of the commands that wait for tasks.
type waitFlags struct {
	wanted bool
	limit  time.Duration
}

func (f *waitFlags) addLimit(c *cobra.Command) {
	c.Flags().DurationVar(&f.limit, "wait-timeout", 0, "stop waiting after this time, with exit code 5; the tasks go on (default: never)")
}

func (f *waitFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.wanted, "wait", false, `wait for the end, and print the result instead of the ID; see "task wait"`)
	f.addLimit(c)
}

func (f *waitFlags) check(c *cobra.Command) error {
	switch given := c.Flags().Changed("wait-timeout"); {
	case given && !f.wanted:
		return errors.New("--wait-timeout needs --wait")
	case given && f.limit <= 0:
		return errors.New("--wait-timeout must be greater than 0")
	}
	return nil
}

// require fails if the server cannot wait, so that no task is added in vain.
func (f *waitFlags) require(ctx context.Context, a *cli.App) error {
	if !f.wanted {
		return nil
	}
	return a.Require(ctx, feature.Results, "--wait")
}

func newTaskWaitCommand(a *cli.App) *cobra.Command {
	flags := waitFlags{wanted: true}
	var key string
	var progress bool
	c := &cobra.Command{
		Use:   "wait QUEUE ID...",
		Short: "Wait for tasks and print their results",
		Long: `Wait until the tasks have ended or are dead, through retries and restarts of the
server, and print their results in the order of the IDs. A task of another queue
is named as QUEUE/ID; if all are, QUEUE can be left out. Ctrl-C ends the wait,
but not the tasks.

If a task is dead, was cancelled or has expired, the exit code is 1, or 6 if
there are several tasks.`,
		Example: `  switchyard task wait reports 01976f0e-7d3c-7b1e-a8d4-0f6c1f3b2a10 > report.csv
  switchyard task wait reports $(switchyard task list reports -q) --wait-timeout 1h -o json`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) > 0 && strings.Contains(args[0], "/") {
				return nil
			}
			return cli.AtLeast("QUEUE", "ID")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) error {
			args, err := resolveTask(a, c, args)
			if err != nil {
				return err
			}
			if err := flags.check(c); err != nil {
				return cli.UsageOf(c, err)
			}
			queue := ""
			if !strings.Contains(args[0], "/") {
				queue, args = args[0], args[1:]
			}
			if len(args) > maxAwaited {
				return cli.UsageOf(c, errTooManyAwaited)
			}
			refs := cli.Map(args, func(arg string) switchyard.TaskRef {
				ref := parseRef(arg)
				return switchyard.TaskRef{ID: ref.ID, Queue: cmp.Or(ref.Queue, queue), Key: key}
			})
			if i := slices.IndexFunc(refs, func(ref switchyard.TaskRef) bool { return ref.Queue == "" }); i >= 0 {
				return cli.UsageOf(c, fmt.Errorf("%q lacks its queue; write QUEUE/ID", args[i]))
			}
			views, err := flags.await(c.Context(), a, refs, progress)
			if a.JSON() {
				return cmp.Or(a.PrintJSON(views), err)
			}
			return err
		},
	}
	flags.addLimit(c)
	cli.KeyFlag(c, &key)
	c.Flags().BoolVar(&progress, "progress", false, "show progress even when standard error is not a terminal")
	return c
}

var errTooManyAwaited = fmt.Errorf("one command can wait for at most %s", text.Plural(maxAwaited, "task"))

// outcomeView is how a wait has ended. It has no state if the task has not ended, or was not found.
type outcomeView struct {
	State        string     `json:"state,omitempty"`
	Result       *valueView `json:"result,omitempty"`
	ResultState  string     `json:"result_state,omitempty"`
	Error        string     `json:"error,omitempty"`
	ErrorType    string     `json:"error_type,omitempty"`
	ErrorDetails *valueView `json:"error_details,omitempty"`
}

type awaitedView struct {
	ID    string `json:"id"`
	Queue string `json:"queue"`
	outcomeView
}

// wait is one wait for tasks.
type wait struct {
	app   *cli.App
	refs  []switchyard.TaskRef
	views []awaitedView
	// results holds those that have to wait for an earlier task. next is the first task whose result is not printed.
	results map[int][]byte
	next    int
	errs    []error
	// resultless counts the completed tasks that never had a result. pending is the first that has not ended.
	resultless int
	pending    *switchyard.TaskPending

	// The progress line reads these from its own goroutine.
	ended, failed atomic.Int64
	progress      atomic.Pointer[progressView]
}

// await waits for tasks, and returns a view of each. Without -o json, it prints their results in order.
func (f *waitFlags) await(parent context.Context, a *cli.App, refs []switchyard.TaskRef, progress bool) ([]awaitedView, error) {
	ctx, _, stop := cli.Interrupts(parent)
	defer stop()
	if f.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, f.limit)
		defer cancel()
	}
	w := &wait{app: a, refs: refs, results: map[int][]byte{}, errs: make([]error, len(refs)),
		views: cli.Map(refs, func(ref switchyard.TaskRef) awaitedView { return awaitedView{ID: ref.ID, Queue: ref.Queue} })}
	err := w.run(ctx, progress)
	if w.resultless > 0 && !a.JSON() {
		fmt.Fprintf(a.Stderr, "%s completed without a result; a command's output becomes one with \"work --result\"\n", text.Plural(w.resultless, "task"))
	}
	switch {
	case w.ended.Load() == int64(len(refs)) && err == nil:
		return w.views, w.verdict()
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return w.views, cli.Exitf(cli.ExitUnavailable, "stopped waiting after %v%s%s", f.limit, w.holdup(), w.rest())
	case ctx.Err() != nil:
		return w.views, cli.Exitf(cli.ExitInterrupted, "interrupted%s", w.rest())
	}
	code, msg := a.Explain(err)
	return w.views, cli.Exitf(code, "%s%s", msg, w.rest())
}

func (w *wait) run(ctx context.Context, progress bool) error {
	// Unlike the client of an add, this one sits out an outage.
	client, err := w.app.Connect(ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	start := time.Now()
	p := w.app.StartProgress(progress, 500*time.Millisecond, 200*time.Millisecond, func() string { return w.line(time.Since(start)) })
	defer p.End()
	out, errs := p.Relay(w.app.Stdout), p.Beside(w.app.Stderr)
	var opts []switchyard.AwaitOption
	if len(w.refs) == 1 && !p.Silent {
		opts = append(opts, switchyard.OnProgress(w.noteProgress))
	}
	for i, outcome := range client.AwaitEach(ctx, w.refs, opts...) {
		if outcome.Task == nil && ctx.Err() != nil {
			w.results[i] = nil // The results behind it are still printed.
			if w.pending == nil {
				w.pending, _ = errors.AsType[*switchyard.TaskPending](outcome.Err)
			}
		} else {
			w.note(i, outcome, errs)
		}
		if err := w.printResults(out); err != nil {
			return err
		}
	}
	return nil
}

func (w *wait) noteProgress(_ switchyard.TaskRef, p switchyard.Progress) {
	view := &progressView{Text: p.Text}
	if p.Fraction != switchyard.UnknownFraction {
		view.Fraction = &p.Fraction
	}
	w.progress.Store(view)
}

// line returns the progress line. It stays short, since a terminal cannot overwrite one that wraps.
func (w *wait) line(took time.Duration) string {
	if len(w.refs) > 1 {
		return fmt.Sprintf("%s of %s ended, %s failed, %v", text.Count(w.ended.Load()), text.Plural(len(w.refs), "task"), text.Count(w.failed.Load()), took.Round(time.Second))
	}
	return fmt.Sprintf("%s, %v", cmp.Or(w.progress.Load().line(60), "waiting for task "+cli.Printable(w.refs[0].ID, 36)), took.Round(time.Second))
}

// note records the outcome of a task. Of several tasks, it reports the first failures as they come.
func (w *wait) note(i int, o switchyard.Outcome, errs io.Writer) {
	w.ended.Add(1)
	v, err := &w.views[i], o.Err
	w.results[i] = nil
	if t := o.Task; t != nil {
		v.State, v.ResultState = t.State.String(), string(t.ResultState)
		if w.app.JSON() {
			v.Result = viewValue(t.Result)
		} else {
			w.results[i] = t.Result.Data
		}
		if label := envelope.Label(t.Result.Data); label != "" && !w.app.Encrypts() && w.ended.Load() <= maxRefusedShown {
			fmt.Fprintf(errs, "warning: the result of task %s is %s; see --value-keys\n", t.ID, label)
		}
		if err == nil && t.Result.IsZero() {
			w.resultless++
		}
		t.Result = switchyard.Value{} // The client holds on to the task until the whole wait is over.
		err = cmp.Or(missingResult(t.ID, t.ResultState), err)
	}
	if err == nil {
		return
	}
	_, v.Error = w.app.Explain(err)
	if failed, ok := errors.AsType[*switchyard.TaskFailed](err); ok {
		t := failed.Task
		v.Error, v.ErrorType, v.ErrorDetails = cmp.Or(t.LastError, v.Error), failed.Type, viewValue(failed.Details)
		err = w.failure(failed)
	}
	if w.errs[i] = err; w.failed.Add(1) <= maxRefusedShown && len(w.refs) > 1 {
		_, msg := w.app.Explain(err)
		fmt.Fprintln(errs, "switchyard:", cli.Printable(msg, cli.Unlimited))
	}
}

// failure describes a task that will not be completed.
func (w *wait) failure(e *switchyard.TaskFailed) error {
	t := e.Task
	switch {
	case errors.Is(e, switchyard.ErrTaskDead):
		why, where := cmp.Or(t.ErrorHeadline, e.Message, "no error is known"), "; see: "+w.app.Command("task get", t.Queue, t.ID)
		if !strings.HasPrefix(why, e.Type) {
			why = e.Type + ": " + why
		}
		if t.DeadLetterQueue != "" {
			where = "; its dead letter goes to queue " + t.DeadLetterQueue + where
		}
		return cli.Exitf(cli.ExitFailed, "task %s is dead: %s%s", t.ID, why, where)
	case t.State == switchyard.TaskExpired:
		return cli.Exitf(cli.ExitFailed, "task %s expired before a worker started it", t.ID)
	}
	return cli.Exitf(cli.ExitFailed, "task %s was %s", t.ID, t.State)
}

// printResults prints the results whose turn has come. A single one stays as it is; several each end with a line feed.
func (w *wait) printResults(out io.Writer) error {
	for ; ; w.next++ {
		result, ok := w.results[w.next]
		if !ok {
			return nil
		}
		if delete(w.results, w.next); result == nil {
			continue
		}
		if (len(w.refs) > 1 || len(result) > 0 && cli.IsTerminal(w.app.Stdout)) && !bytes.HasSuffix(result, []byte("\n")) {
			result = append(result[:len(result):len(result)], '\n')
		}
		if _, err := out.Write(result); err != nil {
			return err
		}
	}
}

func (w *wait) verdict() error {
	switch failed := w.failed.Load(); {
	case failed == 0:
		return nil
	case len(w.refs) == 1:
		return w.errs[0]
	default:
		return cli.Exitf(cli.ExitPartly, "%s of %s failed", text.Count(failed), text.Plural(len(w.refs), "task"))
	}
}

// holdup tells where the first task is that has not ended, and how to learn why.
func (w *wait) holdup() string {
	if w.pending == nil {
		return "; see: " + w.app.Command("explain", w.refs[0].Queue)
	}
	t, last := w.pending.Task, ""
	if headline := cmp.Or(t.ErrorHeadline, t.LastError); headline != "" {
		last = " (last error: " + cli.Printable(headline, 200) + ")"
	}
	return fmt.Sprintf("; task %s is %s%s; see: %s", t.ID, t.State, last, w.app.Command("explain", t.Queue, t.ID))
}

// rest tells how to go on waiting for the tasks that have not ended.
func (w *wait) rest() string {
	var ids []string
	queue := w.refs[0].Queue
	for i, ref := range w.refs {
		switch {
		case w.views[i].State != "" || w.errs[i] != nil:
		case ref.Queue == queue:
			ids = append(ids, ref.ID)
		default:
			ids = append(ids, ref.Queue+"/"+ref.ID)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	left := "; " + text.Counted(len(ids), "task goes", "tasks go") + " on; "
	if len(ids) > maxRefusedShown {
		return left + "see: " + w.app.Command("task list", queue)
	}
	return left + "to wait again: " + w.app.Command("task wait", append([]string{queue}, ids...)...)
}
