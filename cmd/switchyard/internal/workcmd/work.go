package workcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/hints"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/push"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/subprocess"
	"github.com/switchyard-dev/switchyard/internal/base/text"
	"github.com/switchyard-dev/switchyard/tracing"
)

// maxConcurrency bounds the commands that run at once.
const maxConcurrency = 10_000

// maxVersion is the length of the longest version that servers accept.
const maxVersion = 64

// The range of --poll-wait.
const minPollWait, maxPollWait = 100 * time.Millisecond, time.Minute

type workFlags struct {
	concurrency, deadExitCode           int
	exitWhenEmpty, waitForRetries       bool
	leaseTime, taskTimeout, stopTimeout time.Duration
	tasksPerKey                         int
	snooze, pollWait                    time.Duration
	progress, taskLogs                  bool
	kinds                               []string
	onlyKinds, strictOrder              bool
	result, version                     string
	push                                pushFlags
}

func NewWorkCommand(a *cli.App) *cobra.Command {
	var f workFlags
	c := &cobra.Command{
		Use:   "work QUEUE [flags] -- CMD ARGS...",
		Short: "Run a program for each task in a queue, or post it to a URL",
		Long: fmt.Sprintf(`Run CMD once per task, several at a time. CMD reads the payload from standard
input and gets these environment variables: SWITCHYARD_TASK_ID,
SWITCHYARD_TASK_KIND, SWITCHYARD_TASK_KEY, SWITCHYARD_TASK_ATTEMPT,
SWITCHYARD_TASK_MAX_ATTEMPTS, SWITCHYARD_QUEUE, SWITCHYARD_NAMESPACE,
SWITCHYARD_ADDRESS, SWITCHYARD_HEADER_NAME for each header, and
SWITCHYARD_HEADERS with all headers as JSON. If the task is part of a trace,
TRACEPARENT continues it.

If CMD exits with 0, the task is completed. With %d (EX_DATAERR, see
--dead-exit-code) the task becomes dead immediately. With any other code it is
retried after its backoff, until its attempts run out. The end of CMD's standard
error is stored as the task's error. Standard output is printed in one piece
when CMD exits. With --task-logs, standard error is also kept as the task's log.

With --result, the standard output of a successful command also becomes the
task's result. If it is too large or not in that format, the task becomes dead.

CMD reports on its task with lines on standard error:

  echo "$SWITCHYARD_REPORT progress 2/5 resizing" >&2   also 0.4, 40%% or -
  echo "$SWITCHYARD_REPORT checkpoint row 1200" >&2     for the next attempt
  echo "$SWITCHYARD_REPORT error TYPE DETAILS" >&2      in case CMD then fails

SWITCHYARD_TASK_CHECKPOINT has the last checkpoint, and SWITCHYARD_TASK_AFTER the
tasks that this one has waited for, each as QUEUE/ID for "task wait". CMD is
stopped when its task is cancelled or exceeds its timeout.

QUEUE can be a list, such as high=3,low. Its queues share --concurrency by their
weights, or with --strict-order in their order.

After one Ctrl-C the worker takes no more tasks and lets running commands
finish. After a second one it stops them and releases their tasks. To stop a
command, the worker sends SIGTERM to its process group, and SIGKILL %v later.

With --exit-when-empty, the exit code is 6 if tasks became dead, and 8 if
attempts failed whose tasks still wait for a retry.`, subprocess.DefaultDeadExitCode, subprocess.DefaultKillDelay) + pushHelp,
		Example: `  switchyard work thumbnails -- ./thumbnail.sh
  switchyard work words --exit-when-empty -- sh -c 'wc -w "$(cat)"'
  switchyard work mails --concurrency 50 --task-timeout 30s -- ./send-mail
  switchyard work urgent=3,reports --result json -- ./report
  switchyard work mails --url https://shop.example.com/tasks --secret-file secrets
  switchyard work jobs -o json -- ./job | jq -r 'select(.outcome == "dead").error'`,
		Args: func(c *cobra.Command, args []string) error {
			at := c.ArgsLenAtDash()
			switch {
			case f.push.urls != nil && len(args) == 1:
				return nil
			case f.push.urls != nil && len(args) > 1:
				return cli.UsageOf(c, errors.New("with --url, the only argument is QUEUE: leave out the command, and repeat --url for each URL"))
			case at == 0 && len(args) > 2 && args[1] == "--":
				return nil // the queue's name begins with a dash: work -- -name -- CMD
			case at == 0 && len(args) > 1 && args[1] != "--" && strings.HasPrefix(args[0], "-"):
				return nil // no command begins with one, so the second -- is optional
			case len(args) == 0 || at == 0:
				return cli.UsageOf(c, errors.New("missing argument QUEUE"))
			case at < 0 && len(args) > 1:
				return cli.UsageOf(c, fmt.Errorf("put -- between the queue and the command: %s -- %s", a.Command("work", args[0]), args[1]))
			case at > 1:
				return cli.UsageOf(c, fmt.Errorf("unexpected argument %q", args[1]))
			case len(args) == 1:
				return cli.UsageOf(c, errors.New("missing command after --, or --url"))
			}
			return nil
		},
		RunE: func(c *cobra.Command, args []string) error {
			if err := f.check(c); err != nil {
				return cli.UsageOf(c, err)
			}
			queues, err := parseQueues(args[0], f.strictOrder)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if f.push.urls != nil {
				sender, err := f.push.sender(a, f.concurrency, f.taskTimeout, f.result)
				if err != nil {
					return cli.UsageOf(c, err)
				}
				defer sender.Close()
				return work(c.Context(), a, queues, nil, sender, f)
			}
			command := args[1:]
			if c.ArgsLenAtDash() == 0 && args[1] == "--" {
				command = args[2:]
			}
			// A mistyped command would otherwise use up the attempts of every task in the queue.
			if _, err := exec.LookPath(command[0]); err != nil {
				return cli.UsageOf(c, fmt.Errorf("cannot run the command: %w", err))
			}
			return work(c.Context(), a, queues, command, nil, f)
		},
	}
	fs := c.Flags()
	fs.IntVarP(&f.concurrency, "concurrency", "c", runtime.GOMAXPROCS(0), "number of commands or requests to run at a time; the default follows the CPUs, or a container's CPU limit")
	fs.BoolVar(&f.exitWhenEmpty, "exit-when-empty", false, `exit when no task is ready or leased; needs the "read" right`)
	fs.BoolVar(&f.waitForRetries, "wait-for-retries", false, "with --exit-when-empty: also wait for delayed tasks and retries")
	fs.DurationVar(&f.leaseTime, "lease-time", 0, "lease time; leases are extended while the command runs (default: the task's own; with --url the time limit of a request)")
	fs.DurationVar(&f.taskTimeout, "task-timeout", 0, "stop a command or request that takes longer and fail the attempt (default: never; with --url the task's timeout, or else 5m)")
	fs.DurationVar(&f.stopTimeout, "stop-timeout", 30*time.Second, "how long running commands can continue after Ctrl-C")
	fs.DurationVar(&f.pollWait, "poll-wait", 20*time.Second, "how long a poll waits for a task; keep it below the timeout of a proxy")
	fs.IntVar(&f.deadExitCode, "dead-exit-code", subprocess.DefaultDeadExitCode, "exit code that marks the task as dead without a retry; -1 for none")
	fs.DurationVar(&f.snooze, "snooze", 0, "if CMD exits with 75 (EX_TEMPFAIL), run the task again after this time without counting the attempt")
	fs.IntVar(&f.tasksPerKey, "tasks-per-key", 1, "in an ordered queue, fetch up to this many tasks per key at once; they still run in order")
	fs.StringArrayVar(&f.kinds, "kind", nil, "a `KIND` that CMD handles, for \"explain\" and \"queue describe\"; can be repeated; CMD gets tasks of all kinds without --only-kinds")
	fs.BoolVar(&f.onlyKinds, "only-kinds", false, "take only tasks of the kinds given with --kind; others wait for another worker")
	fs.Var(cli.NewChoice(&f.result, cli.None, "text", "json", "bytes"), "result", "store standard output as the task's result, in this `FORMAT`: text, json or bytes")
	fs.StringVar(&f.version, "worker-version", "", "`VERSION` of CMD, shown with the worker, its attempts and its errors (default: that of switchyard)")
	fs.BoolVar(&f.strictOrder, "strict-order", false, "with several queues: take tasks from one only if those before it have none")
	fs.BoolVar(&f.taskLogs, "task-logs", false, `keep standard error as the log of the task, for "task logs" and the console`)
	fs.BoolVar(&f.progress, "progress", false, "show progress even when standard error is not a terminal")
	f.push.bind(c)
	return c
}

