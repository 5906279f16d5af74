package queuecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/switchyard-dev/switchyard/api/switchyard/v1"
	"github.com/switchyard-dev/switchyard/cmd/switchyard/internal/cli"
	"github.com/switchyard-dev/switchyard/internal/base/feature"
)

func NewLimitCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "limit",
		Short: "Manage the limits that queues share",
		Long: `A limit has a provider's quota, such as its requests and tokens per minute. It
paces the tasks of all queues that name it with --limit.`,
		Example: `  switchyard limit set provider --rate requests=1200/m --rate tokens=600k/m
  switchyard queue update chat --limit provider
  switchyard add chat hello --cost tokens=2000
  switchyard limit get provider`,
	}
	return cli.AsGroup(c, newLimitSetCommand(a), newLimitGetCommand(a), newLimitListCommand(a), newLimitDeleteCommand(a), newLimitResumeCommand(a))
}

func requireLimits(ctx context.Context, a *cli.App) error {
	return a.Require(ctx, feature.Limits, "limits")
}

func newLimitSetCommand(a *cli.App) *cobra.Command {
	var rates []string
	var concurrency int32
	config := &v1.LimitConfig{}
	c := &cobra.Command{
		Use:     "set NAME",
		Aliases: []string{"put"},
		Short:   "Create a limit, or replace all its settings",
		Long: `Create a limit, or replace ALL its settings: a rate, a concurrency or a breaker
that you leave out is removed, with a warning. What was used of the rates still
counts, so this is safe to repeat on every deployment.

An amount can end in k, M or G. A name can have rates for several periods.`,
		Example: `  switchyard limit set provider --rate requests=1200/m --rate tokens=600k/m --breaker
  switchyard limit set geocoder --rate requests=50/s --rate requests=1M/d
  switchyard limit set database --concurrency 20`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) (err error) {
			config.Rates, err = parseRates(rates)
			if err != nil {
				return cli.UsageOf(c, err)
			}
			if c.Flags().Changed("concurrency") && concurrency >= 0 {
				config.Concurrency = &concurrency
			}
			if len(config.Rates) == 0 && config.Concurrency == nil && !config.Breaker {
				return cli.UsageOf(c, errors.New("the limit would limit nothing; give it --rate, --concurrency or --breaker"))
			}
			return setLimit(c.Context(), a, args[0], config)
		},
	}
	c.Flags().StringArrayVar(&rates, "rate", nil, "a quota as `NAME=AMOUNT/PERIOD`, such as tokens=600k/m; can be repeated")
	c.Flags().Var(cli.NumberOrWord{N: &concurrency, Word: cli.None}, "concurrency", "maximum number of running tasks in all its queues; 0 stops delivery (default: none)")
	c.Flags().BoolVar(&config.Breaker, "breaker", false, breakerUsage)
	return c
}

const breakerUsage = "when task after task fails, deliver only single probes until one succeeds"

func parseRates(items []string) (rates []*v1.LimitRate, _ error) {
	for _, item := range items {
		name, quota, ok := strings.Cut(item, "=")
		if !ok || name == "" || strings.Contains(quota, "=") {
			return nil, fmt.Errorf("--rate %q is not NAME=AMOUNT/PERIOD, such as requests=1200/m; repeat the flag for each rate", item)
		}
		rate, err := cli.ParseQuota(name, quota)
		if err != nil {
			return nil, fmt.Errorf("--rate %s %w", name, err)
		}
		rates = append(rates, rate)
	}
	return rates, nil
}

func setLimit(ctx context.Context, a *cli.App, name string, config *v1.LimitConfig) error {
	if err := requireLimits(ctx, a); err != nil {
		return err
	}
	before, _ := a.Queues().GetLimit(ctx, &v1.GetLimitRequest{Namespace: a.Namespace, Name: name}) // It only serves the warning.
	resp, err := a.Queues().PutLimit(ctx, &v1.PutLimitRequest{Namespace: a.Namespace, Name: name, Config: config})
	if err != nil {
		return err
	}
	warnings := resp.GetWarnings()
	if removed := removedFlags(before.GetLimit().GetConfig(), config); len(removed) > 0 {
		warnings = slices.Insert(warnings, 0, "this command replaces all settings, and has removed "+strings.Join(removed, " "))
	}
	for _, warning := range warnings {
		fmt.Fprintln(a.Stderr, "warning:", cli.Printable(warning, cli.Unlimited))
	}
	verb := "unchanged"
	if resp.GetCreated() {
		verb = "created"
	} else if resp.GetChanged() {
		verb = "updated"
	}
	view := setLimitView{limitView: viewLimit(resp.GetLimit()), Created: resp.GetCreated(), Changed: resp.GetChanged(), Warnings: warnings}
	return a.Done(view, "%s limit %s: %s", verb, name, limitSettingsText(resp.GetLimit().GetConfig()))
}

