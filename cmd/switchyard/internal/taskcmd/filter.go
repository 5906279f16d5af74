package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/switchyard-dev/switchyard/api"
	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
	"github.com/switchyard-dev/switchyard/internal/base/input"
)

// FilterFlags are the flags that select tasks. All commands that take a filter share them.
type FilterFlags struct {
	set *pflag.FlagSet

	states, kinds, headers      []string
	key, fairnessKey, errorText string
	olderThan, newerThan        time.Duration
	addedBefore, addedAfter     string
	minAttempts, maxAttempts    int32
	errorGroup, payload, step   string
	workers                     []string
	silent, noChildren          bool
	silentFor                   time.Duration
}

var (
	presentStates = []string{"ready", "delayed", "retrying", "held", "leased", "dead"}
	endedStates   = []string{"completed", "cancelled", "expired", "moved", "superseded"}
	// stateWords are the values of --state. The last two stand for several states.
	stateWords = slices.Concat(presentStates, endedStates, []string{"ended", "all"})
	stateUsage = "only tasks in one of these `STATES`: " + strings.Join(stateWords, ", ")
)

// Add adds the flags to a command.
func (f *FilterFlags) Add(c *cobra.Command) {
	fs := f.taskFlags()
	fs.StringArrayVar(&f.workers, "worker", nil, "only tasks leased to the worker with this `IDENTITY`; can be repeated")
	fs.BoolVar(&f.silent, "silent", false, `only tasks held by workers that "explain" reports as silent`)
	fs.DurationVar(&f.silentFor, "silent-for", 0, "only leased tasks whose lease was last granted or extended at least this long ago, even if the worker is alive")
	f.attach(c, fs)
}

// AddForErasure adds the flags that an erasure takes, which are all but those on leases.
func (f *FilterFlags) AddForErasure(c *cobra.Command) {
	fs := f.taskFlags()
	fs.Lookup("state").Usage = stateUsage + " (default: all)"
	fs.Lookup("header").Usage = "only tasks with this header, as `NAME=VALUE`; repeat it to require several"
	f.attach(c, fs)
}

func (f *FilterFlags) taskFlags() *pflag.FlagSet {
	fs := pflag.NewFlagSet("filter", pflag.ContinueOnError)
	fs.StringSliceVar(&f.states, "state", nil, stateUsage+" (default: all that have not ended)")
	fs.StringSliceVar(&f.kinds, "kind", nil, "only tasks of one of these `KINDS`, separated by commas")
	fs.StringArrayVar(&f.headers, "header", nil, "only tasks with this header, as `NAME[=VALUE]`; repeat it to require several")
	fs.StringVar(&f.key, "key", "", "only tasks with this `KEY`, which is their group in an ordered queue")
	fs.StringVar(&f.fairnessKey, "fairness-key", "", "only tasks with this fairness `KEY`")
	fs.DurationVar(&f.olderThan, "older-than", 0, "only tasks added more than this long ago")
	fs.DurationVar(&f.newerThan, "newer-than", 0, "only tasks added at most this long ago")
	fs.StringVar(&f.addedBefore, "added-before", "", "only tasks added before this `TIME` (RFC 3339, local time as printed, yesterday or a weekday)")
	fs.StringVar(&f.addedAfter, "added-after", "", "only tasks added at or after this `TIME` (RFC 3339, local time as printed, yesterday or a weekday)")
	fs.Int32Var(&f.minAttempts, "min-attempts", 0, "only tasks with at least `N` attempts")
	fs.Int32Var(&f.maxAttempts, "max-attempts", 0, "only tasks with at most `N` attempts")
	fs.StringVar(&f.errorText, "error", "", "only tasks whose last error contains this `TEXT`, ignoring case")
	fs.StringVar(&f.errorGroup, "error-group", "", "only tasks whose last error is in this `GROUP`, as shown by \"queue errors\"")
	fs.StringVar(&f.payload, "payload-contains", "", "only tasks whose payload contains this `TEXT`, ignoring case; never an encrypted or offloaded one; needs the \"payloads\" right")
	fs.StringVar(&f.step, "step", "", "only tasks that wait at this `STEP` or have last failed there; it can end in *")
	fs.BoolVar(&f.noChildren, "no-children", false, "leave out the tasks that a step has started")
	return fs
}

func (f *FilterFlags) attach(c *cobra.Command, fs *pflag.FlagSet) {
	fs.VisitAll(func(flag *pflag.Flag) {
		if _, list := flag.Value.(pflag.SliceValue); !list && flag.NoOptDefVal == "" {
			flag.Value = &givenOnce{Value: flag.Value}
		}
	})
	f.set = fs
	c.Flags().AddFlagSet(fs)
	_ = c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(stateWords, cobra.ShellCompDirectiveNoFileComp)) // fails only for a flag that is not there
}

// givenOnce is a flag that cannot be repeated. The last value would win, and select other tasks than both conditions do.
type givenOnce struct {
	pflag.Value
	given bool
}

func (v *givenOnce) Set(text string) error {
	if v.given {
		return errors.New("this filter cannot be repeated")
	}
	v.given = true
	return v.Value.Set(text)
}

// Given reports whether any of the flags is set.
func (f *FilterFlags) Given() (given bool) {
	f.set.VisitAll(func(flag *pflag.Flag) { given = given || flag.Changed })
	return given
}

