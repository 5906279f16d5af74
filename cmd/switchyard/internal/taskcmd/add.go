package taskcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/bulkadd"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
	"github.com/switchyard-dev/switchyard/tracing"
)

const (
	// maxLineBytes limits an input line. No server accepts larger requests.
	maxLineBytes = 16 << 20
	// maxRefusedShown limits the rejected tasks that are reported individually.
	maxRefusedShown = 10
	// maxBatch and maxInFlight bound the flags of a stream.
	maxBatch    = 10_000
	maxInFlight = 100
)

type addFlags struct {
	files, null, progress bool
	raw, jsonl, newIDs    bool
	kind, id, runAt       string
	headers, cost         []string
	delay, ttl, leaseTime time.Duration
	maxAttempts           int32
	key                   string
	unique                uniqueFlags
	dependencies          dependencyFlags
	priority              int
	fairnessKey           string
	fairnessWeight        float64
	retry                 retryFlags
	batch, inFlight       int
	wait                  waitFlags

	timeout, keepResult, keepCompleted time.Duration
	onFailure                          switchyard.FailureHandler
	childrenInherit                    bool
}

func NewAddCommand(a *cli.App) *cobra.Command {
	f := new(addFlags)
	c := f.command(a)
	c.Flags().BoolVar(&f.raw, "raw", false, "keep the bytes of each line of standard input, including a carriage return or a byte order mark")
	c.Flags().BoolVar(&f.jsonl, "jsonl", false, "read one task with its options per line of standard input, as JSON")
	c.Flags().BoolVar(&f.newIDs, "new-ids", false, "with --jsonl: ignore the IDs in the lines, to add tasks again that the queue has had")
	f.wait.add(c)
	return c
}