// removedFlags returns the flags that would have kept the settings that are gone. before may be nil.
func removedFlags(before, after *v1.LimitConfig) (flags []string) {
	for _, old := range before.GetRates() {
		replaces := func(r *v1.LimitRate) bool {
			return r.GetName() == old.GetName() && r.GetPer().AsDuration() == old.GetPer().AsDuration()
		}
		if !slices.ContainsFunc(after.GetRates(), replaces) {
			flags = append(flags, "--rate "+rateText(old))
		}
	}
	if before != nil && before.Concurrency != nil && after.Concurrency == nil {
		flags = append(flags, fmt.Sprint("--concurrency ", before.GetConcurrency()))
	}
	if before.GetBreaker() && !after.GetBreaker() {
		flags = append(flags, "--breaker")
	}
	return flags
}

func newLimitGetCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "get NAME",
		Aliases: []string{"describe", "show"},
		Short:   "Show a limit's use, its state, its queues and who uses it",
		Example: "  switchyard limit get provider",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := requireLimits(c.Context(), a); err != nil {
				return err
			}
			resp, err := a.Queues().GetLimit(c.Context(), &v1.GetLimitRequest{Namespace: a.Namespace, Name: args[0]})
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(viewLimit(resp.GetLimit()))
			}
			return printLimit(a, resp.GetLimit())
		},
	}
}

func newLimitListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the limits of a namespace",
		Example: "  switchyard limit list",
		Args:    cli.ExactArgs(),
		RunE: func(c *cobra.Command, _ []string) error {
			if err := requireLimits(c.Context(), a); err != nil {
				return err
			}
			resp, err := a.Queues().ListLimits(c.Context(), &v1.ListLimitsRequest{Namespace: a.Namespace})
			if err != nil {
				return err
			}
			if a.JSON() {
				return a.PrintJSON(cli.Map(resp.GetLimits(), viewLimit))
			}
			return printLimits(a, resp.GetLimits())
		},
	}
}

func newLimitDeleteCommand(a *cli.App) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use:     "delete NAME",
		Aliases: []string{"rm"},
		Short:   "Delete a limit that no queue uses",
		Long: `Delete a limit. While queues use it, the command fails unless you add --force.
Those queues then deliver nothing until it exists again, or they no longer name it.`,
		Example: "  switchyard limit delete provider",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := requireLimits(c.Context(), a); err != nil {
				return err
			}
			_, err := a.Queues().DeleteLimit(c.Context(), &v1.DeleteLimitRequest{Namespace: a.Namespace, Name: args[0], Force: force})
			if err != nil {
				return err
			}
			return a.Done(map[string]string{"deleted": args[0]}, "deleted limit %s", args[0])
		},
	}
	c.Flags().BoolVar(&force, "force", false, "delete it although queues use it, which stops them")
	return c
}

func newLimitResumeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:     "resume NAME",
		Short:   "End a limit's hold, and let its breaker pass tasks again",
		Example: "  switchyard limit resume provider",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(c *cobra.Command, args []string) error {
			if err := requireLimits(c.Context(), a); err != nil {
				return err
			}
			resp, err := a.Queues().ResumeLimit(c.Context(), &v1.ResumeLimitRequest{Namespace: a.Namespace, Name: args[0]})
			if err != nil {
				return err
			}
			view := resumedLimitView{limitView: viewLimit(resp.GetLimit()), Resumed: resp.GetResumed()}
			if !view.Resumed {
				return a.Done(view, "limit %s was neither held nor stopped by its breaker", args[0])
			}
			return a.Done(view, "resumed limit %s", args[0])
		},
	}
}