// Require fails if the server would ignore one of the flags, and so select too many tasks.
func (f *FilterFlags) Require(ctx context.Context, a *cli.App) error {
	if f.noChildren {
		return a.Require(ctx, feature.FullSearch, "--no-children")
	}
	if f.step != "" {
		return a.Require(ctx, feature.StepOperations, "--step")
	}
	if f.payload == "" {
		return nil
	}
	return a.Require(ctx, feature.KeepCompleted, "--payload-contains")
}

// missesEnded reports whether ended tasks are asked for with a condition that only those that are kept whole can meet.
func (f *FilterFlags) missesEnded() (misses bool) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		misses = misses || flag.Changed && !slices.Contains([]string{"state", "older-than", "newer-than", "added-before", "added-after"}, flag.Name)
	})
	return misses && slices.ContainsFunc(f.states, func(s string) bool { return !slices.Contains(presentStates, input.Respell(s, presentStates...)) })
}

// Filter returns what the flags select, with ages counted back from now. Its errors are errors of usage.
func (f *FilterFlags) Filter(now func() time.Time) (*v1.TaskFilter, error) {
	// An empty value usually comes from a shell variable that is not set. It must not select all tasks.
	var err error
	f.set.VisitAll(func(flag *pflag.Flag) {
		empty := flag.Value.String() == ""
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			empty = len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
		}
		if flag.Changed && empty {
			err = fmt.Errorf("--%s must not be empty", flag.Name)
		}
	})
	switch {
	case err != nil:
		return nil, err
	case f.set.Changed("silent") && !f.silent:
		return nil, errors.New("--silent=false has no effect; leave it out")
	case f.set.Changed("no-children") && !f.noChildren:
		return nil, errors.New("--no-children=false has no effect; leave it out")
	case f.minAttempts < 0 || f.maxAttempts < 0:
		return nil, errors.New("--min-attempts and --max-attempts must not be negative")
	}
	filter := &v1.TaskFilter{Kinds: f.kinds, Key: f.key, FairnessKey: f.fairnessKey, MinAttempts: f.minAttempts, ErrorContains: f.errorText, ErrorGroup: f.errorGroup,
		PayloadContains: f.payload}
	if filter.Workers, filter.Silent = f.workers, f.silent; f.set.Changed("silent-for") {
		filter.SilentFor = durationpb.New(f.silentFor)
	}
	if f.step != "" {
		filter.Step = &f.step
	}
	if f.noChildren {
		filter.NoChildren = &f.noChildren
	}
	if f.set.Changed("max-attempts") {
		filter.MaxAttempts = &f.maxAttempts
	}
	if filter.States, err = statesOf(f.states); err != nil {
		return nil, err
	}
	if filter.Headers, err = headersOf(f.headers); err != nil {
		return nil, err
	}
	if filter.AddedBefore, err = f.bound("older-than", f.olderThan, "added-before", f.addedBefore, now); err != nil {
		return nil, err
	}
	if filter.AddedAfter, err = f.bound("newer-than", f.newerThan, "added-after", f.addedAfter, now); err != nil {
		return nil, err
	}
	return filter, nil
}

func statesOf(words []string) (states []v1.TaskState, err error) {
	for _, typed := range words {
		word, err := input.Choice(typed, stateWords...)
		names := []string{word}
		switch {
		case err != nil:
			return nil, fmt.Errorf("--state %w", err)
		case word == "ended":
			names = endedStates
		case word == "all":
			names = slices.Concat(presentStates, endedStates)
		}
		for _, name := range names {
			states = append(states, v1.TaskState(v1.TaskState_value["TASK_STATE_"+strings.ToUpper(name)]))
		}
	}
	slices.Sort(states)
	return slices.Compact(states), nil
}

func headersOf(flags []string) (map[string]string, error) {
	headers := map[string]string{}
	for _, h := range flags {
		name, value, hasValue := strings.Cut(h, "=")
		if name == "" || hasValue && value == "" {
			return nil, fmt.Errorf("--header %q is neither NAME nor NAME=VALUE", h)
		}
		if _, twice := headers[name]; twice {
			return nil, fmt.Errorf("--header names %q twice, but a task has only one value for it", name)
		}
		headers[name] = value
	}
	return headers, nil
}

// bound returns the time that one of two flags sets, as an age or as a time, or nil.
func (f *FilterFlags) bound(ageFlag string, age time.Duration, timeFlag, text string, now func() time.Time) (*timestamppb.Timestamp, error) {
	switch byAge := f.set.Changed(ageFlag); {
	case byAge && text != "":
		return nil, fmt.Errorf("use --%s or --%s, not both", ageFlag, timeFlag)
	case age < 0:
		return nil, fmt.Errorf("--%s must not be negative", ageFlag)
	case byAge:
		return timestamppb.New(now().Add(-age)), nil
	case text == "":
		return nil, nil
	}
	at, err := input.PastTime(text, now().Local())
	if err != nil {
		return nil, fmt.Errorf("--%s %w", timeFlag, err)
	}
	return timestamppb.New(at), nil
}

// Words returns the given flags as arguments for a suggested command, except for the origin header.
func (f *FilterFlags) Words() (words []string) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		// A switch would take its value for an argument.
		if flag.Changed && flag.NoOptDefVal != "" {
			words = append(words, "--"+flag.Name)
			return
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if name, _, _ := strings.Cut(value, "="); flag.Changed && (flag.Name != "header" || name != api.HeaderOriginQueue) {
				words = append(words, "--"+flag.Name, value)
			}
		}
	})
	return words
}