func (f *workFlags) check(c *cobra.Command) error {
	given := c.Flags().Changed
	switch {
	case f.concurrency < 1 || f.concurrency > maxConcurrency:
		return fmt.Errorf("--concurrency must be 1 to %d, not %d", maxConcurrency, f.concurrency)
	case f.deadExitCode == 0 || f.deadExitCode < -1 || f.deadExitCode > 255:
		return fmt.Errorf("--dead-exit-code must be 1 to 255, or -1 for none, not %d", f.deadExitCode)
	case f.tasksPerKey < 1 || f.tasksPerKey > 1000:
		return fmt.Errorf("--tasks-per-key must be 1 to 1000, not %d", f.tasksPerKey)
	case given("snooze") && f.snooze <= 0:
		return errors.New("--snooze must be greater than 0")
	case f.pollWait < minPollWait || f.pollWait > maxPollWait:
		return fmt.Errorf("--poll-wait must be %v to %v, not %v", minPollWait, maxPollWait, f.pollWait)
	case slices.Contains(f.kinds, "") || !api.PollKindsFit(f.kinds):
		return fmt.Errorf("--kind takes up to %d kinds that are not empty, with %d bytes in all", api.MaxPollKinds, api.MaxPollKindBytes)
	case f.onlyKinds && len(f.kinds) == 0:
		return errors.New("--only-kinds needs --kind")
	case given("worker-version") && (f.version == "" || len(f.version) > maxVersion || !utf8.ValidString(f.version)):
		return fmt.Errorf("--worker-version must be 1 to %d bytes of UTF-8", maxVersion)
	case f.waitForRetries && !f.exitWhenEmpty:
		return errors.New("--wait-for-retries needs --exit-when-empty")
	case given("lease-time") && f.leaseTime <= 0, given("task-timeout") && f.taskTimeout <= 0, f.stopTimeout < 0:
		return errors.New("--lease-time and --task-timeout must be greater than 0, --stop-timeout must not be negative")
	}
	return f.push.check(given)
}