// command returns the add command, whose flags set f.
func (f *addFlags) command(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "add QUEUE {PAYLOAD | - | --files {FILE... | -} | --jsonl}",
		Short: "Add tasks to a queue",
		Long: `Add one task with the given payload, one task per line of standard input (-), or
one task per file name (--files; the payload is the name, the file is not read).
When the command returns, the tasks are durable.

For a single task the command prints its ID. Many tasks are sent in batches, and
a summary is printed at the end. Several batches are in flight at a time; use
--in-flight 1 to keep the order, which is the default with --key or --unique. An
empty line becomes a task with an empty payload, but empty file names are
skipped. Ctrl-C stops after the batches in flight.

Standard input is text in UTF-8 or UTF-16, with LF or CRLF. --raw and --null pass
its bytes through untouched.

With --jsonl, each line is a JSON object with "payload", "headers" and any of the
flags for a task, such as {"payload": "a", "delay": "5m"}. Flags on the command
line are the defaults. "task list --jsonl" writes this format. A line whose "id"
the queue has had in the last 10 minutes adds nothing, unless you give --new-ids.

With --wait, the command waits for the tasks like "task wait", and prints their
results in the order of the input. A payload that is a JSON object or array is
marked as JSON.

If TRACEPARENT is set, the tasks continue that trace.`,
		Example: `  switchyard add mails '{"to":"ann@example.com"}' --kind welcome --header tenant=acme
  switchyard add reports monthly --delay 2h --max-attempts 3
  switchyard add reports monthly --wait --task-timeout 5m > report.csv
  switchyard add ledger 'pay 20' --key account-7
  switchyard add index doc-12 --unique doc-12 --debounce 30s
  switchyard add publish film --after "encode/$(switchyard add encode film)"
  switchyard add lines - < access.log
  switchyard add mails --jsonl < tasks.jsonl
  switchyard add thumbnails --files *.jpg
  find . -name '*.go' -print0 | switchyard add words --files - --null`,
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.UsageOf(c, errors.New("missing argument QUEUE"))
			}
			task, err := f.task(c)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			queue, payloads := args[0], args[1:]
			src, err := f.source(a, payloads)
			if err = cmp.Or(err, f.wait.check(c)); err != nil {
				return cli.UsageOf(c, err)
			}
			if err := f.wait.require(c.Context(), a); err != nil {
				return err
			}
			traced, flush, err := a.StartTracing("switchyard-add", a.Stderr)
			if err != nil {
				return err
			}
			defer flush()
			ctx, withTrace := a.InheritTrace(c.Context()), switchyard.WithAddMiddleware(tracing.Producer(traced))
			if src == nil {
				a.WarnUnused(c, true, "on a single task", "batch", "in-flight")
				a.WarnUnused(c, !f.wait.wanted, "on a single task without --wait", "progress")
				task.Payload = []byte(payloads[0])
				task.JSON = isJSON(task.Payload)
				return addOne(ctx, a, f.wait, f.progress, func(ctx context.Context, client *switchyard.Client) (switchyard.AddResult, error) {
					return client.Add(ctx, queue, task)
				}, withTrace)
			}
			if f.id != "" {
				return cli.UsageOf(c, errors.New("--id applies only to a single task"))
			}
			// Batches that are in flight together can overtake each other, and for these tasks the order matters.
			if (f.key != "" || f.unique.value != "" || f.jsonl) && !c.Flags().Changed("in-flight") {
				f.inFlight = 1
			}
			newReader := func() taskReader {
				if f.jsonl {
					return newLineReader(a, f, c.Flags().Changed).task
				}
				return func(payload []byte, _ time.Time) (switchyard.Task, error) {
					t := task
					t.Payload, t.JSON = payload, !f.files && isJSON(payload)
					return t, nil
				}
			}
			return addStream(ctx, a, queue, newReader, src, f, withTrace)
		},
	}
	fs := c.Flags()
	fs.BoolVar(&f.files, "files", false, "add one task per file name, given as arguments or on standard input (-)")
	fs.BoolVarP(&f.null, "null", "0", false, "split standard input on NUL bytes, as from find -print0")
	fs.StringVar(&f.kind, "kind", "default", "task kind, which selects the handler")
	fs.StringArrayVar(&f.headers, "header", nil, "`NAME=VALUE` header to send with the task; can be repeated")
	fs.DurationVar(&f.delay, "delay", 0, "delay before the task can start")
	fs.StringVar(&f.runAt, "run-at", "", "earliest start `TIME` (RFC 3339: 2030-01-02T15:04:05Z)")
	fs.DurationVar(&f.ttl, "ttl", 0, "drop the task if no worker starts it within this time (default: the queue's setting)")
	fs.Var(cli.NumberOrWord{N: &f.maxAttempts, Word: cli.UnlimitedAttempts}, "max-attempts", "attempts before the task becomes dead, or \"unlimited\" (default: the queue's setting)")
	fs.DurationVar(&f.leaseTime, "lease-time", 0, "retry the task if its worker is silent for this long (default: the queue's setting)")
	fs.DurationVar(&f.timeout, "task-timeout", 0, "stop and fail an attempt that takes longer (default: the queue's setting)")
	fs.StringVar(&f.onFailure.Kind, "on-failure", "", "add a task of this `KIND`, with the same payload, if the task becomes dead or expires")
	fs.StringVar(&f.onFailure.Queue, "on-failure-queue", "", "the `QUEUE` of that task (default: the same one)")
	fs.BoolVar(&f.onFailure.OnCancel, "on-cancel", false, "add the task of --on-failure also if this one is cancelled, purged or dropped")
	fs.DurationVar(&f.keepResult, "keep-result", 0, "how long the result is kept after the completion (default: the queue's setting)")
	fs.DurationVar(&f.keepCompleted, "keep-completed", 0, "how long the whole task is kept after its completion; 0 for not at all (default: the queue's setting)")
	fs.IntVar(&f.priority, "priority", 0, "1 (highest) to 5 (default: 3)")
	fs.StringVar(&f.fairnessKey, "fairness-key", "", "tenant or group `NAME`; fairness keys take turns")
	fs.Float64Var(&f.fairnessWeight, "fairness-weight", 0, "relative share of the fairness key, at least 0.001 (default: 1)")
	fs.BoolVar(&f.childrenInherit, "children-inherit", false, "give the children of its steps the task's priority and fairness key")
	fs.StringArrayVar(&f.cost, costFlag, nil, "`NAME=AMOUNT` that each delivery takes of a rate of the queue's limit; can be repeated (default: 1 of each)")
	fs.StringVar(&f.id, "id", "", "the task's `UUID`; adding it again within 10 minutes has no effect (default: a new one)")
	fs.StringVar(&f.key, "key", "", "`NAME` of the resource the task works on; queues can limit or order tasks by key")
	f.unique.add(c)
	f.dependencies.add(c)
	f.retry.add(c)
	fs.BoolVar(&f.progress, "progress", false, "show progress even when standard error is not a terminal")
	fs.IntVar(&f.batch, "batch", bulkadd.DefaultBatchItems, "maximum number of tasks per request")
	fs.IntVar(&f.inFlight, "in-flight", bulkadd.DefaultInFlight, "maximum number of requests in flight")
	return c
}

