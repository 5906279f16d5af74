package taskcmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/switchyard-dev/switchyard"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// uniqueFlags configure deduplication.
type uniqueFlags struct {
	value, mode               string
	window, debounce, maxWait time.Duration
}

func (f *uniqueFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVar(&f.value, "unique", "", "deduplicate against tasks with the same key and `VALUE`")
	fs.StringVar(&f.mode, "unique-mode", "keep-first", "deduplication `MODE`: "+uniqueModeNames)
	fs.DurationVar(&f.window, "unique-for", 0, "ignore duplicates for this long, even after the task completes")
	fs.DurationVar(&f.debounce, "debounce", 0, "with --unique: replace the waiting task, and start it this long after the last add")
	fs.DurationVar(&f.maxWait, "debounce-max", 0, "longest delay of a debounced task after the first add (default: no limit)")
}

const uniqueModeNames = "keep-first, until-started, replace or run-again"

// uniqueModes lacks the modes that need a duration, because the flag for the duration selects those.
var uniqueModes = map[string]func(string) switchyard.Unique{
	"keep-first": switchyard.KeepFirst, "until-started": switchyard.KeepFirstUntilStarted,
	"replace": switchyard.Replace, "run-again": switchyard.RunAgain,
}

var uniqueModeWords = slices.Collect(maps.Keys(uniqueModes))

// apply sets the task's unique value. If the flags are only defaults, lines can still supply what they need.
func (f *uniqueFlags) apply(c *cobra.Command, t *switchyard.Task, defaults bool) error {
	given := c.Flags().Changed
	mode := uniqueModes[input.Respell(f.mode, uniqueModeWords...)]
	var modes []string
	for _, flag := range []string{"unique-mode", "unique-for", "debounce"} {
		if given(flag) {
			modes = append(modes, flag)
		}
	}
	switch {
	case given("debounce-max") && !given("debounce") && !defaults:
		return errors.New("--debounce-max needs --debounce")
	case len(modes) > 1:
		return fmt.Errorf("use --%s or --%s, not both", modes[0], modes[1])
	case len(modes) > 0 && !given("unique") && !defaults:
		return fmt.Errorf("--%s needs --unique VALUE", modes[0])
	case mode == nil:
		return fmt.Errorf("--unique-mode %q is not a mode; use %s, or the flag --debounce", f.mode, uniqueModeNames)
	case given("unique-for"):
		t.Unique = switchyard.KeepFirstFor(f.value, f.window)
	case given("debounce"):
		t.Unique = switchyard.Debounce(f.value, f.debounce, f.maxWait)
	case given("unique"):
		t.Unique = mode(f.value)
	}
	return nil
}

// dependencyFlags set a task's dependencies. They say "members" because --batch is the request size.
type dependencyFlags struct {
	after        []string
	memberOf     string
	members      int32
	ignoreFailed bool
}

func (f *dependencyFlags) add(c *cobra.Command) {
	fs := c.Flags()
	fs.StringArrayVar(&f.after, "after", nil, "hold the task until the task `[QUEUE/]ID` completes; can be repeated")
	fs.Var(cli.NumberOrWord{N: &f.members, Word: "open"}, "members", `make this the final task of a batch of N members; "open" to set the size later`)
	fs.StringVar(&f.memberOf, "member-of", "", "add the task to the batch whose final task is `[QUEUE/]ID`")
	fs.BoolVar(&f.ignoreFailed, "ignore-failed-dependencies", false, "run the task even if a dependency fails")
}

func (f *dependencyFlags) apply(t *switchyard.Task) {
	for _, text := range f.after {
		t.After = append(t.After, parseRef(text))
	}
	t.Batch, t.BatchSize, t.IgnoreFailedDependencies = parseRef(f.memberOf), int(f.members), f.ignoreFailed
}

// parseRef reads [QUEUE/]ID. The server checks both parts.
func parseRef(text string) switchyard.TaskRef {
	if queue, id, ok := strings.Cut(text, "/"); ok {
		return switchyard.TaskRef{Queue: queue, ID: id}
	}
	return switchyard.TaskRef{ID: text}
}

// retryFlags configure a task's retry policy.
type retryFlags struct {
	backoff, maxBackoff time.Duration
	multiplier, jitter  float64
	none                bool
}

func (f *retryFlags) add(c *cobra.Command) {
	c.Flags().DurationVar(&f.backoff, "backoff", 0, BackoffUsage)
	c.Flags().DurationVar(&f.maxBackoff, "max-backoff", 0, MaxBackoffUsage)
	c.Flags().Float64Var(&f.multiplier, "backoff-multiplier", 0, MultiplierUsage)
	c.Flags().Float64Var(&f.jitter, "jitter", 0, JitterUsage)
	c.Flags().BoolVar(&f.none, "no-backoff", false, NoBackoffUsage)
}

// Queues have the same retry flags.
const (
	BackoffUsage    = "delay before the first retry (server default: 1s)"
	JitterUsage     = "random share of the delay, 0 to 1 (server default: 0.25)"
	MaxBackoffUsage = "maximum delay before a retry (server default: 1h)"
	MultiplierUsage = "factor by which the delay grows with each retry (server default: 2)"
	NoBackoffUsage  = "retry without a delay"
)

func parseHeaders(flags []string) (headers map[string]string, err error) {
	for _, h := range flags {
		name, value, ok := strings.Cut(h, "=")
		if !ok || name == "" {
			return nil, fmt.Errorf("--header %q is not NAME=VALUE", h)
		}
		if headers == nil {
			headers = map[string]string{}
		}
		headers[name] = value
	}
	return headers, nil
}