// work gives each task to the sender or else the command, until it is interrupted or, with --exit-when-empty, the queue is empty.
func work(parent context.Context, a *cli.App, queues []switchyard.WorkerQueue, command []string, sender *push.Sender, f workFlags) error {
	names := cli.Map(queues, func(q switchyard.WorkerQueue) string { return q.Name })
	queue := strings.Join(names, ",")
	ctx, now, stop := cli.Interrupts(parent)
	defer stop()
	client, err := a.ConnectWorker(ctx, f.exitWhenEmpty)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, finish := context.WithCancel(ctx)
	defer finish()

	// All output goes through the progress line, which would otherwise end up in the middle of it.
	h := &taskHandler{start: time.Now(), json: a.JSON(), snooze: f.snooze, manyQueues: len(queues) > 1}
	var kept *results
	if f.result != cli.None || (sender != nil && !f.push.noResult) {
		kept = &results{format: f.result, client: client, timeout: a.Timeout}
	}
	if f.onlyKinds {
		h.onlyKinds = f.kinds
	}
	p := a.NewProgress(f.progress, time.Second, 200*time.Millisecond, func() string { return h.line(queue) })
	h.stdout, h.stderr = p.Relay(a.Stdout), p.Beside(a.Stderr)
	kill := func() {}
	if sender != nil {
		cli.PaceCollections()
		posts := startPusher(ctx, sender, f.push, kept, h)
		h.attempt = posts.attempt
		if f.push.metricsListen != "" {
			stopMetrics, err := posts.serveMetrics(ctx, f.push.metricsListen, client)
			if err != nil {
				return err
			}
			defer stopMetrics()
		}
		if f.leaseTime == 0 {
			f.leaseTime = posts.chooseLeaseTime(ctx, client, a.Timeout, f.taskTimeout, !f.exitWhenEmpty)
		}
	} else {
		defer subprocess.ReapOrphans()()
		guard, err := subprocess.StartGuard(guardCommand)
		if err != nil {
			return err
		}
		defer guard.Close()
		runner := &subprocess.Runner{
			Args: command, Env: append(os.Environ(), "SWITCHYARD_ADDRESS="+a.Address, "SWITCHYARD_PROFILE="+a.Profile),
			Stderr: p.Relay(a.Stderr), Timeout: f.taskTimeout, DeadExitCode: f.deadExitCode, Guard: guard,
			OnNoTempFile: func(err error) {
				fmt.Fprintf(p.Beside(a.Stderr), "switchyard: outputs over 1 MiB are printed in parts, which may mix with other outputs: %s; set TMPDIR to a writable directory\n",
					cli.Printable(err.Error(), cli.Unlimited))
			},
		}
		h.attempt = (&program{runner: runner, namespace: a.Namespace, results: kept, timeout: a.Timeout, taskLogs: f.taskLogs, stderr: h.stderr}).attempt
		kill = runner.KillNow
	}
	traced, flush, err := a.StartTracing("switchyard-work", p.Beside(a.Stderr))
	if err != nil {
		return err
	}
	defer flush()
	opts := switchyard.WorkerOptions{
		OnlyKinds: f.onlyKinds, Version: f.version, StrictOrder: f.strictOrder, TaskLogs: f.taskLogs,
		Concurrency: f.concurrency, LeaseTime: f.leaseTime, TasksPerKey: f.tasksPerKey, Kinds: f.kinds, PollWait: f.pollWait,
		StopTimeout:   max(f.stopTimeout, 1), // 0 would be the default
		CancelTimeout: subprocess.DefaultKillDelay + 5*time.Second,
		Middleware:    []switchyard.Middleware{tracing.Worker(traced)},
		OnError:       h.onError,
		Logger:        slog.New(briefAttempts{slog.NewTextHandler(p.Beside(a.Stderr), &slog.HandlerOptions{Level: slog.LevelWarn}), p.Beside(a.Stderr)}),
	}
	var worker *switchyard.Worker
	if len(queues) == 1 {
		worker = switchyard.NewWorker(client, queue, h, opts)
	} else {
		worker = switchyard.NewMultiWorker(client, queues, h, opts)
	}
	h.stats = worker.Stats
	// After a second Ctrl-C. The commands must end as well, because the worker waits for them.
	defer context.AfterFunc(now, func() {
		kill()
		worker.StopNow()
	})()
	p.Start()
	watch := &queueWatch{client: client, queues: names, command: a.Command, timeout: a.Timeout, retries: f.waitForRetries, kinds: h.onlyKinds,
		handler: h, out: p.Beside(a.Stderr), told: map[string]string{}}
	var left *v1.QueueCounts
	watched := make(chan error, 1)
	go func() {
		var err error
		switch {
		case f.exitWhenEmpty:
			left, err = watch.untilEmpty(ctx)
			finish()
		case !p.Silent:
			watch.untilDone(ctx)
		}
		watched <- err
	}()
	err = worker.Run(ctx)
	// The worker also ends on an error, and then nothing has stopped the watch yet.
	finish()
	watchErr := <-watched
	p.End()
	// A worker that could not start has nothing to sum up for people.
	if err = cmp.Or(err, watchErr); err == nil || h.json || h.started.Load() > 0 {
		err = cmp.Or(err, h.summary(a, queue, left))
	}
	switch {
	case err != nil:
		return err
	case now.Err() != nil && parent.Err() == nil:
		return &cli.ExitError{Code: cli.ExitInterrupted}
	case h.dead.Load() > 0:
		return cli.Exitf(cli.ExitPartly, "%s died; see: %s", text.Plural(h.dead.Load(), "task"), hints.DeadTasksCommand(parent, a, h.queueOfDead()))
	case f.exitWhenEmpty && left.GetRetrying() > 0 && h.retrying() > 0:
		return cli.Exitf(cli.ExitAttempts, "%s failed and will be retried; use --wait-for-retries to wait", text.Plural(h.retrying(), "task"))
	}
	return nil
}

// guardCommand is the command that is run beside each worker.
const guardCommand = "guard-of-work"

func NewGuardCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:    guardCommand,
		Hidden: true,
		Short:  "Kill the commands of a dead worker (internal)",
		Args:   cli.ExactArgs(),
		RunE:   func(*cobra.Command, []string) error { return subprocess.KillLeft(a.Stdin) },
	}
}