// task returns the fields that all added tasks share.
func (f *addFlags) task(c *cobra.Command) (switchyard.Task, error) {
	given := c.Flags().Changed
	t := switchyard.Task{ID: f.id, Kind: f.kind, Delay: f.delay, TTL: f.ttl, LeaseTime: f.leaseTime, MaxAttempts: int(f.maxAttempts),
		Priority: f.priority, FairnessKey: f.fairnessKey, FairnessWeight: f.fairnessWeight, Key: f.key,
		Timeout: f.timeout, KeepResult: f.keepResult, KeepCompleted: f.keepCompleted, ChildrenInherit: f.childrenInherit}
	if given("keep-completed") && f.keepCompleted == 0 {
		t.KeepCompleted = switchyard.DoNotKeep
	}
	if given("on-failure") || given("on-failure-queue") || f.onFailure.OnCancel {
		t.OnFailure = new(f.onFailure)
	}
	f.dependencies.apply(&t)
	var err error
	if t.Headers, err = parseHeaders(f.headers); err != nil {
		return t, err
	}
	t.Cost, err = parseCost(f.cost)
	if err != nil {
		return t, err
	}
	if f.runAt != "" {
		if given("delay") {
			return t, errors.New("use --delay or --run-at, not both")
		}
		at, err := cli.ParseTime(f.runAt)
		if err != nil {
			return t, fmt.Errorf("--run-at %w", err)
		}
		t.RunAt = at
	}
	// The SDK takes a zero for "not set", so an empty variable in a script would silently get the default.
	for _, limit := range []struct {
		flag string
		ok   bool
		must string
	}{
		{"kind", f.kind != "", "not be empty"},
		{"id", f.id != "" || !given("id"), "not be empty"},
		{"key", f.key != "" || !given("key"), "not be empty"},
		{"member-of", t.Batch.ID != "" || !given("member-of"), "name a task"},
		{"delay", f.delay >= 0, "not be negative"},
		{"ttl", f.ttl > 0 || !given("ttl"), "be greater than 0"},
		{"lease-time", f.leaseTime > 0 || !given("lease-time"), "be greater than 0"},
		{"task-timeout", f.timeout > 0 || !given("task-timeout"), "be greater than 0"},
		{"keep-result", f.keepResult > 0 || !given("keep-result"), "be greater than 0"},
		{"keep-completed", f.keepCompleted >= 0, "not be negative"},
		{"max-attempts", f.maxAttempts != 0 || !given("max-attempts"), "be greater than 0"},
		{"priority", f.priority >= 1 && f.priority <= 5 || !given("priority"), "be 1 to 5"},
		{"fairness-weight", f.fairnessWeight >= 0.001 || !given("fairness-weight"), "be at least 0.001"},
		{"batch", f.batch >= 1 && f.batch <= maxBatch, fmt.Sprintf("be 1 to %d", maxBatch)},
		{"in-flight", f.inFlight >= 1 && f.inFlight <= maxInFlight, fmt.Sprintf("be 1 to %d", maxInFlight)},
	} {
		if !limit.ok {
			return t, fmt.Errorf("--%s %s is out of range: it must %s", limit.flag, c.Flags().Lookup(limit.flag).Value, limit.must)
		}
	}
	if slices.ContainsFunc([]string{"backoff", "max-backoff", "backoff-multiplier", "jitter", "no-backoff"}, given) {
		t.Retry = &switchyard.RetryPolicy{InitialBackoff: f.retry.backoff, MaxBackoff: f.retry.maxBackoff, Multiplier: f.retry.multiplier, Jitter: f.retry.jitter, NoBackoff: f.retry.none}
		if given("jitter") && f.retry.jitter == 0 {
			t.Retry.Jitter = switchyard.NoJitter
		}
	}
	err = f.unique.apply(c, &t, f.jsonl)
	return t, err
}

