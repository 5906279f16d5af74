package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/switchyard-dev/switchyard"
)

// The names of the policies, indexed by their values in the SDK.
var (
	missedNames  = []string{switchyard.MissedOne: "one", switchyard.MissedSkip: "skip", switchyard.MissedAll: "all"}
	overlapNames = []string{switchyard.OverlapAllow: "allow", switchyard.OverlapSkip: "skip", switchyard.OverlapReplace: "replace"}
)

func newScheduleCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use:   "schedule",
		Short: "Manage recurring tasks",
		Example: `  switchyard schedule put reports nightly --cron '30 2 * * *' --time-zone Europe/Berlin
  switchyard schedule list`,
	}
	asGroup(c)
	c.AddCommand(newSchedulePutCommand(a), newScheduleListCommand(a),
		a.scheduleVerb("get", "Show a schedule with its last and next runs", a.showing(switchyard.Schedules.Get)),
		a.scheduleVerb("pause", "Pause a schedule", a.showing(switchyard.Schedules.Pause)),
		a.scheduleVerb("resume", "Resume a paused schedule", a.showing(switchyard.Schedules.Resume)),
		a.scheduleVerb("run", "Run a schedule now and print the task ID", a.runSchedule),
		a.scheduleVerb("delete", "Delete a schedule and keep its tasks", a.deleteSchedule))
	return c
}

// withSchedules goes through the SDK, as add does, because the two share the flags of a task.
func (a *app) withSchedules(parent context.Context, fn func(context.Context, switchyard.Schedules) error) error {
	client, err := a.dial(switchyard.WithFailOnOutage())
	if err != nil {
		return err
	}
	defer client.Close()
	if err := a.reach(parent, client); err != nil {
		return err
	}
	// The client applies --timeout to each call, so a long list is not cut short.
	return fn(parent, client.Schedules())
}

type scheduleAction func(ctx context.Context, s switchyard.Schedules, queue, name string) error

func (a *app) scheduleVerb(verb, short string, do scheduleAction) *cobra.Command {
	return &cobra.Command{
		Use: verb + " QUEUE NAME", Short: short, Args: exactArgs("QUEUE", "NAME"),
		Example: "  switchyard schedule " + verb + " reports nightly",
		RunE: func(c *cobra.Command, args []string) error {
			return a.withSchedules(c.Context(), func(ctx context.Context, s switchyard.Schedules) error { return do(ctx, s, args[0], args[1]) })
		},
	}
}

func (a *app) showing(call func(switchyard.Schedules, context.Context, string, string) (*switchyard.ScheduleInfo, error)) scheduleAction {
	return func(ctx context.Context, s switchyard.Schedules, queue, name string) error {
		info, err := call(s, ctx, queue, name)
		if err != nil {
			return err
		}
		return a.printSchedule(info)
	}
}

func (a *app) runSchedule(ctx context.Context, s switchyard.Schedules, queue, name string) error {
	id, err := s.Run(ctx, queue, name)
	if err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(map[string]string{"id": id})
	}
	_, err = fmt.Fprintln(a.stdout, id)
	return err
}

func (a *app) deleteSchedule(ctx context.Context, s switchyard.Schedules, queue, name string) error {
	if err := s.Delete(ctx, queue, name); err != nil {
		return err
	}
	if a.json() {
		return a.printJSON(map[string]any{"queue": queue, "name": name, "deleted": true})
	}
	_, err := fmt.Fprintf(a.stdout, "deleted schedule %s from %s\n", name, queue)
	return err
}

// onlyForAdd are the flags of add that make no sense for the task of a schedule.
var onlyForAdd = []string{
	"files", "null", "progress", "batch", "in-flight", "id", "delay", "run-at",
	"after", "members", "member-of", "ignore-failed-dependencies",
}