// source returns the stream of payloads, or nil for a single payload.
func (f *addFlags) source(a *cli.App, args []string) (bulkadd.Source, error) {
	stdin := len(args) == 1 && args[0] == "-"
	switch {
	case f.newIDs && !f.jsonl:
		return nil, errors.New("--new-ids applies to --jsonl only")
	case f.jsonl && (f.files || f.null || f.raw):
		return nil, errors.New("--jsonl cannot be combined with --files, --null or --raw")
	case f.jsonl && len(args) > 0 && !stdin:
		return nil, fmt.Errorf("unexpected argument %q; --jsonl reads standard input, so put < before a file's name", args[0])
	case f.jsonl:
		return &jsonLines{Source: bulkadd.Lines{In: input.NewLines(a.Stdin, maxLineBytes), Skip: blank}}, nil
	case f.null && !stdin:
		return nil, errors.New("--null applies to standard input only; add - to read from it")
	case f.raw && !stdin:
		return nil, errors.New("--raw applies to standard input only; add - to read from it")
	case stdin:
		src := bulkadd.Lines{Skip: func(line []byte) bool { return f.files && len(line) == 0 }}
		switch {
		case f.null:
			src.In = input.NewRawLines(a.Stdin, 0, maxLineBytes)
		case f.raw:
			src.In = input.NewRawLines(a.Stdin, '\n', maxLineBytes)
		default:
			src.In = input.NewLines(a.Stdin, maxLineBytes)
			if f.files {
				src.Skip = blank
			}
		}
		return src, nil
	case f.files && len(args) == 0:
		return nil, errors.New("--files needs file names, or - to read them from standard input")
	case f.files:
		return bulkadd.Strings(args), nil
	case len(args) == 0:
		return nil, errors.New("missing PAYLOAD; to add many tasks, use - for the lines of standard input, or --files")
	case len(args) > 1:
		return nil, fmt.Errorf("unexpected argument %q; add takes one payload, or a list of file names with --files", args[1])
	}
	return nil, nil
}

func blank(line []byte) bool { return len(bytes.TrimSpace(line)) == 0 }

type addedView struct {
	ID           string `json:"id"`
	AlreadyAdded bool   `json:"already_added"`
	Merged       bool   `json:"merged,omitempty"`
	Warning      string `json:"warning,omitempty"`
	// Sequence is a string because it is too large for many JSON parsers.
	Sequence uint64 `json:"sequence,omitempty,string"`
	// With --wait.
	outcomeView
}

// addOne makes a call that adds one task. It prints the task's ID, or waits for its result.
func addOne(parent context.Context, a *cli.App, wait waitFlags, progress bool,
	add func(context.Context, *switchyard.Client) (switchyard.AddResult, error), opts ...switchyard.DialOption,
) error {
	ctx, cancel := context.WithTimeout(parent, a.Timeout)
	defer cancel()
	client, err := a.Connect(ctx, append(opts, switchyard.WithFailOnOutage())...)
	if err != nil {
		return err
	}
	defer client.Close()
	result, err := add(ctx, client)
	if err != nil {
		return err
	}
	switch {
	case a.JSON():
	case result.Merged:
		fmt.Fprintln(a.Stderr, "Merged into the task with the same unique value.")
	case result.AlreadyAdded:
		fmt.Fprintln(a.Stderr, "The task already exists; nothing was added.")
	}
	if result.Warning != "" {
		printWarning(a.Stderr, result.Warning)
	}
	view := addedView{ID: result.ID, AlreadyAdded: result.AlreadyAdded, Merged: result.Merged, Warning: result.Warning, Sequence: result.Sequence}
	if !wait.wanted {
		return a.Done(view, "%s", result.ID)
	}
	awaited, err := wait.await(parent, a, []switchyard.TaskRef{result.Ref()}, progress)
	if view.outcomeView = awaited[0].outcomeView; a.JSON() {
		return cmp.Or(a.PrintJSON(view), err)
	}
	return err
}

// printWarning prints a warning of the server.
func printWarning(to io.Writer, warning string) {
	fmt.Fprintln(to, "Warning:", cli.Printable(warning, 1000))
}