func newSchedulePutCommand(a *app) *cobra.Command {
	var s switchyard.Schedule
	var missed, overlap string
	var task addFlags
	add := task.command(a)
	c := &cobra.Command{
		Use:   "put QUEUE NAME [PAYLOAD]",
		Short: "Create or replace a schedule",
		Long: `Create a schedule that adds a task to the queue, as set by --cron or --every.

If the schedule exists, all its settings are replaced. It stays paused if it was,
and its next run changes only if its timing does, so this is safe to repeat on
every deployment.`,
		Example: `  switchyard schedule put reports nightly sales --cron '30 2 * * *' --time-zone Europe/Berlin
  switchyard schedule put feeds refresh --every 5m --jitter 30s --overlap skip --kind fetch`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) <= 2 {
				return exactArgs("QUEUE", "NAME")(c, args)
			}
			return exactArgs("QUEUE", "NAME", "PAYLOAD")(c, args)
		},
		RunE: func(c *cobra.Command, args []string) (err error) {
			s.Missed = switchyard.MissedPolicy(slices.Index(missedNames, missed))
			s.Overlap = switchyard.OverlapPolicy(slices.Index(overlapNames, overlap))
			switch {
			case (s.Cron == "") == (s.Every == 0):
				err = errors.New("use either --cron or --every")
			case s.Missed < 0:
				err = fmt.Errorf("--missed %q is not one of: %s", missed, strings.Join(missedNames, ", "))
			case s.Overlap < 0:
				err = fmt.Errorf("--overlap %q is not one of: %s", overlap, strings.Join(overlapNames, ", "))
			default:
				s.Task, err = task.task(add)
			}
			if err != nil {
				return usageOf(c, err)
			}
			s.Task.Payload = []byte(strings.Join(args[2:], ""))
			return a.withSchedules(c.Context(), func(ctx context.Context, schedules switchyard.Schedules) error {
				info, err := schedules.Put(ctx, args[0], args[1], s)
				if err != nil {
					return err
				}
				return a.printSchedule(info)
			})
		},
	}
	fs := c.Flags()
	fs.StringVar(&s.Cron, "cron", "", "cron `EXPRESSION`: five fields, six with the seconds first, or a name such as @daily")
	fs.StringVar(&s.TimeZone, "time-zone", "", "`ZONE` of --cron, such as Europe/Berlin (default: UTC)")
	fs.DurationVar(&s.Every, "every", 0, "run at this interval, at least 1s")
	fs.Var(timeFlag{&s.StartAt}, "start-at", "earliest run `TIME` (RFC 3339); intervals count from it")
	fs.Var(timeFlag{&s.EndAt}, "end-at", "latest run `TIME` (RFC 3339)")
	fs.DurationVar(&s.Jitter, "jitter", 0, "delay each run by a random time up to this")
	fs.StringVar(&missed, "missed", "one", "missed runs to catch up on: one, skip (none) or all")
	fs.DurationVar(&s.Grace, "grace", 0, "how late a run can be before it counts as missed (default: 1m)")
	fs.IntVar(&s.MaxMissed, "max-missed", 0, "limit for --missed all (default: 100)")
	fs.StringVar(&overlap, "overlap", "allow", "if the previous task has not ended: allow, skip or replace")
	// The flags are shared, not copied, so add's checks see what the user has set here.
	add.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Name == "jitter" {
			f.Name = "backoff-jitter"
		}
		if !slices.Contains(onlyForAdd, f.Name) {
			fs.AddFlag(f)
		}
	})
	return c
}

func newScheduleListCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "list [QUEUE]",
		Short:   "List schedules",
		Example: "  switchyard schedule list\n  switchyard schedule list reports -o json",
		RunE: func(c *cobra.Command, args []string) error {
			if len(args) > 1 {
				return exactArgs("QUEUE")(c, args)
			}
			return a.withSchedules(c.Context(), func(ctx context.Context, s switchyard.Schedules) error {
				return a.printSchedules(s.List(ctx, strings.Join(args, "")))
			})
		},
	}
}
